package ownership

import (
	"testing"
	"time"
)

func TestARivalThatReconnectsStillRuns(t *testing.T) {
	var r Running
	began, other := time.Now(), []rival{{connector: "two"}}
	for _, look := range []struct {
		after time.Duration
		seen  []rival
		runs  bool
	}{
		{0, nil, false},
		{time.Second, other, true},
		{time.Minute, nil, true},
		{time.Minute + time.Second, other, true},
		{2 * time.Minute, nil, true},
		{2*time.Minute + rivalInterval - time.Second, nil, true},
		{2*time.Minute + rivalInterval, nil, false},
	} {
		r.update(look.seen, began.Add(look.after))
		if runs := r.list.Load() != nil; runs != look.runs {
			t.Errorf("after %s, the rival runs: %t, want %t", look.after, runs, look.runs)
		}
	}
}
