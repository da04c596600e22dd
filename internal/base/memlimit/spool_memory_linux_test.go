package memlimit

import "testing"

func TestADirectoryInMemoryHoldsLittle(t *testing.T) {
	for dir, want := range map[string]int64{"/dev/shm": SpoolMemory, "/proc": 1 << 30} {
		t.Setenv("TMPDIR", dir)
		if got := SpoolLimit(1 << 30); got != want || SpoolLimit(100) != 100 {
			t.Errorf("%s: the limits are %d and %d, want %d and 100", dir, got, SpoolLimit(100), want)
		}
	}
}
