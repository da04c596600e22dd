package gapstate

import (
	"cmp"
	"fmt"

	"github.com/walrelay/walrelay/internal/kafka"
)

// Fact is a property of a topic. Unlike an accident, it can be seen again and again. So State.Facts has the last value,
// and an incident that was dismissed only returns with another one.
type Fact struct{ Key, Value string }

// The values of an IDFact for a missing topic. Nobody was warned about one that is absent.
const (
	deleted = "deleted"
	absent  = "absent"
)

func idKey(topic string) string { return "id:" + topic }

func countKey(topic string) string { return "partitions:" + topic }

// ClusterFact says where the other facts were seen, by the ID of the checkpoint topic, which may be empty.
func ClusterFact(id string) Fact { return Fact{"cluster", "of " + id} }

// IDFact says which topic has a name, if any.
func IDFact(s kafka.Sighting) Fact {
	if s.Missing() {
		return Fact{idKey(s.Name), deleted}
	}
	return Fact{idKey(s.Name), s.ID}
}

// AdoptedFact is IDFact for a change that causes no warning. An event for an absent topic still causes one.
func AdoptedFact(s kafka.Sighting) Fact {
	if s.Missing() {
		return Fact{idKey(s.Name), absent}
	}
	return IDFact(s)
}

// CountFact says how many partitions a topic has.
func CountFact(s kafka.Sighting) Fact {
	return Fact{countKey(s.Name), fmt.Sprintf("%d of %s", s.Partitions, s.ID)}
}

// KeptCountFact is CountFact for a topic whose keys stay in fewer partitions.
func KeptCountFact(s kafka.Sighting, keyPartitions int32) Fact {
	f := CountFact(s)
	f.Value += fmt.Sprintf(", keys in %d", keyPartitions)
	return f
}

// Knows reports whether f is stored. A fact without a value never is.
func (s State) Knows(f Fact) bool { return f.Value != "" && s.Facts[f.Key] == f.Value }

// LastID returns the ID that a topic had when it was last seen, or a word if it was missing then. It is empty if unknown.
func (s State) LastID(topic string) string { return cmp.Or(s.Facts[idKey(topic)], s.Topics[topic]) }

// LastCount returns the partitions in the last CountFact of a topic, or 0.
func (s State) LastCount(topic string) (n int32) {
	_, _ = fmt.Sscan(s.Facts[countKey(topic)], &n) // it fails only without such a fact
	return n
}

// Expects reports whether a missing or new topic is no news, because the earlier one is known to be gone.
func (s State) Expects(now kafka.Sighting) bool {
	was := s.Facts[idKey(now.Name)]
	return was == deleted || was == absent
}

// addFact stores f. It reports whether that is a change, and whether it is news: a deletion is reported once, and not
// again when the topic is created.
func (s *State) addFact(f Fact) (changed, isNews bool) {
	if s.Knows(f) {
		return false, false
	}
	was := s.Facts[f.Key]
	if s.Facts == nil {
		s.Facts = map[string]string{}
	}
	s.Facts[f.Key] = f.Value
	return was != f.Value, was != deleted
}
