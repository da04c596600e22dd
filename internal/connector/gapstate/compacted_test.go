package gapstate

import (
	"testing"
	"time"
)

func TestATopicCountsAsCompactedUntilItIsSeenWithAnotherPolicy(t *testing.T) {
	var s State
	now := time.Unix(99, 0)
	for i, step := range []struct {
		compacts bool
		want     time.Time
	}{{false, time.Time{}}, {true, now}, {false, time.Unix(2, 0)}, {false, time.Unix(2, 0)}, {true, now}} {
		s.Add(Incident{Fact: s.CompactionFact("t", step.compacts, time.Unix(int64(i), 0))})
		if got := s.CompactedUntil("t", now); !got.Equal(step.want) {
			t.Errorf("step %d: until %v, want %v", i, got, step.want)
		}
	}
}
