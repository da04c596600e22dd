package fold

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"os"
	"slices"
)

const (
	// fanBits is the number of hash bits that select a part. Each level uses the next bits.
	fanBits = 6
	// Fan is the number of parts of a Spill.
	Fan = 1 << fanBits
	// MaxLevel limits how often a part is split. At that depth it practically holds a single hash.
	MaxLevel = 8
)

const freeSpace = "set TMPDIR, or --temp-dir for verify, to a directory with free space"

// Spill stores entries, partitioned by key hash. Each part keeps up to its share of limit in memory and the rest in
// an unlinked file, which disappears with the process. One goroutine writes a spill, and its parts are read
// afterwards.
type Spill struct {
	file    *spillFile
	hasUsed bool  // the file
	share   int64 // bytes of a part in memory
	level   int
	Parts   [Fan]Part
}

// spillFile has what one or more Spills do not keep in memory.
type spillFile struct {
	*os.File // nil while no Spill uses it
	dir      string
	quota    *quota // nil for none
	size     int64
	users    int
}

// Part holds the entries of one hash range.
type Part struct {
	mem     []byte
	disk    chain
	Entries int
}

// Bytes returns the size of the entries.
func (p *Part) Bytes() int64 { return p.disk.size + int64(len(p.mem)) }

// NewSpill returns a Spill that keeps limit bytes in memory. level is 0, or one more than that of the part that it splits.
func NewSpill(dir string, limit int64, level int) *Spill {
	return &Spill{file: &spillFile{dir: dir, quota: quotaOf(dir)}, share: limit / Fan, level: level}
}

// NewSpills returns n Spills that together take the memory and the file of one. Only one may be written at a time.
func NewSpills(dir string, limit int64, n int) []*Spill {
	spills, file := make([]*Spill, n), &spillFile{dir: dir, quota: quotaOf(dir)}
	for i := range spills {
		spills[i] = &Spill{file: file, share: limit / Fan / int64(n)}
	}
	return spills
}

// PartOf returns the index of the part that has the entries with a hash.
func (s *Spill) PartOf(hash uint64) int { return int(hash >> (64 - fanBits*(s.level+1)) & (Fan - 1)) }

// Add appends an entry, which begins with its key; see AppendBytes. Its bytes are copied.
func (s *Spill) Add(hash uint64, entry []byte) error {
	p := &s.Parts[s.PartOf(hash)]
	need := len(entry) + binary.MaxVarintLen32 + linkSize
	if len(p.mem) > 0 && int64(len(p.mem)+need) > s.share {
		if err := s.write(p); err != nil {
			return err
		}
	}
	if len(p.mem)+need > cap(p.mem) {
		// Grow manually, because append could exceed the share.
		grown := make([]byte, len(p.mem), max(len(p.mem)+need, min(2*cap(p.mem), int(s.share))))
		copy(grown, p.mem)
		p.mem = grown
	}
	p.mem = AppendBytes(p.mem, entry)
	p.Entries++
	return nil
}

func (s *Spill) write(p *Part) error {
	f := s.file
	if !s.hasUsed {
		s.hasUsed = true
		f.users++
	}
	if err := p.disk.add(f, p.mem); err != nil {
		return err
	}
	p.mem = p.mem[:0]
	if int64(cap(p.mem)) > s.share {
		p.mem = nil // was grown for one oversized entry
	}
	return nil
}

func (f *spillFile) append(data []byte) (err error) {
	if err := f.quota.check(int64(len(data))); err != nil {
		return err
	}
	if f.File == nil {
		if f.File, err = os.CreateTemp(f.dir, "walrelay-spill-"); err != nil {
			return fmt.Errorf("spill rows to disk: %w; "+freeSpace, err)
		}
		if err := os.Remove(f.Name()); err != nil {
			return fmt.Errorf("spill rows to disk: %w", err)
		}
	}
	n, err := f.Write(data)
	f.size += int64(n)
	f.quota.add(int64(n))
	if err != nil {
		return fmt.Errorf("spill rows to disk: %w; "+freeSpace, err)
	}
	return nil
}

// Empty reports whether nothing was added.
func (s *Spill) Empty() bool {
	for i := range s.Parts {
		if s.Parts[i].Entries > 0 {
			return false
		}
	}
	return true
}

// Load returns all entries of a part without removing them. If some are on disk, it reuses buf if possible.
func (p *Part) Load(buf []byte) ([]byte, error) {
	if !p.OnDisk() {
		return p.mem, nil
	}
	n := int(p.Bytes())
	if cap(buf) < n {
		buf = make([]byte, n)
	}
	buf = buf[:n]
	if _, err := io.ReadFull(p.reader(), buf); err != nil {
		return nil, fmt.Errorf("read spilled rows: %w", err)
	}
	return buf, nil
}

func (p *Part) reader() io.Reader { return io.MultiReader(p.disk.reader(), bytes.NewReader(p.mem)) }

// OnDisk reports whether some entries are in a file.
func (p *Part) OnDisk() bool { return p.disk.size > 0 }

// readBuffer is the size of the buffer for reading a part's file.
const readBuffer = 64 << 10

// Each passes the entries to visit, in the order in which they were added. An entry is valid during the call.
func (p *Part) Each(visit func(entry []byte) error) error {
	if p.Entries == 0 {
		return nil
	}
	r := bufio.NewReaderSize(p.reader(), int(min(p.Bytes(), readBuffer)))
	var entry []byte
	for range p.Entries {
		size, err := binary.ReadUvarint(r)
		if err != nil {
			return fmt.Errorf("read spilled rows: %w", err)
		}
		entry = slices.Grow(entry[:0], int(size))[:size]
		if _, err := io.ReadFull(r, entry); err != nil {
			return fmt.Errorf("read spilled rows: %w", err)
		}
		if err := visit(entry); err != nil {
			return err
		}
	}
	return nil
}

// Split copies the entries to a Spill of the next level. hash hashes an entry's key.
func (p *Part) Split(to *Spill, hash func(key []byte) uint64) error {
	return p.Each(func(entry []byte) error { return to.Add(hash(EntryKey(entry)), entry) })
}

// Close releases the memory, and the file unless another Spill uses it.
func (s *Spill) Close() error {
	clear(s.Parts[:])
	f := s.file
	if s.hasUsed {
		s.hasUsed = false
		f.users--
	}
	if f.users > 0 || f.File == nil {
		return nil
	}
	err := f.Close()
	f.quota.add(-f.size)
	f.File, f.size = nil, 0
	return err
}

// AppendBytes appends the length of b as a varint, and b.
func AppendBytes(dst, b []byte) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(b)))
	return append(dst, b...)
}

// CutBytes reads what AppendBytes wrote at the start of b.
func CutBytes(b []byte) (value, rest []byte) {
	if n := int(b[0]); n < 0x80 {
		return b[1 : 1+n], b[1+n:]
	}
	n, width := binary.Uvarint(b)
	end := width + int(n)
	return b[width:end], b[end:]
}

// EntryKey returns the key with which an entry begins.
func EntryKey(entry []byte) []byte {
	key, _ := CutBytes(entry)
	return key
}
