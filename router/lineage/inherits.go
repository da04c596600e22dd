package lineage

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/catalogsql"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
)

// A child is a table that INHERITS from others, as each chunk of a TimescaleDB hypertable does. A query on the parent
// returns the child's rows, so what protects the parent must protect the child. Unlike a partition, a child is always
// published under its own name, and may have several parents and further columns.

// inheritsSQL is checkpoint.BoundTable.Inherits for the table c.
const inheritsSQL = `CASE WHEN c.relispartition THEN '' ELSE array_to_string(ARRAY(
  SELECT inhparent FROM pg_catalog.pg_inherits WHERE inhrelid = c.oid ORDER BY inhseqno), ' ') END`

// ReadInheritance returns, for each child, all tables that it inherits from at any depth. If only is not 0, it covers
// just that table and those above it.
func ReadInheritance(ctx context.Context, conn *replication.Conn, only uint32) (map[uint32][]uint32, error) {
	children, args := "SELECT inhrelid FROM pg_catalog.pg_inherits", []any{}
	if only != 0 {
		children, args = catalogsql.SelfAndAncestors("$1::oid"), []any{only}
	}
	query := `SELECT c.oid, ` + inheritsSQL + ` FROM pg_catalog.pg_class c
 WHERE c.oid = ANY (ARRAY(` + children + `)) AND c.relkind = 'r' AND c.relpersistence <> 't' AND NOT c.relispartition`
	f := forest{tables: map[uint32]checkpoint.BoundTable{}}
	var oid uint32
	var b checkpoint.BoundTable
	err := postgres.RelistEach(ctx, conn, []any{&oid, &b.Inherits}, func() { f.tables[oid] = b }, query, args...)
	if err != nil {
		return nil, fmt.Errorf("read the parents of tables: %w", err)
	}
	above := map[uint32][]uint32{}
	for oid, b := range f.tables {
		if b.Inherits != "" {
			above[oid] = f.inheritsFrom(oid)
		}
	}
	return above, nil
}

func parseOIDs(list string) (oids []uint32) {
	for field := range strings.FieldsSeq(list) {
		if oid, err := strconv.ParseUint(field, 10, 32); err == nil { // anything else names no table
			oids = append(oids, uint32(oid))
		}
	}
	return oids
}

// RenumberParents returns a child with other OIDs for its parents.
func RenumberParents(t checkpoint.BoundTable, number func(uint32) uint32) checkpoint.BoundTable {
	for _, list := range []*string{&t.Inherits, &t.Inherited} {
		var fields []string
		for _, oid := range parseOIDs(*list) {
			fields = append(fields, fmt.Sprint(number(oid)))
		}
		*list = strings.Join(fields, " ")
	}
	return t
}

// setParents sets b.Inherits, and remembers the parents that b has left with ALTER TABLE … NO INHERIT.
func setParents(b *checkpoint.BoundTable, now string) {
	if b.Inherits != now {
		known := strings.Fields(b.Inherits + " " + b.Inherited)
		b.Inherits, b.Inherited = now, strings.Join(without(known, strings.Fields(now)), " ")
	}
}

func currentParents(b checkpoint.BoundTable) []uint32 { return parseOIDs(b.Inherits) }

func allParents(b checkpoint.BoundTable) []uint32 {
	return append(currentParents(b), parseOIDs(b.Inherited)...)
}

// climb returns the tables that parents leads to from oid, nearest first. A former parent may have become a child.
func (f forest) climb(oid uint32, parents func(checkpoint.BoundTable) []uint32) []uint32 {
	found := []uint32{oid}
	for i := 0; i < len(found); i++ {
		for _, parent := range parents(f.tables[found[i]]) {
			if !slices.Contains(found, parent) {
				found = append(found, parent)
			}
		}
	}
	return found[1:]
}

func (f forest) inheritsFrom(oid uint32) []uint32 { return f.climb(oid, currentParents) }

func (f forest) everInheritedFrom(oid uint32) []uint32 { return f.climb(oid, allParents) }

// InheritsFrom returns the tables that a child inherits from, or did when it was dropped, nearest first.
func (t *Tracker) InheritsFrom(oid uint32) []uint32 { return t.load().inheritsFrom(oid) }

// ParentNames returns the names of the tables above each child that a checkpoint knows, by the child's name.
func ParentNames(b *checkpoint.Bindings) map[string][]string {
	f, names := forest{tables: b.Clone().Tables}, map[string][]string{}
	for oid, child := range f.tables {
		for _, at := range f.everInheritedFrom(oid) {
			names[child.String()] = append(names[child.String()], f.tables[at].String())
		}
	}
	return names
}

// Name returns the last known schema.table of a table.
func (t *Tracker) Name(oid uint32) string { return t.load().tables[oid].String() }

// withholdingParent returns the table above a current or former child that keeps its rows from being sent, or 0.
func (t *Tracker) withholdingParent(f forest, oid uint32) uint32 {
	unlessNamed := func(b checkpoint.BoundTable) []uint32 { // invariant 1
		parents := allParents(b)
		if len(parents) > 0 && t.rules.explicit(b.Schema, b.Name) {
			return nil
		}
		return parents
	}
	for _, at := range f.climb(oid, unlessNamed) {
		above := f.tables[at]
		// CREATE TABLE people (LIKE users); ALTER TABLE users INHERIT people: people waits as a copy, which must not
		// stop users.
		if f.wasCaptured(oid) && isLikeness(above.Doubt) {
			above.Doubt = checkpoint.Doubt{}
		}
		if t.rules.withholds(above) {
			return at
		}
		if t.rules.isOutbox(above) { // its rows are events
			return at
		}
	}
	return 0
}

// isLikeness reports whether a doubt comes from comparing a table with another, and not from its own history.
func isLikeness(d checkpoint.Doubt) bool { return d.Why != WasExcluded && d.Why != LostEntry }

// WithheldBy returns the table whose exclusion or outbox entry keeps a current or former child from being sent, or "".
func (t *Tracker) WithheldBy(oid uint32) string {
	f := t.load()
	if at := t.withholdingParent(f, oid); at != 0 {
		return f.tables[at].String()
	}
	return ""
}

// MissesOutbox returns the outbox that a table inherits from, if no outbox entry covers the table itself. intended
// means that source.tables says what happens to it instead.
func (t *Tracker) MissesOutbox(oid uint32) (outbox string, intended bool) {
	f := t.load()
	b := f.tables[oid]
	for _, at := range f.inheritsFrom(oid) {
		if t.rules.isOutbox(f.tables[at]) && !t.rules.isOutbox(b) {
			return f.tables[at].String(), t.rules.explicit(b.Schema, b.Name)
		}
	}
	return "", false
}

// inheritsAnswer reports whether a child gets from its parents the protection that a doubt asks for.
func (t *Tracker) inheritsAnswer(f forest, s shape, d checkpoint.Doubt) bool {
	if s.table.Inherits == "" || !isLikeness(d) {
		return false
	}
	if columns := SplitNames(d.Columns); len(columns) > 0 {
		return containsAll(s.columns, columns) && len(t.exposed(f, s, columns)) == 0
	}
	for _, at := range f.inheritsFrom(s.oid) {
		parent := f.tables[at]
		if d.Why == LikeFiltered && coveredAlike(t.rules.Filtered, parent.String(), d.Of) {
			return true
		}
		if parent.String() == d.Of {
			return true
		}
	}
	return false
}
