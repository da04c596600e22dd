//go:build linux || darwin

package fold

import (
	"math"
	"os"
	"syscall"
)

// freeBytes returns how much more the file system of f can take.
func freeBytes(f *os.File) (uint64, error) {
	var fs syscall.Statfs_t
	if err := syscall.Fstatfs(int(f.Fd()), &fs); err != nil {
		return 0, err
	}
	if fs.Blocks == 0 { // a tmpfs without a size
		return math.MaxUint64, nil
	}
	return fs.Bavail * uint64(fs.Bsize), nil
}
