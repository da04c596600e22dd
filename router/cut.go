package router

import (
	"fmt"

	"github.com/walrelay/walrelay/internal/base/memlimit"
	"github.com/walrelay/walrelay/replication"
)

const (
	// largeValue is the size from which a value is measured before it is encoded, which can take twenty times the memory.
	largeValue = 16 << 20
	// maxShrink is how many times smaller than its text a large value may become in a record. A bytea halves.
	maxShrink = 4
)

// refuseLarge rejects a value that is cut, or far too large for its topic.
func (p *tablePlan) refuseLarge(column int, text []byte) error {
	c, what := &p.columns[column], fmt.Sprintf("column %q", p.rel.Columns[column].Name)
	switch {
	case c.mask != nil && c.mask.Constant() != nil:
		return nil
	case memlimit.IsCut(text):
		return refuseCut(what, text)
	case c.mask != nil, c.redacted != nil, p.topic == nil, len(text)/maxShrink <= int(p.topic.MaxMessageBytes):
		return nil
	}
	return &RouteError{Reason: ReasonOversize, topic: p.topicName, size: len(text) / maxShrink, Detail: fmt.Sprintf(
		"%s has %d bytes, topic %s allows %d (max.message.bytes)", what, len(text), p.topicName, p.topic.MaxMessageBytes)}
}

// isUnsendable reports whether no record can have a value of a column, because of its size.
func (p *tablePlan) isUnsendable(column int, text []byte) bool {
	return memlimit.IsCut(text) || len(text) > largeValue && p.refuseLarge(column, text) != nil
}

// refuseCut returns the error for a value that a memlimit.RowReader has cut. what names the value.
func refuseCut(what string, value []byte) error {
	return &RouteError{Reason: ReasonOversize, Detail: fmt.Sprintf(
		"%s has %d bytes, and a row of more than %d MiB is not sent, whatever the topic allows",
		what, memlimit.ParseCut(value).Size, memlimit.RowLimit>>20)}
}

// refuseCutEvent rejects an outbox row with a cut value. Any column may decide whether and where it is sent.
func refuseCutEvent(c *replication.Change) error {
	for i := range c.New {
		if text := c.New[i].Text; memlimit.IsCut(text) && i < len(c.Relation.Columns) {
			return refuseCut(fmt.Sprintf("column %q", c.Relation.Columns[i].Name), text)
		}
	}
	return nil
}
