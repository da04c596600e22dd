package relay

import (
	"errors"
	"testing"
	"time"

	"github.com/walrelay/walrelay/router"
)

func TestBatchesShrinkAfterATimeoutAndGrowBack(t *testing.T) {
	const mib = 1 << 20
	var throttled bool
	s := &batchSizer{
		configured: router.Limits{Bytes: 8 * mib, Records: 10}, timeout: time.Minute,
		throttled: func(time.Time) bool { return throttled },
	}
	failed := errors.New("fenced")
	for _, step := range []struct {
		name      string
		size      int
		took      time.Duration
		err       error
		throttled bool
		want      int
	}{
		{"a failure before the timeout", 8 * mib, time.Second, failed, false, 8 * mib},
		{"an outage with a small batch", 100, time.Hour, failed, false, 8 * mib},
		{"a timeout", 8 * mib, time.Minute, failed, true, 2 * mib},
		{"another one", 2 * mib, time.Minute, failed, false, mib / 2},
		{"a slow success", mib / 2, 30 * time.Second, nil, false, mib / 2},
		{"a burst that the quota allows", mib / 2, time.Second, nil, true, mib / 2},
		{"the quota is gone", mib / 2, time.Second, nil, false, mib},
		{"and stays so", 100, time.Second, nil, false, 2 * mib},
		{"and stays so", 100, time.Second, nil, false, 4 * mib},
		{"the configured size", 100, time.Second, nil, false, 8 * mib},
		{"and no more", 100, time.Second, nil, false, 8 * mib},
		{"a tiny quota", 4000, time.Minute, failed, true, 1000},
	} {
		throttled = step.throttled
		began := time.Now()
		s.observe(step.size, began, began.Add(step.took), step.err)
		if got := s.limits(); got.Bytes != step.want || got.Records != 10 {
			t.Errorf("%s: limits %+v, want %d bytes", step.name, got, step.want)
		}
	}
}

func TestDefaultBatchesOfASnapshotGrowWithTheDistance(t *testing.T) {
	const near, far = time.Millisecond, 20 * time.Millisecond
	for name, c := range map[string]struct {
		mayGrow         bool
		lowered         int64
		roundTrip, took time.Duration
		want            router.Limits
	}{
		"distant":         {true, 0, far, 5 * far, router.Limits{Bytes: 300, Records: 30}},
		"near":            {true, 0, near, 5 * far, router.Limits{Bytes: 100, Records: 10}},
		"configured":      {false, 0, far, 5 * far, router.Limits{Bytes: 100, Records: 10}},
		"a slow link":     {true, 0, far, 5 * time.Second, router.Limits{Bytes: 100, Records: 10}},
		"after a timeout": {true, 25, far, 5 * far, router.Limits{Bytes: 25, Records: 10}},
	} {
		s := &batchSizer{configured: router.Limits{Bytes: 100, Records: 10}, mayGrow: c.mayGrow, timeout: time.Minute}
		s.bytes.Store(c.lowered)
		s.observeDistance(c.roundTrip, c.took)
		if got := s.snapshotLimits(); got != c.want || s.limits().Records != 10 {
			t.Errorf("%s: %+v, and %+v for the stream; want %+v", name, got, s.limits(), c.want)
		}
	}
}
