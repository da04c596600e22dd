package snapshot

import "github.com/walrelay/walrelay/internal/base/catalogsql"

// TimescaleDB moves the rows of a compressed chunk to another table. FROM ONLY then omits them, and a repair would take
// them for deleted. Without ONLY they are returned, but have no xmin and no place on a page.

// mayCompressSQL is true if the table r may be a chunk.
const mayCompressSQL = `(` + catalogsql.HasTimescale + ` AND NOT r.relispartition
           AND EXISTS (SELECT FROM pg_catalog.pg_inherits WHERE inhrelid = r.oid OFFSET 0))`

// readCompression sets d.compressed. TimescaleDB's catalog is read under the snapshot of the rows, so it agrees with them.
func (w *reader) readCompression(d *description) error {
	if !d.mayCompress {
		return nil
	}
	results, err := w.simple("SELECT true FROM " + catalogsql.CompressedChunks +
		" AND chunk_schema = " + Literal(d.table.Schema) + " AND chunk_name = " + Literal(d.table.Name))
	if err != nil {
		return err
	}
	if len(results[0].Rows) > 0 {
		d.compressed = true
		d.updates = false // which rules out physical order
	}
	return nil
}

// from returns the table for a FROM clause that must yield all its rows.
func (d *description) from() string {
	if d.compressed {
		return d.table.ref().sql()
	}
	return d.table.ref().from()
}
