package snapshot

import (
	"compress/flate"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/walrelay/walrelay/internal/base/memlimit"
	"github.com/walrelay/walrelay/replication"
)

// maxKeyFiles limits the size of all keyFiles together.
const maxKeyFiles = 1 << 30

var errKeyFilesFull = fmt.Errorf("they exceed %d MiB, or %d MiB if TMPDIR is in memory",
	maxKeyFiles>>20, memlimit.SpoolMemory>>20)

// keyFile holds the pinned keys of a range, compressed, in a temporary file. It is written once and then read once.
type keyFile struct {
	shape Shape // under which the keys have this text
	count int
	last  []string // the key after which the next ones follow

	spool   *memlimit.Spool
	used    *atomic.Int64 // by all files
	limit   int64         // of used
	release func()

	compressor *flate.Writer
	encoder    *gob.Encoder
	decoder    *gob.Decoder
}

func newKeyFile(shape Shape, after []string, used *atomic.Int64) (*keyFile, error) {
	s := &memlimit.Spool{}
	f := &keyFile{shape: shape, last: after, spool: s, used: used, limit: memlimit.SpoolLimit(maxKeyFiles)}
	f.release = sync.OnceFunc(func() {
		used.Add(-s.Size())
		s.Close()
	})
	// The Merger has no I/O, so it only forgets the keys of a read that it gives up.
	runtime.AddCleanup(f, func(closeFile func()) { closeFile() }, f.release)
	var err error
	f.compressor, err = flate.NewWriter(f, flate.BestSpeed)
	f.encoder = gob.NewEncoder(f.compressor)
	return f, err
}

// fits reports whether the key columns still have their types. ALTER TABLE may round the values otherwise.
func (f *keyFile) fits(now Shape) bool {
	return slices.EqualFunc(f.shape.Key, now.Key, func(i, j int) bool {
		a, b := f.shape.Relation.Columns[i], now.Relation.Columns[j]
		return a.TypeOID == b.TypeOID && a.TypeMod == b.TypeMod
	})
}

// Write takes the compressor's output.
func (f *keyFile) Write(p []byte) (int, error) {
	if f.used.Load()+int64(len(p)) > f.limit {
		return 0, errKeyFilesFull
	}
	f.used.Add(int64(len(p)))
	return len(p), f.spool.Append(p)
}

// add moves the keys for one chunk from rows to the file.
func (f *keyFile) add(rows *Rows) error {
	if rows.Len() == 0 {
		return nil
	}
	keys := make([][]string, rows.Len())
	var row replication.Tuple
	for i := range keys {
		row = rows.Tuple(i, row)
		for _, v := range row {
			keys[i] = append(keys[i], string(v.Text))
		}
	}
	f.count, f.last = f.count+len(keys), keys[len(keys)-1]
	rows.Reset(rows.columns)
	return f.encoder.Encode(keys)
}

// first ends the writing, and returns the first keys, or nil.
func (f *keyFile) first() (*pinnedKeys, error) {
	if err := f.compressor.Close(); err != nil {
		return nil, err
	}
	f.compressor, f.encoder = nil, nil
	f.decoder = gob.NewDecoder(flate.NewReader(f.spool.Reader()))
	return f.load()
}

// load returns the next keys. After the last ones, it closes the file and returns nil.
func (f *keyFile) load() (*pinnedKeys, error) {
	p := &pinnedKeys{file: f}
	switch err := f.decoder.Decode(&p.keys); {
	case errors.Is(err, io.EOF): // a file that is cut short gives io.ErrUnexpectedEOF
		f.release()
		return nil, nil
	case err != nil:
		return nil, fmt.Errorf("read a temporary file: %w", err)
	}
	return p, nil
}

// following returns the keys after p, or nil. An order that is repeated gets the same result.
func (p *pinnedKeys) following() (*pinnedKeys, error) {
	if !p.loaded {
		p.next, p.err = p.file.load()
		p.loaded = true
	}
	return p.next, p.err
}
