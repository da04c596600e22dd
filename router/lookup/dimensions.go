package lookup

import (
	"bytes"
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/internal/base/catalogsql"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
)

// declaredColumn is a row of pg_attribute. A dropped one keeps only its dimensions.
type declaredColumn struct {
	Name       string
	Type       uint32
	Dimensions int
}

// A partition or an INHERITS child does not copy the dimensions of its parent.
var declaredColumnsSQL = `
SELECT a.attname::text, a.atttypid, (
         SELECT max(p.attndims) FROM pg_catalog.pg_attribute p
          WHERE p.attrelid IN (` + catalogsql.SelfAndAncestors("$1::oid") + `) AND p.attname = a.attname)
  FROM pg_catalog.pg_attribute a WHERE a.attrelid = $1::oid AND a.attnum > 0 ORDER BY a.attnum`

// Dimensions is for router.Options.Dimensions.
func (l *Lookup) Dimensions(c *replication.Change) ([]int, error) {
	if c.Txn != nil {
		if _, err := l.WaitForDDL(c.Relation.OID, c.Txn.XID); err != nil {
			return nil, err
		}
	}
	ctx, cancel := context.WithTimeout(l.base, Timeout)
	defer cancel()
	rows := postgres.Query(ctx, l.conn, declaredColumnsSQL, c.Relation.OID)
	declared, err := pgx.CollectRows(rows, pgx.RowToStructByPos[declaredColumn])
	if err != nil {
		return nil, fmt.Errorf("read the dimensions of arrays: %w", err)
	}
	return dimensionsOf(c, declared), nil
}

// dimensionsOf matches the columns of a change with those of the catalog, which may be newer. A wrong result changes no
// value, but the registry may reject the schema.
func dimensionsOf(c *replication.Change, declared []declaredColumn) []int {
	dimensions := make([]int, len(c.Relation.Columns))
	rest := declared // the columns after the last match
	for i, sent := range c.Relation.Columns {
		at := slices.IndexFunc(rest, func(d declaredColumn) bool { return d.Name == sent.Name })
		switch {
		case at >= 0 && rest[at].Type == sent.TypeOID:
			dimensions[i], rest = rest[at].Dimensions, rest[at+1:]
			continue
		case at >= 0: // ALTER COLUMN ... TYPE
			rest = rest[at+1:]
		default: // RENAME COLUMN, DROP COLUMN or DROP TABLE
			dimensions[i] = formerDimensions(c.Relation, sent, rest)
		}
		if dimensions[i] == 0 && len(c.New) > i {
			dimensions[i] = depthOf(c.New[i].Text)
		}
	}
	return dimensions
}

// formerDimensions returns those of the first array that may have been the column, or 0. It precedes the next column
// that has kept its name.
func formerDimensions(rel *replication.Relation, sent replication.Column, rest []declaredColumn) int {
	for _, d := range rest {
		if hasColumns(rel, []string{d.Name}) {
			break
		}
		mayHaveItsType := d.Type == sent.TypeOID || d.Type == 0
		if mayHaveItsType && d.Dimensions > 0 {
			return d.Dimensions
		}
	}
	return 0
}

// depthOf returns the number of dimensions in the text of an array.
func depthOf(array []byte) int { return len(array) - len(bytes.TrimLeft(array, "{")) }
