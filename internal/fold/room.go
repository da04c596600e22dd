package fold

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
)

// CheckRoom returns an error unless dir can take temporary files of the given size. An empty dir is the system's.
func CheckRoom(dir string, size int64) error {
	if size <= 0 {
		return nil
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
