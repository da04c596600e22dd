package fold

import (
	"strings"
	"testing"
)

func TestSpillsShareTheLimitOfTheirDirectory(t *testing.T) {
	const limit = 4 << 20
	dir := t.TempDir()
	LimitFiles(dir, limit)
	t.Cleanup(func() { limited.Store(nil) })
	fill := func(s *Spill, size int) (err error) {
		for entry := make([]byte, 1000); size > 0 && err == nil; size -= len(entry) {
			err = s.Add(0, entry)
		}
		return err
	}
	first, second, elsewhere := NewSpill(dir, 0, 0), NewSpill(dir+"/", 0, 0), NewSpill(t.TempDir(), 0, 0)
	defer second.Close()
	defer elsewhere.Close()
	if err := fill(first, limit/2); err != nil {
		t.Fatal(err)
	}
	for _, err := range []error{CheckRoom(dir, limit/2), fill(second, limit/2)} {
		if err == nil || !strings.Contains(err.Error(), "raise tmpSizeLimit") {
			t.Errorf("files beyond the limit give %v", err)
		}
	}
	if n := first.Parts[0].disk.size + second.Parts[0].disk.size; n > limit*3/4 {
		t.Errorf("the files have %d bytes", n)
	}
	if err := fill(elsewhere, limit); err != nil {
		t.Errorf("another directory: %v", err)
	}
	if err := first.Close(); err != nil {
		t.Fatal(err)
	}
	if err := fill(second, limit/4); err != nil {
		t.Errorf("after the other spill is closed: %v", err)
	}
}
