package snapshot

import (
	"context"
	"maps"
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
)

// PlanOptions configures which existing rows are read alongside the stream.
type PlanOptions struct {
	// Never means that tables are read only on request.
	Never bool
	// Only stops the connector once every table is read.
	Only    bool
	Exclude func(schema, table string) bool
	Rows    int   // per chunk
	Bytes   int64 // per chunk
	Readers int
	Order   string // auto, key or physical
	// MaxRate limits the rows that are sent per second; 0 for no limit.
	MaxRate int
	// Prioritized means that rows do not yield to a busy stream.
	Prioritized bool
	// RereadLimit is the estimated number of rows above which an automatic re-read waits for approval; 0 for none.
	RereadLimit int64
	// DeleteLimit is the number of keys above which the deletes of an automatic repair wait for approval; 0 for none.
	DeleteLimit int64
	// PrimaryDSN is the server that chunks are read from. If empty, they are read from the server that streams.
	PrimaryDSN string
	// ReplicaDSN, if not empty, is the physical replica that chunks are read from instead.
	ReplicaDSN string
	// Conditions maps "schema.table" to the SQL condition that limits its first snapshot.
	Conditions map[string]string
	// Outbox maps "schema.table", or a pattern, to BacklogPending, BacklogAll or BacklogNone.
	Outbox map[string]string
}

// The backlog settings select which existing rows of an outbox table are sent as events at the first start.
const (
	BacklogPending = "pending" // rows that are not marked as published
	BacklogAll     = "all"
	BacklogNone    = "none"
)

// ReadsTable reports whether an ordinary table is read without a request.
func (o PlanOptions) ReadsTable(schema, table string) bool {
	return !o.Never && (o.Exclude == nil || !o.Exclude(schema, table))
}

// ReadsOutbox reports whether the backlog of an outbox entry is read.
func (o PlanOptions) ReadsOutbox(entry string) bool {
	backlog, _ := glob.Lookup(o.Outbox, entry)
	return !o.Never && backlog != BacklogNone
}

// Selection applies the configuration to tables. It is immutable and safe for concurrent use.
type Selection struct {
	PlanOptions
	Match    func(schema, table string) bool // source.tables
	Keys     map[string][]string             // source.keys
	Filters  map[string]string               // source.rows
	Outboxes []string                        // names or patterns of the outbox entries
	// Entries maps the OIDs of outbox tables to the names by which they have an entry. A table keeps that name here
	// when it is renamed.
	Entries map[uint32]string
	// HidesKey reports whether a table's key may contain hidden columns.
	HidesKey func(table string, key []string) bool
	// SetAside returns the OIDs of the tables that are currently set aside.
	SetAside func() map[uint32]bool
	// Waited, if not nil, reports whether a table was withheld until the configuration decided about it. It is then
	// read in spite of Never.
	Waited func(oid uint32) bool
	// Lineage, if not nil, extends Match and Exclude from partitioned tables to their partitions.
	Lineage interface {
		Refresh(ctx context.Context, conn *replication.Conn) error
		Selects(oid uint32, schema, table string) bool
		Inherits(oid uint32, match func(schema, table string) bool) bool
	}
}

// Selects reports whether source.tables captures a table under this name.
func (s *Selection) Selects(oid uint32, schema, table string) bool {
	if s.Lineage == nil {
		return s.Match(schema, table)
	}
	return s.Lineage.Selects(oid, schema, table)
}

// Published lists the captured tables of the given publications.
//
// To list tables for reading, pass only publications that the stream subscribes to. For any other table, the changes
// that follow its rows would be missing.
func (s *Selection) Published(
	ctx context.Context, conn *replication.Conn, publications []string,
) ([]Table, error) {
	return s.captured(ctx, conn, publications, Tables)
}

// Names is like Published, but faster. The tables lack their keys and sizes, so they cannot be read.
func (s *Selection) Names(
	ctx context.Context, conn *replication.Conn, publications []string,
) ([]Table, error) {
	return s.captured(ctx, conn, publications, Names)
}

func (s *Selection) captured(
	ctx context.Context, conn *replication.Conn, publications []string,
	read func(context.Context, *replication.Conn, []string) ([]Published, error),
) (tables []Table, err error) {
	var list []Published
	err = postgres.Together(ctx, conn, func() (err error) {
		list, err = read(ctx, conn, publications)
		return err
	}, func() error {
		if s.Lineage == nil {
			return nil
		}
		return s.Lineage.Refresh(ctx, conn) // second, so that it knows all tables of the list
	})
	if err != nil {
		return nil, err
	}
	aside := s.SetAside()
	for _, p := range list {
		if aside[p.OID] {
			continue
		}
		name := p.Schema + "." + p.Name
		isOutbox := glob.Any(s.Outboxes, s.Entry(p.OID, name))
		if !isOutbox && !s.Selects(p.OID, p.Schema, p.Name) {
			continue
		}
		t := p.Table(glob.Value(s.Keys, name))
		t.Outbox = isOutbox
		if filter := glob.Condition(s.Filters, name); filter != "" && !isOutbox {
			t.Where = filter + "\n" // in case somebody removes it from the publication; the newline ends a comment
		}
		t.HiddenKey = s.HidesKey(name, t.Key)
		tables = append(tables, t)
	}
	return tables, nil
}

// Entry returns the outbox entry of a table, or name if it has none.
func (s *Selection) Entry(oid uint32, name string) string {
	if entry, ok := s.Entries[oid]; ok {
		return entry
	}
	return name
}

// IsOutbox reports whether a relation is an outbox table, whatever name it has in the WAL.
func (s *Selection) IsOutbox(rel *replication.Relation) bool {
	return glob.Any(s.Outboxes, s.Entry(rel.OID, rel.Schema+"."+rel.Name))
}

// Wanted reports whether a table is read without a request.
func (s *Selection) Wanted(t Table) bool {
	if t.Outbox {
		return s.ReadsOutbox(s.Entry(t.OID, t.String()))
	}
	waited := s.Waited != nil && s.Waited(t.OID)
	return (!s.Never || waited) && (s.Exclude == nil || !s.Matches(t, s.Exclude))
}

// Matches reports whether match accepts a table, or one that it is or was a partition of.
func (s *Selection) Matches(t Table, match func(schema, table string) bool) bool {
	return match(t.Schema, t.Name) || s.Lineage != nil && s.Lineage.Inherits(t.OID, match)
}

// FirstRows returns the condition that limits a table's first snapshot, or "". A partition may have that of its root.
func (s *Selection) FirstRows(t Table) string {
	if t.Outbox {
		return ""
	}
	if condition := glob.Condition(s.Conditions, t.String()); condition != "" {
		return condition
	}
	for _, name := range slices.Sorted(maps.Keys(s.Conditions)) {
		if s.Matches(t, func(schema, table string) bool { return glob.Covers(name, schema+"."+table) }) {
			return s.Conditions[name]
		}
	}
	return ""
}

// MustFinish reports whether a table must be read even if the configuration now excludes it. Changes of a keyless
// table are dropped until it is read, because its rows will contain them.
func MustFinish(p checkpoint.TableProgress) bool {
	return p.Whole && p.State != "" && p.State != checkpoint.TableDone
}

// OIDs returns the OIDs of tables, in order.
func OIDs(tables []Table) []uint32 {
	oids := make([]uint32, len(tables))
	for i, t := range tables {
		oids[i] = t.OID
	}
	return oids
}
