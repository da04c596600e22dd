package connector

import (
	"bytes"

	"github.com/walrelay/walrelay/internal/base/extras"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/router/outbox"
	"github.com/walrelay/walrelay/snapshot"
)

// What is done to a row that was delivered (outbox[].after).
const (
	AfterKeep   = "keep" // nothing
	AfterMark   = "mark"
	AfterDelete = "delete"
)

// AfterPolicies maps outbox entries ("schema.table", or a pattern) to AfterKeep, Mark or AfterDelete. It is empty if
// all are AfterKeep.
type AfterPolicies map[string]string

// Of returns what happens to the delivered rows of an entry. The default is AfterKeep.
func (p AfterPolicies) Of(entry string) string {
	if policy, ok := glob.Lookup(p, entry); ok {
		return policy
	}
	return AfterKeep
}

// SendsOnlyPending reports whether a first start sends the undelivered rows of an outbox, and no others.
func (s Spec) SendsOnlyPending(table string) bool {
	if !s.Snapshot.ReadsOutbox(table) {
		return false
	}
	after := s.After.Of(table)
	skipsMarked := after == AfterMark && glob.Value(s.Snapshot.Outbox, table) == snapshot.BacklogPending
	return skipsMarked || after == AfterDelete
}

// HoldEvent returns router.Options.HoldEvent, or nil if events do not wait. An event waits while Kafka could delete it
// unread, or while otherSender finds that consumers would get it twice.
func (s Spec) HoldEvent(
	topics *kafka.Topics, otherSender func(*outbox.Options) *extras.Hold,
) func(*outbox.Options, *outbox.Event, *router.Topic) *extras.Hold {
	if !s.EventsWait {
		return nil
	}
	return func(entry *outbox.Options, e *outbox.Event, topic *router.Topic) *extras.Hold {
		mayBeReplaced := topic.Compacted && !bytes.Equal(e.Key, e.ID) // no other event has its id as the key
		if !mayBeReplaced || kafka.Compacts(s.Topics.ForEvents(entry).Config) || s.Accept.Names(kafka.Compacted, topic.Name) {
			return otherSender(entry)
		}
		command := topics.AlterCommand(topic.Name, "cleanup.policy=delete")
		return &extras.Hold{
			Why: "topic " + topic.Name + " is compacted, so " + kafka.CompactionRisk + "; if that is intended, list " +
				string(kafka.Compacted) + ":" + topic.Name + " under accept, and reload",
			Remedy: "otherwise run: " + problem.Run(command), Command: command,
		}
	}
}
