package outbox

import (
	"context"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/internal/base/catalogsql"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
)

// triedRows is how many pending rows a constraint is tried on.
const triedRows = 200

// Obstacle is a CHECK constraint that may reject a row whose mark alone is set.
type Obstacle struct {
	Constraint string
	// Certain means that it rejects a pending row, or the mark's value in any row.
	Certain bool
}

// markConstraint is a CHECK constraint that reads the mark.
type markConstraint struct {
	Name, Condition, MarkType string
	// Others has its other columns, and Defaults their values in a new row, as items of a select list.
	Others, Defaults []string
	// NeedsRow means that no default shows the value of one of those.
	NeedsRow bool
	// Triggered means that a BEFORE UPDATE trigger may set the other columns.
	Triggered bool
}

var markConstraintsSQL = `
SELECT c.conname::text, pg_catalog.pg_get_expr(c.conbin, c.conrelid), pg_catalog.format_type(m.atttypid, m.atttypmod),
       o.*, EXISTS (SELECT FROM pg_catalog.pg_trigger WHERE tgrelid = $1 AND tgtype & 19 = 19) -- ROW, BEFORE, UPDATE
  FROM pg_catalog.pg_constraint c
  JOIN pg_catalog.pg_attribute m ON m.attrelid = c.conrelid AND m.attname = $2 AND m.attnum = ANY (c.conkey),
  LATERAL (
    SELECT array_agg(quote_ident(a.attname)),
           array_agg(format('(%s)::%s AS %I', coalesce(pg_catalog.pg_get_expr(d.adbin, d.adrelid), 'NULL'),
                            pg_catalog.format_type(a.atttypid, a.atttypmod), a.attname)),
           bool_or(` + catalogsql.RejectsNull("a") + ` AND NOT a.atthasdef) IS TRUE
      FROM pg_catalog.pg_attribute a
      LEFT JOIN pg_catalog.pg_attrdef d ON (d.adrelid, d.adnum) = (a.attrelid, a.attnum)
     WHERE a.attrelid = c.conrelid AND a.attnum = ANY (c.conkey) AND a.attnum <> m.attnum) o
 WHERE c.conrelid = $1 AND c.contype = 'c' ORDER BY 1`

// MarkObstacles returns the constraints that are not shown to accept the mark. It changes and locks no row.
func (t *Table) MarkObstacles(ctx context.Context, conn *replication.Conn) (found []Obstacle, err error) {
	var c markConstraint
	var constraints []markConstraint
	err = postgres.QueryTable(ctx, conn, markConstraintsSQL, t.OID, t.Mark).ForEach(
		[]any{&c.Name, &c.Condition, &c.MarkType, &c.Others, &c.Defaults, &c.NeedsRow, &c.Triggered},
		func() { constraints = append(constraints, c) })
	if err != nil {
		return nil, fmt.Errorf("read the constraints of %s: %w", t, err)
	}
	pending := fmt.Sprintf("FROM %s t WHERE %s LIMIT %d", t.SQL(), t.NotPublished(), triedRows)
	for _, c := range constraints {
		tried, rejected, err := t.tryMark(ctx, conn, c, c.Others, pending)
		certain := tried || c.Others == nil
		if err == nil && !tried && !c.NeedsRow {
			tried, rejected, err = t.tryMark(ctx, conn, c, c.Defaults, "")
		}
		if err != nil && !replication.IsServer(err) { // after an error of the server, it is reported as not tried
			return nil, fmt.Errorf("try constraint %s of %s: %w", c.Name, t, err)
		}
		if rejected || !tried {
			found = append(found, Obstacle{Constraint: c.Name, Certain: rejected && certain && !c.Triggered})
		}
	}
	return found, nil
}

// tryMark evaluates a constraint for rows that consist of the set mark and the other columns.
func (t *Table) tryMark(
	ctx context.Context, conn *replication.Conn, c markConstraint, others []string, from string,
) (tried, rejected bool, err error) {
	mark := fmt.Sprintf("(%s)::%s AS %s", t.Published, c.MarkType, pgx.Identifier{t.Mark}.Sanitize())
	query := fmt.Sprintf("SELECT count(*) > 0, bool_and(%s) IS FALSE FROM (SELECT %s %s) marked",
		c.Condition, strings.Join(append([]string{mark}, others...), ", "), from)
	err = pgx.BeginTxFunc(ctx, conn, pgx.TxOptions{AccessMode: pgx.ReadOnly}, func(tx pgx.Tx) error { // DEFAULT nextval(…)
		return tx.QueryRow(ctx, query).Scan(&tried, &rejected)
	})
	return tried, rejected, err
}
