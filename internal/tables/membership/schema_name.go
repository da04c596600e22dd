package membership

import (
	"strings"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
)

// After ALTER SCHEMA … RENAME, the walsender of PostgreSQL 14 and 15 keeps the former name. Every later change would
// cause another repair, until there is a new walsender.

// otherSchema is a schema name that a table has in the stream, but not in its proof.
type otherSchema struct {
	name    string
	first   checkpoint.LSN // the commit of its first change
	refuted checkpoint.LSN // a later poll that has found the proof true, or 0
}

// compareSchema is for a change that lacks the name under which its table is captured.
func (m *Tracker) compareSchema(captured string, c *replication.Change) {
	rel, commit := c.Relation, c.Txn.CommitLSN
	if m.schemaOutdatedAt != 0 || strings.HasPrefix(captured, rel.Schema+".") {
		return
	}
	other := &m.sentOf(rel.OID).otherSchema
	if other.name != rel.Schema {
		*other = otherSchema{name: rel.Schema, first: commit}
	}
	poll := m.state.LastPoll().LSN
	confirmedSince := poll > other.first && m.state.IsCurrent(captured, commit)
	if other.refuted == 0 && confirmedSince {
		other.refuted = poll
	}
	if other.refuted != 0 && commit >= other.refuted {
		m.schemaOutdatedAt = commit + 1
	}
}

// SchemaOutdatedAt returns the LSN from which a new walsender is needed, because this one has an old schema name, or 0.
func (m *Tracker) SchemaOutdatedAt() checkpoint.LSN { return m.schemaOutdatedAt }
