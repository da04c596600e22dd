package memlimit

import (
	"bytes"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
)

func TestWhatIsAppendedIsRead(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("TMPDIR", dir)
	r := rand.New(rand.NewPCG(1, 2))
	for range 50 {
		var s Spool
		var want []byte
		for range r.IntN(8) {
			p := bytes.Repeat([]byte{byte('a' + r.IntN(26))}, []int{0, 100, memory, r.IntN(3 * memory)}[r.IntN(4)])
			if err := s.Append(p); err != nil {
				t.Fatal(err)
			}
			want = append(want, p...)
		}
		if got, err := io.ReadAll(s.Reader()); err != nil || !bytes.Equal(got, want) || s.Size() != int64(len(want)) {
			t.Fatalf("read %d of %d bytes, size %d: %v", len(got), len(want), s.Size(), err)
		}
		if s.file != nil {
			stored := make([]byte, 32)
			if _, err := s.file.ReadAt(stored, 0); err != nil || bytes.Equal(stored, want[:32]) {
				t.Fatalf("the file begins with %q: %v", stored, err)
			}
		}
		if files, err := os.ReadDir(dir); err != nil || len(files) > 0 {
			t.Fatalf("the directory has %v: %v", files, err)
		}
		s.Close()
	}
}

func TestOnlyALargeSpoolNeedsADirectory(t *testing.T) {
	t.Setenv("TMPDIR", filepath.Join(t.TempDir(), "missing"))
	var s Spool
	defer s.Close()
	if err := s.Append(make([]byte, memory)); err != nil {
		t.Fatal(err)
	}
	if err := s.Append([]byte{0}); err == nil {
		t.Fatal("no error")
	}
}
