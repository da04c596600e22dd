package lineage

import (
	"context"
	"maps"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
)

// This file judges a table as the stream describes it. The catalog may show it altered by then, or not at all.

// Matters reports whether a table's history can change what happens to the rows that the stream sends for it.
func (t *Tracker) Matters(oid uint32) bool {
	f := t.load()
	if f.likeness != nil || f.replaces(oid) || t.rules.Families != nil {
		return true
	}
	if t.rules.Publication == "" { // a managed publication sends no partition under its own name
		return false
	}
	_, seen := f.tables[oid]
	return len(f.partitioned) > 0 || !seen
}

// Partitioned reports whether the database has a partitioned table.
func (t *Tracker) Partitioned() bool { return len(t.load().partitioned) > 0 }

// Inspect brings the Tracker up to date for a table that the stream describes. The table may be newer than the last
// Refresh, and may be altered or dropped already.
func (t *Tracker) Inspect(ctx context.Context, conn *replication.Conn, rel *replication.Relation) error {
	now, err := readTable(ctx, conn, rel.OID)
	if err != nil {
		return err
	}
	if t.needsRefresh(t.load(), rel, now) {
		if err := t.Refresh(ctx, conn); err != nil {
			return err
		}
	}
	return t.reviewRows(ctx, conn, rel)
}

// needsRefresh compares f with the result of readTable.
func (t *Tracker) needsRefresh(f forest, rel *replication.Relation, now catalogTable) bool {
	known, seen := f.tables[rel.OID]
	switch {
	case now.name == "": // DROP TABLE
		return seen && known.Dropped == 0
	case now.schema != known.Schema, now.name != known.Name: // CREATE TABLE, or RENAME
		return true
	case f.attached[rel.OID] != (now.parent != 0): // ATTACH or DETACH PARTITION
		return true
	case now.parent != 0 && now.parent != known.Parent: // both
		return true
	case now.inherits != known.Inherits: // INHERIT or NO INHERIT
		return true
	}
	doubt, _ := t.doubtAbout(f, rel) // ADD or RENAME COLUMN
	return doubt.Why != ""
}

// reviewRows withholds rows that look like those of a protected table, although the catalog does not show that.
func (t *Tracker) reviewRows(ctx context.Context, conn *replication.Conn, rel *replication.Relation) (err error) {
	t.reading.Lock()
	defer t.reading.Unlock()
	f := t.load()
	doubt, of := t.doubtAbout(f, rel)
	if doubt.Why == "" {
		return nil
	}
	b, seen := f.tables[rel.OID]
	if !seen { // CREATE TABLE and DROP TABLE between two polls
		if b.Dropped, _, err = ReadWAL(ctx, conn); err != nil {
			return err
		}
	}
	exists := b.Dropped == 0
	switch name := rel.Schema + "." + rel.Name; {
	case b.Name != "" && b.String() != name: // renamed since; only the rows under the former name are withheld
		f.unsent = maps.Clone(f.unsent)
		f.unsent[namedTable{rel.OID, name}] = true
		b.Waited = exists && !b.Excluded
	case !seen && of.why == LikeHidden && f.hidden[of.oid].Partitioned:
		b.Parent = of.oid // probably a short-lived partition, which nobody can decide about any more
	default:
		b.Schema, b.Name = rel.Schema, rel.Name
		b.Doubt, b.Waited = doubt, exists
	}
	f.tables = maps.Clone(f.tables)
	f.tables[rel.OID] = b
	t.store(f)
	return nil
}

// doubtAbout is judge for the name and the columns that a table has in the stream.
func (t *Tracker) doubtAbout(f forest, rel *replication.Relation) (checkpoint.Doubt, original) {
	s := shape{oid: rel.OID, table: f.tables[rel.OID]}
	s.table.Schema, s.table.Name = rel.Schema, rel.Name
	for _, c := range rel.Columns {
		s.columns = append(s.columns, c.Name)
	}
	doubt, of := t.judge(f, s)
	if f.sendsInSpiteOf(doubt, s) {
		return checkpoint.Doubt{}, original{}
	}
	return doubt, of
}

// sendsInSpiteOf reports whether a doubt about rows in the stream is ignored, because their table is captured already.
func (f forest) sendsInSpiteOf(d checkpoint.Doubt, s shape) bool {
	switch {
	case s.table.Sent, f.alike[s.oid].Why != "":
		return true
	case f.accepted[s.oid] && containsAll(f.shapes[s.oid].columns, SplitNames(d.Columns)):
		return true // it still sends these columns
	case !f.wasCaptured(s.oid):
		return false
	}
	// CREATE TABLE t AS TABLE users; ALTER TABLE t RENAME ssn TO x: only the rows have the hidden column's name.
	hadHiddenName := d.Why == LikeHidden && s.table.Dropped == 0
	return !hadHiddenName
}
