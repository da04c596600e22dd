package gapstate

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/problem"
)

// KafkaLoss is why the topics may lack events that the connector has delivered.
type KafkaLoss string

// The losses. They are also causes in the report of recover.
const (
	CheckpointCopied  KafkaLoss = "checkpoint-copied"
	CheckpointMissing KafkaLoss = "checkpoint-missing"
	TopicsDeleted     KafkaLoss = "topics-deleted"
)

// EventTopicDeleted is the incident that an Acceptance ends. Its Table is the topic.
const EventTopicDeleted problem.ID = "event-topic-deleted"

// AcceptTopics is the action of the control request that passes an Acceptance to a running connector.
const AcceptTopics checkpoint.Action = "accept-topics"

// Acceptance says that event topics have all the events that the WAL can give them.
type Acceptance struct {
	// Topics has their IDs. That of a missing topic is empty.
	Topics map[string]string `json:"topics"`
	// Incidents describe what they still lack.
	Incidents []Incident `json:"incidents,omitempty"`
}

// Request returns the control request for a.
func (a Acceptance) Request(now time.Time) checkpoint.Request {
	r := checkpoint.NewControl(AcceptTopics, nil, now)
	text, _ := json.Marshal(a) // strings always encode
	r.Where = string(text)
	return r
}

// AcceptanceOf is the inverse of Acceptance.Request.
func AcceptanceOf(r checkpoint.Request) (a Acceptance, _ error) {
	if err := json.Unmarshal([]byte(r.Where), &a); err != nil {
		return a, fmt.Errorf("read request %s: %w", r.ID, err)
	}
	return a, nil
}

// Accept records a. State.Topics keeps the first IDs, so that no repair takes the new topics for complete.
func (s *State) Accept(a Acceptance) {
	accepted := map[string]string{}
	maps.Copy(accepted, s.Accepted)
	maps.Copy(accepted, a.Topics)
	s.Accepted, s.Facts = accepted, maps.Clone(s.Facts)
	for topic, id := range a.Topics { // so that the change is not reported again
		s.addFact(Fact{idKey(topic), cmp.Or(id, deleted)})
	}
	s.Incidents = slices.DeleteFunc(slices.Clone(s.Incidents), func(i Incident) bool {
		_, isAccepted := a.Topics[i.Table]
		isOver := isAccepted || i.Table == "" // that stands for those above maxAlike
		return i.ID == EventTopicDeleted && isOver
	})
	s.Add(a.Incidents...)
}

// WarnsOfDeletion reports whether an incident names a topic as deleted. The empty name stands for those above maxAlike.
func (s State) WarnsOfDeletion(topic string) bool {
	return slices.ContainsFunc(s.Incidents, func(i Incident) bool { return i.ID == EventTopicDeleted && i.Table == topic })
}

// WasGivenUp reports whether a topic was missing when it was last seen, and the warning about that has ended. It was
// deleted on purpose then, like that of a former tenant.
func (s State) WasGivenUp(topic string) bool {
	isMissing := s.Facts[idKey(topic)] == deleted && s.Accepted[topic] == "" // its next event stores an accepted ID
	return isMissing && !s.WarnsOfDeletion(topic) && !s.WarnsOfDeletion("")
}

// KnownID returns the ID of the event topic that has the connector's recent events, or "" if that is unknown.
func (s State) KnownID(topic string) string {
	if id, accepted := s.Accepted[topic]; accepted {
		return id
	}
	return s.Topics[topic]
}

// Jump is a range of changes that an operator has skipped. It has the position headers of the first change, and of the
// first one after the range. Those sort as the changes do.
type Jump struct {
	From string `json:"from"`
	To   string `json:"to"`
}

// keptJumps is how many jumps the checkpoint lists. Only those within the anchor slot's WAL matter.
const keptJumps = 20

// NoteMove records that an operator has moved the position. After a move back, the later changes are delivered.
func (s *State) NoteMove(was, now checkpoint.ChangeID) {
	var jumps []Jump
	for _, j := range s.Jumps {
		if j.To = min(j.To, now.String()); j.From < j.To {
			jumps = append(jumps, j)
		}
	}
	if was.Before(now) {
		jumps = append(jumps, Jump{was.String(), now.String()})
	}
	s.Jumps = jumps[max(len(jumps)-keptJumps, 0):]
}

// WasSkipped reports whether a change is in one of the Jumps.
func (s State) WasSkipped(id checkpoint.ChangeID) bool {
	return slices.ContainsFunc(s.Jumps, func(j Jump) bool { return j.From <= id.String() && id.String() < j.To })
}
