package repair

import (
	"context"
	"iter"
	"strings"

	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/tables/content"
	"github.com/walrelay/walrelay/internal/tables/stale"
	"github.com/walrelay/walrelay/internal/tables/sweep"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/router/lookup"
	"github.com/walrelay/walrelay/snapshot"
)

// tables answers questions about tables and their topics. It changes no mark, and orders nothing.
type tables struct {
	schedule  *snapshot.Schedule
	members   *tablestate.Store
	selection *snapshot.Selection
	records   router.Options // the settings with which records are written
	compares  bool           // Options.Compare is set
	log       zerolog.Logger

	// See Options.
	skip                              []replication.Op
	topic                             func(schema, table string) checkpoint.Topic
	aside, changing, tracksPartitions func(oid uint32) bool
	setToKeep                         func(snapshot.Table) bool
	lookUp                            func(ctx context.Context, oid uint32) (*replication.Relation, error)

	// truncated holds the definitions of truncated tables, which may be dropped before they are swept.
	truncated map[string]*replication.Relation
	described *replication.Relation // of the table that is swept
}

// facts returns what tablestate.Decide needs. Whether a truncate may be sent can take a request to Kafka, so that is
// only looked up if it can matter.
func (ts *tables) facts(def snapshot.Table, t sweep.Table, o tablestate.Origin) tablestate.Facts {
	f := tablestate.Facts{
		Wanted: ts.schedule.Wanted(def), Compares: ts.compares, Keyed: t.Key != nil, KeepsRows: ts.keepsRows(),
	}
	_, f.AboveLimit = ts.aboveLimit(def)
	switch {
	case o == tablestate.OriginReplace: // of the two ways, the one that is sure to reach every partition
		f.Truncates = ts.truncates() == router.TruncatesPerPartition
		f.MayTruncate = f.Truncates && ts.mayTruncate(t)
	case o == tablestate.OriginUnswept || !f.Keyed:
		keeps := ts.Keeps(t) || ts.keepsPartitions(t) // a partition may leave before the read
		f.Truncates, f.MayTruncate = ts.truncates() != router.TruncatesNone, ts.mayEmpty(t) && !keeps
	}
	return f
}

func (ts *tables) aboveLimit(t snapshot.Table) (rows int64, above bool) {
	p, _ := ts.schedule.Progress(t.OID)
	return tablestate.AboveLimit(t.Estimate, p, ts.selection.RereadLimit)
}

// keepsRows reports whether consumers are meant to keep rows that the table no longer has.
func (ts *tables) keepsRows() bool { return tablestate.KeepsRows(ts.skip) }

// mayEmpty reports whether the connector may send a truncate that nobody has asked for. Without an envelope it would
// not name its table, and so empty all that share the topic.
func (ts *tables) mayEmpty(t sweep.Table) bool {
	return !ts.keepsRows() && !ts.hasAnonymousNeighbors(t) && ts.mayTruncate(t)
}

// hasAnonymousNeighbors reports whether the records of other tables in the topic look like those of t.
func (ts *tables) hasAnonymousNeighbors(t sweep.Table) bool {
	return ts.records.Unwrapped && len(t.Neighbors) > 0
}

// mayTruncate reports whether the router would let a truncate into the table's topic, which others may share.
func (ts *tables) mayTruncate(t sweep.Table) bool {
	may, err := ts.records.MayTruncate(t.Topic, t.Schema, t.Name, t.Key != nil)
	if err != nil {
		ts.log.Warn().Err(err).Stringer("table", t).Msg("cannot tell whether a topic is shared; assuming that it is")
	}
	return may
}

// truncates returns which truncates become records.
func (ts *tables) truncates() router.Truncates {
	o := &ts.records
	if o.Debezium != nil && o.Debezium.Truncates != router.TruncatesPerPartition {
		return o.Debezium.Truncates
	}
	e := o.Encoding
	if !e.Connect && !e.ConnectAuto {
		return router.TruncatesPerPartition
	}
	rowIsRegistered := o.Unwrapped && e.Value.Registered()
	if e.Key.Registered() || rowIsRegistered {
		return router.TruncatesOrdered // as there, the table and its topic decide
	}
	return router.TruncatesPerPartition
}

// recordKey returns the columns of a table's record keys, or nil.
func (ts *tables) recordKey(table string, key []string) []string {
	return lookup.RecordKey(glob.Value(ts.selection.Keys, table), ts.members.Member(table).Implied, key)
}

func (ts *tables) hasKey(rel *replication.Relation) bool {
	return rel.Key() != nil || ts.recordKey(rel.Schema+"."+rel.Name, nil) != nil
}

// usesTopic reports whether the records of schema.table go to a topic.
func (ts *tables) usesTopic(name, topic string) bool {
	schema, table, _ := strings.Cut(name, ".")
	return ts.topic(schema, table).Name == topic
}

func (ts *tables) isPaused(table string) bool {
	return stale.Paused.IsPending(ts.members.Member(table))
}

// Describe returns a table as a sweep needs it.
func (ts *tables) Describe(def snapshot.Table) sweep.Table {
	ts.described = nil // it may be from before DDL
	t := sweep.Table{OID: def.OID, Schema: def.Schema, Name: def.Name, Key: ts.recordKey(def.String(), def.Key)}
	t.Topic, t.OtherNames = ts.topic(t.Schema, t.Name).Name, ts.members.OtherNames(t.String(), t.OID)
	t.FormerKeyTypes, t.Rows = ts.members.Member(t.String()).FormerKeyTypes, def.Estimate
	cleanup := content.CleanupOf(ts.members.Member(t.String()))
	t.LosesTruncates, t.Replaced = cleanup.Late(), cleanup.Replaced()
	topicOf := func(schema, table string) string { return ts.topic(schema, table).Name }
	for _, name := range anonymousNeighbors(def, &ts.records, ts.members.All(), topicOf) {
		t.Neighbors = append(t.Neighbors, ts.recordKey(name, ts.members.Member(name).Key))
	}
	return t
}

// anonymousNeighbors returns the other tables that have used the topic of t, unless the records of t name their table.
func anonymousNeighbors(
	t snapshot.Table, records *router.Options, members iter.Seq2[string, checkpoint.Member],
	topicOf func(schema, table string) string,
) (names []string) {
	if !records.Unwrapped || records.Sharing.Of(t.Schema, t.Name).HasHeader() {
		return nil
	}
	own := topicOf(t.Schema, t.Name)
	for name, m := range members {
		topic := m.Topic.Name
		if topic == "" {
			schema, table, _ := strings.Cut(name, ".")
			topic = topicOf(schema, table)
		}
		isItself := name == t.String() || m.OID == t.OID
		writesRowsThere := topic == own && !m.Outbox
		if writesRowsThere && !isItself {
			names = append(names, name)
		}
	}
	return names
}

// relation returns the definition for a table's deletes. It is nil if the table is set aside, or if there is none under
// its name.
func (ts *tables) relation(ctx context.Context, t sweep.Table) (*replication.Relation, error) {
	if ts.aside(t.OID) {
		return nil, nil
	}
	if ts.described != nil && ts.described.OID == t.OID {
		return ts.described, nil
	}
	rel, err := ts.lookUp(ctx, t.OID)
	if err != nil {
		return nil, err
	}
	if rel == nil || rel.Schema != t.Schema || rel.Name != t.Name { // TRUNCATE a; DROP TABLE a
		rel = ts.truncated[t.String()]
	}
	ts.described = rel
	return rel, nil
}

// forgetRelation discards what relation remembers of a table whose repair has ended.
func (ts *tables) forgetRelation(table string) {
	delete(ts.truncated, table)
	ts.described = nil
}
