package absent

import (
	"cmp"
	"math"
	"strconv"
	"time"

	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/internal/kafka/fold"
)

// The code in evidence*.go has the rules by which verify and recover tell an event that was never sent from one that
// retention has removed: what a topic still has, which times of rows are true, and what an xmin shows. The DESIGN.md of
// package recovery explains them.

// Retention is what an event topic still has. It describes the shortest partition, because a key may have had any of
// them.
type Retention struct {
	Uncut     bool // it has lost no record, as far as it shows
	Compacted bool
	First     time.Time     // of its oldest record; the present if it has none
	Complete  time.Time     // it has every record from then on, unless it is compacted
	Keeps     time.Duration // its settings remove no younger record
}

// TopicFacts is what Kafka and the checkpoint show about a topic.
type TopicFacts struct {
	Start fold.Offsets
	// Firsts has the time of each partition's first record, if it has one. Unless the topic is Recreated, only
	// Retention.First depends on the partitions that start at 0.
	Firsts    map[int32]time.Time
	Config    map[string]string
	Recreated bool // an earlier topic of its name has had events
}

// Describe returns what follows from the facts.
func (f TopicFacts) Describe(now time.Time) Retention {
	t := Retention{First: now, Compacted: kafka.Compacts(f.Config)}
	for _, first := range f.Firsts {
		if first.Before(t.First) {
			t.First = first
		}
	}
	t.Uncut, t.Complete = !t.Compacted && !f.Recreated, t.First
	for partition, offset := range f.Start {
		if offset == 0 {
			continue
		}
		t.Uncut = false
		if first := cmp.Or(f.Firsts[partition], now); first.After(t.Complete) {
			t.Complete = first
		}
	}
	if !f.Recreated {
		t.Keeps = keptFor(f.Config)
	}
	return t
}

// Since returns t for a topic that may lack the events from before a time, because it was compacted or they went to
// another topic. A zero time changes nothing.
func (t Retention) Since(at, now time.Time) Retention {
	if at.IsZero() {
		return t
	}
	if t.Uncut || at.After(t.Complete) {
		t.Complete = at
	}
	t.Uncut, t.Keeps = false, min(t.Keeps, now.Sub(at))
	return t
}

// keptFor returns for how long a topic keeps every record. It is 0 if that is unknown, as for a shortened topic
// without any retention, which has had other settings.
func keptFor(config map[string]string) time.Duration {
	millis, err := strconv.ParseInt(config["retention.ms"], 10, 64)
	if err != nil || config["retention.bytes"] != "-1" {
		return 0
	}
	return time.Duration(min(max(millis, 0), math.MaxInt64/int64(time.Millisecond))) * time.Millisecond
}

// SafeFrom returns the time from which the topic would still have the event of a new row. The application's clock may
// be ahead of the connector's.
func (t Retention) SafeFrom(now time.Time) time.Time {
	if t.Uncut {
		return t.First
	}
	return t.Complete.Add(max(ClockMargin, now.Sub(t.Complete)/10))
}

// HasAllSince reports whether the topic keeps all that was written since a time.
func (t Retention) HasAllSince(since, now time.Time) bool {
	if t.Compacted {
		return false
	}
	return t.Uncut || since.After(t.SafeFrom(now)) || now.Sub(since) < t.Keeps/2
}
