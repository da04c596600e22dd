package fold

import (
	"encoding/binary"
	"fmt"
	"io"
	"os"
)

// extent is a range of a spillFile.
type extent struct{ offset, size int64 }

// linkSize is the size of a stored extent.
const linkSize = 16

// chain is what a Part has in a spillFile. Each extent is followed by a link to the next one, or by zeros. A list in
// memory would grow with the rows, and fast, because the Spills of many tables write a few entries at a time.
type chain struct {
	file     *os.File
	first    extent
	lastLink int64 // its offset
	size     int64 // without the links
}

// add appends data, which is not empty. It may overwrite linkSize bytes of data's spare capacity.
func (c *chain) add(f *spillFile, data []byte) error {
	added := extent{f.size, int64(len(data))}
	var link [linkSize]byte
	if err := f.append(append(data, link[:]...)); err != nil {
		return err
	}
	if c.size == 0 {
		c.file, c.first = f.File, added
	} else {
		binary.LittleEndian.PutUint64(link[:], uint64(added.offset))
		binary.LittleEndian.PutUint64(link[8:], uint64(added.size))
		if _, err := f.WriteAt(link[:], c.lastLink); err != nil {
			return fmt.Errorf("spill rows to disk: %w; "+freeSpace, err)
		}
	}
	c.lastLink, c.size = added.offset+added.size, c.size+added.size
	return nil
}

func (c *chain) reader() io.Reader { return &chainReader{file: c.file, unread: c.first} }

// chainReader reads the extents of a chain in order.
type chainReader struct {
	file   *os.File
	unread extent // the rest of the current extent; empty after the last one
}

// Read implements io.Reader.
func (r *chainReader) Read(b []byte) (int, error) {
	if r.unread.size == 0 {
		return 0, io.EOF
	}
	n, err := r.file.ReadAt(b[:min(int64(len(b)), r.unread.size)], r.unread.offset)
	r.unread = extent{r.unread.offset + int64(n), r.unread.size - int64(n)}
	if err != nil || r.unread.size > 0 {
		return n, err
	}
	var link [linkSize]byte
	if _, err := r.file.ReadAt(link[:], r.unread.offset); err != nil {
		return n, err
	}
	r.unread = extent{int64(binary.LittleEndian.Uint64(link[:])), int64(binary.LittleEndian.Uint64(link[8:]))}
	return n, nil
}
