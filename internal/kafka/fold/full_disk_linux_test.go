package fold

import (
	"errors"
	"os"
	"strings"
	"syscall"
	"testing"
)

func TestAFullDiskSaysWhatToDo(t *testing.T) {
	f, err := os.OpenFile("/dev/full", os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	s := NewSpill(t.TempDir(), Fan*64, 0)
	s.file.File = f
	for range 100 {
		if err = s.Add(0, make([]byte, 30)); err != nil {
			break
		}
	}
	if !errors.Is(err, syscall.ENOSPC) || !strings.Contains(err.Error(), "--temp-dir") {
		t.Errorf("a full disk gives %v", err)
	}
	if err := s.Close(); err != nil {
		t.Error(err)
	}
}
