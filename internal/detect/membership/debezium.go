package membership

import (
	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/tablestate/policy"
	"github.com/walrelay/walrelay/internal/tablestate/stale"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
	"github.com/walrelay/walrelay/snapshot/plan"
)

// Member returns a table's member as of the next checkpoint.
func (m *Tracker) Member(table string) checkpoint.Member { return m.known[table] }

// StoreLayouts replaces the key layouts of a table's member.
func (m *Tracker) StoreLayouts(table string, layouts []checkpoint.KeyLayout) {
	m.edit(table, func(member *checkpoint.Member) { member.Layouts = layouts })
}

// edit changes fields that describe a table's topic, which store keeps.
func (m *Tracker) edit(table string, change func(*checkpoint.Member)) {
	if member, known := m.known[table]; known {
		change(&member)
		m.known[table], m.dirty[table] = member, struct{}{}
	}
}

// TruncateRouted is for a truncate that no sweep replaces. It records whether the truncate became a record.
// If so, it removes whatever was wrong in the topic. If not, the table gets a mark, unless accepted is true.
func (m *Tracker) TruncateRouted(c *replication.Change, sent, accepted bool) {
	t := snapshot.Table{OID: c.Relation.OID, Schema: c.Relation.Schema, Name: c.Relation.Name}
	refill := m.emptyTopic[t.OID] && c.Read != nil
	delete(m.emptyTopic, t.OID)
	if sent || refill {
		m.ClearStale(t.String())
		return
	}
	m.log.Warn().Str("table", t.String()).Bool("reread", c.Read != nil).Str("hint", plan.VerifyCommand(t)).
		Msg(logmsg.TruncateNotSent)
	if !accepted {
		m.MarkStale(t.String(), t.OID, stale.Mark{Kind: stale.UnsentTruncate},
			staleText(t.String(), "a truncate was not sent"))
	}
}

// AcceptStale removes the marks for truncates that were not sent.
func (m *Tracker) AcceptStale() {
	for table := range m.known {
		m.ClearStale(table, stale.UnsentTruncate)
	}
}

// KeysChanged records that a table's new records may not replace those in its topic.
func (m *Tracker) KeysChanged(t snapshot.Table) {
	m.MarkStale(t.String(), t.OID, stale.Mark{Kind: stale.OtherKeys}, staleText(t.String(), "its keys changed"))
	m.log.Warn().Str("table", t.String()).
		Msg("record keys now have Debezium's bytes; updates and deletes may not replace the topic's earlier records")
	m.MarkDue(t, Need{Cause: policy.Key, Why: stale.WhyKeyBytes})
}

// TopicReplaced records that a table's topic has none of its earlier records.
func (m *Tracker) TopicReplaced(t snapshot.Table) {
	m.emptyTopic[t.OID] = m.schedule.Wanted(t)
	m.ClearStale(t.String(), stale.UnsentTruncate, stale.OtherKeys)
}
