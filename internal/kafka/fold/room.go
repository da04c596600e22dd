package fold

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"
)

// quota limits the files that all spills of the process have in one directory. Kubernetes evicts a pod whose emptyDir
// passes its sizeLimit, and the file system does not show that limit. A restart would only fill it again.
type quota struct {
	dir  string
	size int64
	used atomic.Int64
}

var limited atomic.Pointer[quota]

// LimitFiles declares that dir takes only size bytes. Spills leave a quarter of that to the stream and to snapshots.
func LimitFiles(dir string, size int64) { limited.Store(&quota{dir: dir, size: size - size/4}) }

// quotaOf returns the quota of a directory, or nil.
func quotaOf(dir string) *quota {
	if q := limited.Load(); q != nil && q.dir == filepath.Clean(cmp.Or(dir, os.TempDir())) {
		return q
	}
	return nil
}

// check returns an error unless n more bytes fit. Spills that write at the same moment may pass it by their buffers.
func (q *quota) check(n int64) error {
	if q != nil && q.used.Load()+n > q.size {
		return fmt.Errorf("temporary files need more than the %d MiB that they may take in %s; "+
			"raise tmpSizeLimit in the chart", q.size>>20, q.dir)
	}
	return nil
}

func (q *quota) add(n int64) {
	if q != nil {
		q.used.Add(n)
	}
}

// CheckRoom returns an error unless dir can take temporary files of the given size. An empty dir is the system's.
func CheckRoom(dir string, size int64) error {
	if size <= 0 {
		return nil
	}
	if err := quotaOf(dir).check(size); err != nil {
		return err
	}
	f, err := os.CreateTemp(dir, "walrelay-spill-")
	if err != nil {
		return fmt.Errorf("create a temporary file: %w; "+freeSpace, err)
	}
	free, err := freeBytes(f)
	if err := errors.Join(err, f.Close(), os.Remove(f.Name())); err != nil {
		return fmt.Errorf("measure the room for temporary files: %w", err)
	}
	if free < uint64(size) {
		return fmt.Errorf("temporary files need about %d MiB, and %s has %d MiB; "+freeSpace,
			size>>20+1, filepath.Dir(f.Name()), free>>20)
	}
	return nil
}
