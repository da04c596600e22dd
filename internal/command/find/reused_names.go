package find

import (
	"context"
	"fmt"
	"math"
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/postgres"
)

// alteredSQL lists the columns that were added, altered or dropped after CREATE TABLE, which wrote the row of tableoid.
const alteredSQL = `SELECT ARRAY(SELECT a.attname::pg_catalog.text FROM pg_catalog.pg_attribute a
  JOIN pg_catalog.pg_attribute created ON created.attrelid = a.attrelid AND created.attname = 'tableoid'
 WHERE a.attrelid = $1 AND a.attnum > 0 AND NOT a.xmin = created.xmin)`

// distrustReusedNames keeps t from showing values under a name that a hidden column may have had:
//
//	ALTER TABLE t RENAME contact TO private_contact; ALTER TABLE t ADD contact text
//
// Neither a record nor the checkpoint tells whose name it was. But a name moves only if both columns are altered, or
// if the table is replaced or restored, after which it is read again.
func (t *rowTarget) distrustReusedNames(ctx context.Context) error {
	var names, altered []string
	for _, c := range t.rel.Columns {
		names = append(names, c.Name)
	}
	isHidden := func(name string) bool { return !slices.Contains(t.unhidden, name) }
	firstHidden := slices.IndexFunc(names, isHidden)
	if firstHidden < 0 && !hasHiddenColumns(t.cp.Bindings, t.rel.OID) {
		return nil
	}
	err := postgres.Do(ctx, t.conn, func() error { return t.conn.QueryRow(ctx, alteredSQL, t.rel.OID).Scan(&altered) })
	if err != nil {
		return fmt.Errorf("read the columns of %s: %w", t.table, err)
	}
	if slices.ContainsFunc(altered, isHidden) { // as is the name of a dropped column
		t.unhidden = slices.DeleteFunc(t.unhidden, func(name string) bool { return slices.Contains(altered, name) })
	}
	if member, known := t.cp.Members[t.table.String()]; known && firstHidden >= 0 {
		t.shifted, t.readAt = names[firstHidden:], member.ReadAt
		if member.OID != t.rel.OID { // the connector has yet to see the replacement
			t.readAt = math.MaxUint64
		}
	}
	return nil
}

// hasHiddenColumns reports whether the checkpoint knows hidden columns of a table, which may be dropped by now.
func hasHiddenColumns(b *checkpoint.Bindings, oid uint32) bool {
	if b == nil {
		return false
	}
	isTable := func(t checkpoint.HiddenTable) bool { return t.OID == oid }
	for _, tables := range b.Hidden {
		if slices.ContainsFunc(tables, isTable) {
			return true
		}
	}
	return slices.ContainsFunc(b.Retired, isTable) || len(b.Secrets[oid]) > 0
}
