// Package diskcache keeps what tests need and what is slow to make, in the user's cache directory.
package diskcache

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
)

// Dir returns the cache directory called name. If it does not exist, fill gets an empty directory, which takes that name
// once fill has succeeded. Concurrent callers, in other processes too, wait for one call of fill.
func Dir(name string, fill func(dir string) error) (string, error) {
	cache, err := os.UserCacheDir()
	if err != nil {
		return "", fmt.Errorf("find the cache directory: %w (set HOME)", err)
	}
	dir := filepath.Join(cache, "walrelay", name)
	if err := os.MkdirAll(filepath.Dir(dir), 0o755); err != nil {
		return "", fmt.Errorf("create the cache: %w", err)
	}
	lock, err := os.OpenFile(dir+".lock", os.O_CREATE|os.O_RDWR, 0o644)
	if err != nil {
		return "", fmt.Errorf("open the cache's lock: %w", err)
	}
	defer lock.Close() // releases the lock
	if err := syscall.Flock(int(lock.Fd()), syscall.LOCK_EX); err != nil {
		return "", fmt.Errorf("lock the cache: %w", err)
	}
	if _, err := os.Stat(dir); err == nil {
		return dir, nil
	}
	tmp, err := os.MkdirTemp(filepath.Dir(dir), "fill-")
	if err != nil {
		return "", fmt.Errorf("create a directory in the cache: %w", err)
	}
	defer os.RemoveAll(tmp)
	if err := fill(tmp); err != nil {
		return "", err
	}
	return dir, os.Rename(tmp, dir)
}

// Name returns a name for Dir that changes with everything that the content depends on.
func Name(kind string, inputs ...any) string {
	return fmt.Sprintf("%s-%.8x", kind, sha256.Sum256(fmt.Appendln(nil, inputs...)))
}
