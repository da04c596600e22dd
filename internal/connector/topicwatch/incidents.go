package topicwatch

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/connector/gapstate"
	"github.com/walrelay/walrelay/internal/kafka"
)

const partitionsAdded problem.ID = "partitions-added"

// grown describes a topic whose keys stay in the first inUse of its partitions. The result has only a fact if that is of
// no interest.
func (r Roles) grown(now kafka.Sighting, inUse int32) gapstate.Incident {
	i := gapstate.Incident{
		ID: partitionsAdded, Table: now.Name, Fact: gapstate.KeptCountFact(now, inUse),
		Text: fmt.Sprintf("topic %s has grown from %d to %d partitions; the new ones are unused, so that each key stays "+
			"in its partition; another producer's keys do move, and a join by partition with a topic of %[3]d "+
			"partitions misses records", now.Name, inUse, now.Partitions),
	}
	switch table := r.table(now.Name); {
	case r.isKeyless(table, now.Name), slices.Contains(r.Router.Notices.Topics(), now.Name):
		return gapstate.Incident{Fact: i.Fact}
	case table != "":
		i.Table, i.TopicID = table, cmp.Or(r.Members[table].Topic.ID, now.ID)
		i.Remedy = "to use all partitions, " + advise.RefillGrownTopic + "; or leave the new ones unused"
	default: // never advise a new topic: events cannot be read again
		i.Text += "; once this warning is dismissed, keys move to all partitions"
		i.KeyPartitions = map[string]int32{now.Name: now.Partitions}
		i.Remedy = "keep the topic; stop walrelay, and let the consumers read the topic to its end; start walrelay " +
			"after the next step"
	}
	return i
}

// checkpointGrown describes a checkpoint topic with more than one partition.
func checkpointGrown(now kafka.Sighting) gapstate.Incident {
	return gapstate.Incident{
		ID: partitionsAdded, Table: now.Name, Fact: gapstate.CountFact(now),
		Text:   fmt.Sprintf("checkpoint topic %s has grown to %d partitions; walrelay uses only the first", now.Name, now.Partitions),
		Remedy: "keep the topic, because it holds the connector's position",
	}
}

// Deleted describes a deleted topic that belongs to no table. now is what has its name. Nothing is sent unasked:
// consumers may have the events. If the topic is not known to be one of events, its name must fit an outbox.
func (r Roles) Deleted(now kafka.Sighting, known bool) gapstate.Incident {
	i := gapstate.Incident{
		ID: gapstate.EventTopicDeleted, Table: now.Name, Fact: gapstate.IDFact(now),
		Text:    "topic " + now.Name + " was deleted, and with it its earlier events",
		Remedy:  "if consumers have missed events, send them within replay.retain-time, which also ends this warning",
		Command: advise.AcceptKafkaCommand,
	}
	entries := r.entries(now.Name)
	switch {
	case slices.Contains(r.common(), now.Name):
		i.ID, i.Text = "topic-deleted", "topic "+now.Name+" was deleted, and with it its earlier records"
		i.Remedy = "tell its consumers; walrelay creates an empty one when it needs it, unless topics.create is false"
		i.Command = ""
	case !known && len(entries) == 0: // of a table that was dropped
		return gapstate.Incident{Fact: i.Fact}
	case r.Resend != nil:
		i.Remedy, i.Command = r.Resend(entries)
	}
	return i
}

// noteCompaction stores that an event topic is compacted, or until when it was, so that no repair takes an event that
// compaction has removed for an unsent one. Kafka's cleaner needs only seconds, so this belongs to every tick.
func (w *Watch) noteCompaction(ctx context.Context, names []string) {
	hasNoEvents := func(topic string) bool {
		isOwn := topic == w.roles.Checkpoint || slices.Contains(w.roles.common(), topic)
		return isOwn || w.roles.Spec.Content(topic) != kafka.NoKnownRows || len(w.roles.entries(topic)) == 0
	}
	policies, _, err := w.catalog.Policies(ctx, slices.DeleteFunc(slices.Clone(names), hasNoEvents))
	if err != nil {
		w.log.Debug().Err(err).Msg("cannot check the cleanup.policy of topics")
	}
	for topic, policy := range policies {
		w.report(gapstate.Incident{Fact: w.state.CompactionFact(topic, policy.Compacts(), time.Now())})
	}
}
