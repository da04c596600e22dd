package gapstate

import "time"

// stillCompacted is the value of a CompactionFact until the topic is seen with another policy.
const stillCompacted = "compacted"

func compactionKey(topic string) string { return "compacted:" + topic }

// CompactionFact returns what is new about an event topic whose policy was just read. It has no key if nothing is.
func (s State) CompactionFact(topic string, compacts bool, now time.Time) Fact {
	switch key := compactionKey(topic); {
	case compacts:
		return Fact{key, stillCompacted}
	case s.Facts[key] == stillCompacted:
		return Fact{key, now.UTC().Format(time.RFC3339Nano)}
	}
	return Fact{}
}

// CompactedUntil returns the time before which compaction may have removed events of a topic, or zero.
func (s State) CompactedUntil(topic string, now time.Time) time.Time {
	value, wasCompacted := s.Facts[compactionKey(topic)]
	if !wasCompacted {
		return time.Time{}
	}
	if until, err := time.Parse(time.RFC3339Nano, value); err == nil {
		return until
	}
	return now
}
