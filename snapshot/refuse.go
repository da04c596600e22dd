package snapshot

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/catalogsql"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
)

// isTransient reports whether the order should be retried. That covers connections, resources, operator
// intervention and conflicts with other sessions. Other errors concern the query, the role or damaged data.
func isTransient(err error) bool {
	return replication.CauseOf(err).Transient() && !errors.Is(err, errRow)
}

// refuse describes a permanent error.
func refuse(err error, table tableRef, role string, conditional bool) error {
	var pgErr *pgconn.PgError
	if !errors.As(err, &pgErr) {
		return fmt.Errorf("read %s: %w", table, err)
	}
	switch {
	case isRowSecurity(pgErr):
		return refuseRowSecurity(table, role, err)
	case replication.CauseOf(pgErr) == replication.CausePrivilege:
		return refuseSelect(table, role, role, err)
	}
	r := &checkpoint.Refusal{
		What:   "PostgreSQL cannot read the rows of " + table.String(),
		Risk:   "its rows are incomplete in Kafka until they can be read",
		Remedy: "fix the error reported by the server",
		Err:    err, FromRows: true,
	}
	if conditional {
		r.Remedy = "fix the error reported by the server; check the condition of the snapshot request and the mark " +
			"columns of the outbox"
	}
	return r
}

// isRowSecurity also checks the routine that raised the error, because the message may be translated.
func isRowSecurity(err *pgconn.PgError) bool {
	return replication.CauseOf(err) == replication.CausePrivilege &&
		(err.Routine == "check_enable_rls" || strings.Contains(err.Message, "row-level security"))
}

// Access returns a refusal for each table that the role cannot read completely.
func Access(ctx context.Context, conn *pgx.Conn, oids []uint32) (map[uint32]error, error) {
	refused, denied := map[uint32]error{}, map[uint32]tableRef{}
	if len(oids) == 0 {
		return refused, nil
	}
	var (
		oid               uint32
		at                tableRef
		role              string
		readable, secured bool
	)
	err := postgres.QueryRow(ctx, conn, `
SELECT c.oid, n.nspname::text, c.relname::text, c.relkind = 'p', current_user::text,
       `+catalogsql.MaySelect("current_user")+`, pg_catalog.row_security_active(c.oid)
  FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
 WHERE c.oid = ANY($1)`, oids).ForEach([]any{&oid, &at.schema, &at.name, &at.partitioned, &role, &readable, &secured},
		func() {
			switch {
			case !readable:
				denied[oid] = at
			case secured:
				refused[oid] = refuseRowSecurity(at, role, nil)
			}
		})
	if err != nil {
		return nil, fmt.Errorf("read privileges on tables: %w", err)
	}
	if len(denied) == 0 {
		return refused, nil
	}
	grantee, err := replication.ReadGrantee(ctx, conn)
	for oid, at := range denied {
		refused[oid] = refuseSelect(at, role, grantee, nil)
	}
	return refused, err
}

func refuseRowSecurity(table tableRef, role string, err error) error {
	exempt := "ALTER ROLE " + quoting.SQLName(role) + " BYPASSRLS"
	// The remedy is not snapshot.exclude, which helps neither an outbox, nor polling, nor a read that was requested.
	return advise.With(&checkpoint.Refusal{
		What: fmt.Sprintf("query would be affected by row-level security policy for table %q: "+
			"it hides rows of %s from role %s", table.name, table, quoting.SQLName(role)),
		Risk: "the hidden rows would be missing in Kafka", SQL: exempt, Err: err,
	}, "as a superuser: "+problem.Run(exempt))
}

func refuseSelect(table tableRef, role, grantee string, err error) error {
	name, schema := quoting.SQLName(table.schema, table.name), quoting.SQLName(table.schema)
	to := quoting.SQLName(grantee)
	return &checkpoint.Refusal{
		What: "role " + quoting.SQLName(role) + " may not read " + table.String(),
		Risk: "its rows cannot be delivered to Kafka",
		Remedy: fmt.Sprintf(`GRANT SELECT ON %s TO %s (on the whole table, since the read locks it), `+
			`and GRANT USAGE ON SCHEMA %s TO %s if that is missing too`, name, to, schema, to),
		SQL: fmt.Sprintf("GRANT USAGE ON SCHEMA %s TO %s; GRANT SELECT ON %s TO %[2]s", schema, to, name),
		Err: err,
	}
}
