package unsent

import (
	"testing"
	"time"

	"github.com/walrelay/walrelay/internal/outbox"
	"github.com/walrelay/walrelay/internal/outbox/absent"
)

const day = 24 * time.Hour

// delivery is a row whose event is in topic 0.
type delivery struct {
	xmin    int64
	ago     time.Duration // before the last delivery
	wasRead bool
}

// searchWith returns a Search whose horizon is lost. Topic 0 has the last six days, and topic 1 is empty.
func searchWith(t *testing.T, deliveries ...delivery) *Search {
	last := time.Date(2026, 12, 1, 12, 0, 0, 0, time.UTC)
	now := last.Add(time.Minute)
	s := &Search{history: history{now: now, passed: last, lastSent: last, hasLastSent: true, youth: absent.Likely}}
	s.landmarks.oldest, s.records.last.micros = map[int]landmark{}, last.UnixMicro()
	s.records.topics = []*topic{
		{Retention: absent.Retention{First: last.Add(-6 * day), Complete: last.Add(-6 * day), Keeps: 7 * day}},
		{Retention: absent.Retention{First: now, Complete: now, Keeps: 7 * day}},
	}
	for _, d := range deliveries {
		if err := s.addLandmark(entry{xmin: d.xmin, found: matched{equal, last.Add(-d.ago), !d.wasRead}}); err != nil {
			t.Fatal(err)
		}
	}
	return s
}

func TestDeliveredRowsDateTheOthersIfTheHorizonIsLost(t *testing.T) {
	busy := []delivery{{xmin: 100, ago: 6 * day}, {xmin: 200, ago: 2 * day}, {xmin: 300}}
	for name, tt := range map[string]struct {
		deliveries []delivery
		row        entry
		want       verdict
	}{
		"in the gap":                      {busy, entry{xmin: 301}, likely},
		"open at the last delivery":       {busy, entry{xmin: 290}, likely},
		"expired":                         {busy, entry{xmin: 90}, settled},
		"at the edge of retention":        {busy, entry{xmin: 101}, settled},
		"in the gap, with an empty topic": {busy, entry{xmin: 301, topic: 1}, likely},
		"older, with an empty topic":      {busy, entry{xmin: 290, topic: 1}, unjudged},
		"perhaps open, in a quiet outbox": {busy[2:], entry{xmin: 290}, unjudged},
		"rewritten with all others":       {[]delivery{{xmin: 300, ago: day}, {xmin: 300}}, entry{xmin: 300}, unjudged},
		"after a row that a repair sent":  {[]delivery{{xmin: 50, wasRead: true}}, entry{xmin: 90}, unjudged},
		"nothing is delivered":            {nil, entry{xmin: 301}, unjudged},
	} {
		s, r := searchWith(t, tt.deliveries...), row{flags: unmarked}
		s.dateByXmin(&r, tt.row)
		if got := s.history.judge(r, *s.records.topics[tt.row.topic]); got != tt.want {
			t.Errorf("%s: verdict %d, want %d", name, got, tt.want)
		}
	}
}

func TestAnEarlierDeliveredRowWithTheHighestXminWasUpdated(t *testing.T) {
	for name, tt := range map[string]struct {
		deliveries []delivery
		want       bool
	}{
		"only inserts":           {[]delivery{{xmin: 100, ago: day}, {xmin: 300}}, false},
		"concurrent inserts":     {[]delivery{{xmin: 301, ago: time.Second}, {xmin: 300}}, false},
		"an old row was updated": {[]delivery{{xmin: 400, ago: day}, {xmin: 300}}, true},
		"all rows were updated":  {[]delivery{{xmin: 400}, {xmin: 400, ago: day}}, true},
	} {
		if got := searchWith(t, tt.deliveries...).deliveredRowLooksYoung(); got != tt.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}

// A transaction that stays open holds the horizon back, so rows above it can have been delivered a while ago.
func TestOnlyAMuchEarlierDeliveredRowContradictsTheStatistics(t *testing.T) {
	for ago, want := range map[time.Duration]absent.Youth{time.Minute: absent.Proved, day: absent.NoEvidence} {
		s := searchWith(t, delivery{xmin: 400, ago: ago}, delivery{xmin: 300})
		s.history.youth = absent.Proved
		s.checkYouth(true)
		if got := s.history.youth; got != want {
			t.Errorf("delivered %s before the gap: youth %d, want %d", ago, got, want)
		}
	}
}

func TestTheConditionForManyUnjudgedRowsIsShort(t *testing.T) {
	s := &Search{horizon: 700}
	s.Table.Order = outbox.Order{Lead: "id"}
	s.Unjudged, s.unjudged.lowestLead = 1000, none
	if got, want := s.UnjudgedSQL(), outbox.SinceSQL("xmin", 700); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	s.unjudged.hasOldXmin = true
	if s.UnjudgedSQL() != "" {
		t.Errorf("%s leaves out a row with an older xmin", s.UnjudgedSQL())
	}
}
