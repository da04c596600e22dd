package diskcache

import (
	"errors"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
)

func TestOnlyACompleteDirectoryIsKeptAndItIsFilledOnce(t *testing.T) {
	t.Setenv("HOME", t.TempDir())
	t.Setenv("XDG_CACHE_HOME", "")
	broken := errors.New("broken")
	if _, err := Dir("x", func(string) error { return broken }); !errors.Is(err, broken) {
		t.Fatalf("got %v, want the error of fill", err)
	}
	var fills atomic.Int32
	var callers sync.WaitGroup
	for range 4 {
		callers.Go(func() {
			dir, err := Dir("x", func(dir string) error {
				fills.Add(1)
				return os.WriteFile(filepath.Join(dir, "file"), nil, 0o600)
			})
			if _, statErr := os.Stat(filepath.Join(dir, "file")); err != nil || statErr != nil {
				t.Error(err, statErr)
			}
		})
	}
	if callers.Wait(); fills.Load() != 1 {
		t.Errorf("filled %d times", fills.Load())
	}
}
