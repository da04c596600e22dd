package topicwatch

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/walrelay/walrelay/internal/advise"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/internal/tablestate/gapstate"
)

const partitionsAdded problem.ID = "partitions-added"

// Grown describes added partitions. The result has only a fact if they do no harm.
func (r Roles) Grown(g kafka.Growth, id string) gapstate.Incident {
	fact := gapstate.CountFact(kafka.Sighting{Name: g.Topic, ID: id, Partitions: g.New})
	i := gapstate.Incident{
		ID: partitionsAdded, Table: g.Topic, Text: g.EventRisk(), Remedy: kafka.EventGrowthRemedy, Fact: fact,
	}
	switch table := r.table(g.Topic); {
	case r.isKeyless(table, g.Topic), slices.Contains(r.Router.Notices.Topics(), g.Topic):
		return gapstate.Incident{Fact: fact}
	case g.Topic == r.Checkpoint:
		i.Text = fmt.Sprintf("checkpoint topic %s has grown to %d partitions; walrelay uses only the first", g.Topic, g.New)
		i.Remedy = "keep the topic, because it holds the connector's position"
	case table != "":
		i.Table, i.TopicID = table, cmp.Or(r.Members[table].Topic.ID, id)
		i.Text = fmt.Sprintf("topic %s has grown from %d to %d partitions, so keys of %s have moved: "+
			"a consumer can keep an older row, or a deleted one", g.Topic, g.Old, g.New, table)
		i.Remedy = advise.RefillGrownTopic + "; or have the consumers order records by the header position"
	}
	return i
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
