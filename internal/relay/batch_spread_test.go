package relay

import (
	"errors"
	"testing"
	"time"

	"github.com/walrelay/walrelay/router"
)

func TestDefaultBatchesGrowForABacklogOverManyPartitions(t *testing.T) {
	wide := spread{bytes: 8000, records: 800, partitions: 600}
	type delivery struct {
		batch     spread
		took      time.Duration
		throttled bool
		err       error
	}
	fast := delivery{batch: wide, took: time.Second}
	small := delivery{batch: spread{900, 240, 240}, took: spreadGap - time.Second}
	for name, c := range map[string]struct {
		configured bool
		deliveries []delivery
		factor     int
		fill       time.Duration
	}{
		"at once":             {deliveries: []delivery{fast}, factor: 4, fill: time.Second},
		"up to a limit":       {deliveries: []delivery{fast, fast, fast, fast}, factor: 4, fill: time.Second},
		"configured limits":   {configured: true, deliveries: []delivery{fast}, factor: 1},
		"fewer partitions":    {deliveries: []delivery{{batch: spread{8000, 800, 300}}}, factor: 2, fill: time.Second},
		"few partitions":      {deliveries: []delivery{{batch: spread{8000, 800, 6}}}, factor: 1},
		"the backlog pauses":  {deliveries: []delivery{fast, small}, factor: 4, fill: time.Second},
		"the backlog is over": {deliveries: []delivery{fast, small, small}, factor: 1},
		"no backlog":          {deliveries: []delivery{{batch: small.batch}}, factor: 1},
		"a quota":             {deliveries: []delivery{fast, {batch: wide, throttled: true}}, factor: 1},
		"a slow link":         {deliveries: []delivery{{batch: wide, took: 6 * time.Second}}, factor: 1},
		"a link that slows":   {deliveries: []delivery{fast, {batch: wide, took: 16 * time.Second}}, factor: 1},
		"a failure":           {deliveries: []delivery{fast, {batch: wide, err: errors.New("fenced")}, fast}, factor: 1},
	} {
		s := &batchSizer{
			configured: router.Limits{Bytes: 8000, Records: 2000}, timeout: time.Minute,
			mayGrow: !c.configured,
		}
		began := time.Now()
		for _, d := range c.deliveries {
			s.throttled = func(time.Time) bool { return d.throttled }
			s.observeSpread(d.batch, began, began.Add(d.took), d.err)
			began = began.Add(d.took)
		}
		want := router.Limits{Bytes: c.factor * 8000, Records: min(c.factor, 3) * 2000}
		if got, fill := s.limits(), s.backlogFillTime(); got != want || fill != c.fill {
			t.Errorf("%s: limits %+v and fill time %s, want %+v and %s", name, got, fill, want, c.fill)
		}
	}
}

func TestAnEnlargedBatchDoesNotWaitThroughAPauseOfTheServer(t *testing.T) {
	began := time.Now()
	l := steppedLoop(t)
	l.sizer, l.maxDelay = &batchSizer{}, 5*time.Millisecond
	l.sizer.spreadFactor.Store(4)
	l.firstRecordAt, l.deliveredAt = began, began
	const ms = time.Millisecond
	for _, c := range []struct{ now, lastEvent, want time.Duration }{
		{now: 300 * ms, lastEvent: 290 * ms, want: 340 * ms},
		{now: 300 * ms, lastEvent: 200 * ms, want: 250 * ms},
		{now: 990 * ms, lastEvent: 990 * ms, want: time.Second},
	} {
		l.lastEventAt = began.Add(c.lastEvent)
		if got := l.backlogDelay(began.Add(c.now)); got != c.want {
			t.Errorf("at %s, after an event at %s, the batch is due at %s, want %s", c.now, c.lastEvent, got, c.want)
		}
	}
}
