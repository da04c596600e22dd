package membership

import (
	"github.com/walrelay/walrelay/internal/tables/stale"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
	"github.com/walrelay/walrelay/snapshot"
)

// With source.children: follow, a name can get another topic within a session:
//
//	ALTER TABLE orders_2027 INHERIT orders
//	ALTER TABLE orders RENAME TO sales

// Moved marks a table whose earlier rows are in another topic.
func (m *Tracker) Moved(t snapshot.Table) {
	m.state.MarkDue(t, tablestate.Need{Cause: tablestate.CauseTopic, Why: stale.WhyNewTopic})
}

// CompareTopic calls Moved if a table's last record went to another topic than the next one will. No poll may have seen
// the table with that topic.
func (m *Tracker) CompareTopic(t snapshot.Table) {
	sent := m.sent[t.OID]
	if sent == nil {
		return
	}
	topic := m.rules.topicOf(t.String())
	if sent.table == t.String() && sent.topic != topic {
		m.Moved(t)
	}
	sent.table, sent.topic = t.String(), topic
}
