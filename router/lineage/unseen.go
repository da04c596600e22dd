package lineage

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
)

// Seen reports whether the catalog or the checkpoint has shown a table.
func (t *Tracker) Seen(oid uint32) bool {
	_, seen := t.load().tables[oid]
	return seen
}

// PossibleRoots returns the tables that a dropped one would have followed, if it was a child. A child has all columns of
// its parent, and relhassubclass outlasts the last child until the next ANALYZE. That is no proof, so the result only
// serves a warning (invariant 5). No poll sees this child:
//
//	CREATE TABLE child () INHERITS (a); INSERT INTO child …; DROP TABLE child
func (t *Tracker) PossibleRoots(ctx context.Context, conn *replication.Conn, rel *replication.Relation) ([]uint32, error) {
	if t.rules.explicit(rel.Schema, rel.Name) && !t.rules.Match(rel.Schema, rel.Name) {
		return nil, nil
	}
	f, columns := t.load(), []string{}
	for _, c := range rel.Columns {
		columns = append(columns, c.Name)
	}
	rows := postgres.Query(ctx, conn, `
SELECT c.oid FROM pg_catalog.pg_class c
 WHERE c.relkind = 'r' AND (c.relhassubclass OR c.oid = ANY ($1::oid[])) AND NOT EXISTS (
       SELECT FROM pg_catalog.pg_attribute a
        WHERE a.attrelid = c.oid AND a.attnum > 0 AND NOT a.attisdropped AND a.attgenerated = ''
          AND a.attname::text <> ALL ($2::text[]))`, slices.Compact(slices.Sorted(maps.Values(f.roots))), columns)
	parents, err := pgx.CollectRows(rows, pgx.RowTo[uint32])
	if err != nil {
		return nil, fmt.Errorf("look for the parent of %s.%s: %w", rel.Schema, rel.Name, err)
	}
	var roots []uint32
	for _, oid := range parents {
		b := f.tables[oid]
		selected := b.Name != "" && t.Selects(oid, b.Schema, b.Name)
		if selected && !t.rules.isOutbox(b) {
			roots = append(roots, cmp.Or(f.roots[oid], oid))
		}
	}
	slices.Sort(roots)
	return slices.Compact(roots), nil
}
