package router

import (
	"slices"

	"github.com/walrelay/walrelay/replication"
)

// This file has what sending an event for its dead letter needs.

// isRepair reports whether c is sent because its topic lacks it.
func isRepair(c *replication.Change) bool { return c.Read != nil && c.Read.Repair != nil }

// MessageForm returns the RowForm of an outbox of logical messages, or nil. Only Event and Registered apply to it.
func (r *Router) MessageForm(prefix string) *RowForm {
	p := r.messageOutboxes[prefix]
	if p == nil {
		return nil
	}
	return &RowForm{r: r, p: &tablePlan{outbox: p}}
}

// MessageRow returns the row that Event needs for a message.
func (f *RowForm) MessageRow(content []byte) (replication.Tuple, error) {
	row, err := f.p.outbox.MessageRow(content)
	return row, asRouteError(err)
}

// Redacts reports whether the dead letters of an outbox table have other text than its rows.
func (f *RowForm) Redacts() bool {
	return slices.ContainsFunc(f.p.columns, func(c columnPlan) bool { return c.redacted != nil })
}

// ForgetRejected has the topics that RejectTopic was given looked up again.
func (r *Router) ForgetRejected() { clear(r.rejected) }

// AppendReceipt appends a record with one header to a partition of the dead-letter topic.
func (r *Router) AppendReceipt(b *Batch, partition int32, key, value []byte, name, text string) error {
	topic := r.topics.Lookup(r.o.DeadLetterTopic)
	if topic == nil {
		return &MissingTopicError{Topic: r.o.DeadLetterTopic}
	}
	b.headers = append(b.headers, header{name: name, value: b.put([]byte(text))})
	return r.add(b, Record{
		topic: topic, key: b.put(key), value: b.put(value), headers: span{at: len(b.headers) - 1, n: 1},
		where: placeAt, partition: partition, dead: true,
	}, topic.Name)
}
