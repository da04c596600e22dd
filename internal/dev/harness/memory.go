package harness

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"time"
)

const (
	// tmpfs is Linux's file system in memory. Creating and dropping a database costs less CPU time there than on a disk.
	tmpfs = "/dev/shm"

	// tmpfsRoom must be free when a server starts. Several servers run at once, and each may write a gigabyte of WAL.
	// Docker's default is 64 MiB.
	tmpfsRoom = 6 << 30
)

// serverDir returns a path in tmpfs for a new server. Without enough room it returns "", which selects the disk.
func serverDir() (string, error) {
	if !hasRoom(tmpfs, tmpfsRoom) {
		return "", nil
	}
	run, err := ownRunDir()
	if err != nil {
		return "", err
	}
	return filepath.Join(run.Name(), rand.Text()[:10]), nil
}

// hasRoom reports whether this process can write size bytes into dir.
func hasRoom(dir string, size uint64) bool {
	const writable = 2 // W_OK
	var stat syscall.Statfs_t
	if syscall.Access(dir, writable) != nil || syscall.Statfs(dir, &stat) != nil {
		return false
	}
	return uint64(stat.Bavail)*uint64(stat.Bsize) >= size
}

// runDir holds the servers of one test process. It is open and locked until that process exits, and then its reaper
// removes it. If the reaper is killed too, the next process finds the directory unlocked, and removes it.
type runDir struct {
	*os.File
	reaper *reaper
}

var ownRunDir = sync.OnceValues(func() (runDir, error) { return newRunDir(tmpfs) })

func newRunDir(parent string) (runDir, error) {
	pattern := fmt.Sprintf("walrelay-test-%d-*", os.Getuid())
	earlier, err := filepath.Glob(filepath.Join(parent, pattern))
	if err != nil {
		return runDir{}, fmt.Errorf("list the directories of earlier runs: %w", err)
	}
	for _, path := range earlier {
		if err := removeIfAbandoned(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return runDir{}, fmt.Errorf("remove the directory of an earlier run: %w", err)
		}
	}
	path, err := os.MkdirTemp(parent, pattern)
	if err != nil {
		return runDir{}, fmt.Errorf("create a directory for servers: %w", err)
	}
	var run runDir
	if run.reaper, err = startReaper(path); err != nil {
		return runDir{}, err
	}
	if run.File, err = openLocked(path); err != nil {
		return runDir{}, errors.Join(err, run.reaper.release())
	}
	return run, run.Chmod(0o755) // under root, the servers run as another user
}

func removeIfAbandoned(path string) error {
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	if time.Since(info.ModTime()) < time.Minute { // its process may be about to lock it
		return nil
	}
	dir, err := openLocked(path)
	if errors.Is(err, syscall.EWOULDBLOCK) {
		return nil
	}
	if err != nil {
		return err
	}
	return errors.Join(os.RemoveAll(path), dir.Close())
}

// openLocked does not wait for the lock. The lock ends when the file is closed, or the process exits.
func openLocked(path string) (*os.File, error) {
	dir, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	if err := syscall.Flock(int(dir.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		return nil, errors.Join(fmt.Errorf("lock %s: %w", path, err), dir.Close())
	}
	return dir, nil
}
