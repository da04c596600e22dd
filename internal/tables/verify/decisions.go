package verify

import (
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/tables/partitions"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
	"github.com/walrelay/walrelay/replication"
)

// horizon finds the records that were in their topics when an operator made a decision. Those are the records before
// the first newer one of each partition, because a copy may have the timestamp of its original.
type horizon struct {
	at    time.Time // zero for no decision
	newer map[topicPartition]int64
}

type topicPartition struct {
	topic     string
	partition int32
}

// add must be called for the records of each partition in order.
func (h *horizon) add(topic string, r *kgo.Record) {
	if h.at.IsZero() || !r.Timestamp.After(h.at) {
		return
	}
	if h.newer == nil {
		h.newer = map[topicPartition]int64{}
	}
	if _, found := h.newer[topicPartition{topic, r.Partition}]; !found {
		h.newer[topicPartition{topic, r.Partition}] = r.Offset
	}
}

func (h *horizon) covers(topic string, o order) bool {
	first, found := h.newer[topicPartition{topic, o.partition}]
	return !h.at.IsZero() && (!found || o.offset < first)
}

// applyDecisions adapts the comparison to what the operator has accepted, and to what the publication omits.
func (c *tablePass) applyDecisions(cp checkpoint.Checkpoint) error {
	k, m := &c.comparison, cp.Members[c.table.String()]
	state, err := tablestate.ParseAuditState(m.Audit)
	if err != nil {
		return err
	}
	k.accepted.at, k.kept.at = state.Accepted, state.Kept
	k.foldsReplays = (c.o.Repair || c.audit != nil) && !c.keyless
	if c.table.Outbox || c.keyless && !c.exact {
		return nil
	}
	// A pattern such as *.* also covers plain tables, whose extra rows no dropped partition explains.
	_, partitioned := cp.Trees[c.table.OID]
	hasParts := partitioned || c.o.Families != nil
	c.report.keepsPartitions = hasParts && glob.Value(c.o.DroppedPartitions, c.table.String()) != partitions.Delete
	c.report.keepsDeleted = checkpoint.Omits(m, 'd')
	if c.audit == nil {
		return nil
	}
	seeksLostRows := c.audit.search() != nil && c.audit.search().Lost
	if c.report.keepsDeleted && !seeksLostRows {
		k.expected = append(k.expected, causedBySkip([]replication.Op{replication.OpDelete})...)
	}
	if checkpoint.Omits(m, 'i') && !c.audit.task.Strict {
		k.expected = append(k.expected, causedBySkip([]replication.Op{replication.OpCreate})...)
	}
	if checkpoint.Omits(m, 'u') && !c.audit.task.Strict {
		k.expected = append(k.expected, causedBySkip([]replication.Op{replication.OpUpdate})...)
	}
	return nil
}

// keeps reports whether the records of a key without a row were accepted with walrelay dismiss, and counts the key.
func (c *comparison) keeps(w *worker, changes []change) bool {
	if len(changes) == 0 || !c.kept.covers(c.topic, changes[len(changes)-1].order) {
		return false
	}
	w.report.Kept++
	return true
}
