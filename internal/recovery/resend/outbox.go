package resend

import "github.com/walrelay/walrelay/replication"

// Outbox is what a Comparison has found out about one outbox table.
type Outbox struct {
	// Topics has those of its events in the WAL, and of all its rows if IsRead.
	Topics map[string]bool
	IsRead bool
	// Withheld is its part of Comparison.Withheld, for the events of the WAL.
	Withheld map[Reason]int64
	// Lacking has the topics of its withheld events and rows that an operator may want to send, and of its pending rows.
	Lacking map[string]bool
	// Recent is the SQL condition for the rows that its lost topics may have had. It is empty if nothing rules a row out.
	Recent string

	relation     *replication.Relation // nil unless it is a Source
	hasUniqueIDs bool
	// hasUnknownEvent means that the stream will send an event that cannot be routed now. It may be that of any row.
	hasUnknownEvent bool
}

// Outbox returns the findings for a table's OID. 0 stands for the logical messages.
func (c *Comparison) Outbox(oid uint32) *Outbox {
	if c.Outboxes[oid] == nil {
		c.Outboxes[oid] = &Outbox{Topics: map[string]bool{}, Withheld: map[Reason]int64{}, Lacking: map[string]bool{}}
	}
	return c.Outboxes[oid]
}

// Fills reports whether Send leaves a topic with every row of an outbox that its retention would hold.
func (c *Comparison) Fills(oid uint32, topic string) bool {
	o := c.Outbox(oid)
	_, isRestored := c.Restoring[oid][topic]
	hasNoRow := o.IsRead && !o.Topics[topic]
	if o.Lacking[topic] {
		return false
	}
	return isRestored || hasNoRow
}

// IsUsed reports whether an event or a row of any outbox goes to a topic.
func (c *Comparison) IsUsed(topic string) bool {
	for _, o := range c.Outboxes {
		if o.Topics[topic] {
			return true
		}
	}
	return false
}
