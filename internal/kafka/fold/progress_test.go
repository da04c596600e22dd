package fold

import (
	"context"
	"errors"
	"math"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestJobsShareOneRateAndAPauseStopsOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var rate Rate
		rate.Set(paceStep)
		jobs, began := []*Progress{{Rate: &rate}, {Rate: &rate}}, time.Now()
		for i := range 10 * paceStep {
			if err := jobs[i%2].Add(t.Context(), 1); err != nil {
				t.Fatal(err)
			}
		}
		if took := time.Since(began); took != 9*time.Second { // one second is saved up
			t.Errorf("the jobs took %s of the simulated clock", took)
		}
		jobs[0].Paused.Store(true)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := jobs[0].Add(ctx, paceStep); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("a paused job has continued: %v", err)
		}
	})
}

func TestTheRoomForFilesIsCheckedOnlyIfThereWillBeAny(t *testing.T) {
	dir := t.TempDir()
	absent := filepath.Join(dir, "absent")
	if err := errors.Join(CheckRoom(dir, 1), CheckRoom(absent, 0)); err != nil {
		t.Error(err)
	}
	for _, err := range []error{CheckRoom(dir, math.MaxInt64), CheckRoom(absent, 1)} {
		if err == nil || !strings.Contains(err.Error(), "TMPDIR") {
			t.Errorf("got %v, want an error with a remedy", err)
		}
	}
}
