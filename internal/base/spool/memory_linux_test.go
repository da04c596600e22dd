package spool

import "testing"

func TestADirectoryInMemoryHoldsLittle(t *testing.T) {
	for dir, want := range map[string]int64{"/dev/shm": MemoryLimit, "/proc": 1 << 30} {
		t.Setenv("TMPDIR", dir)
		if got := Limit(1 << 30); got != want || Limit(100) != 100 {
			t.Errorf("%s: the limits are %d and %d, want %d and 100", dir, got, Limit(100), want)
		}
	}
}
