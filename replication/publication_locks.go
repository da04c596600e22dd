package replication

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/internal/base/catalogsql"
)

// Publications are altered beside the application's migrations. Two rules keep those from failing:
//
//  1. A transaction that locks several tables waits for none. Otherwise it could hold table a while it waits for b,
//     and PostgreSQL would abort a migration that holds b and asks for a.
//  2. A table is checked again under its lock. It may have been dropped, renamed or replaced since the plan was made,
//     or have lost its primary key. It is then left to the next plan.

const (
	// noWaitSQL stands in for NOWAIT, which ALTER PUBLICATION lacks.
	noWaitSQL = "SET LOCAL lock_timeout = '1ms'"
	// shortWaitSQL waits longer than deadlock_timeout, after which autovacuum yields. It waits less than twice as long,
	// so a migration that alters the same publication is not the session that finds the deadlock.
	shortWaitSQL = `SELECT pg_catalog.set_config('lock_timeout', least(setting::int8 * 3 / 2, 1500)::text, true)
  FROM pg_catalog.pg_settings WHERE name = 'deadlock_timeout'`
	// batchAttempts is how often the tables are tried in one transaction, before each gets its own.
	batchAttempts = 3
)

// errPlanOutdated rolls back a transaction under rule 2.
var errPlanOutdated = errors.New("a table has changed since it was inspected")

// mover applies the moves of one Sync.
type mover struct {
	conn    *pgx.Conn
	targets []target // the main publication is first
	changes *Changes
}

// apply runs head, and then the moves.
func (m mover) apply(ctx context.Context, head []string, todo []move) error {
	rest, err := m.applyTogether(ctx, head, todo)
	if err != nil {
		return err
	}
	for len(rest) > 0 {
		n := 1
		for n < len(rest) && rest[n].table.OID == rest[0].table.OID { // a table that leaves both publications
			n++
		}
		if err := m.applyAlone(ctx, rest[:n]); err != nil {
			return err
		}
		rest = rest[n:]
	}
	return nil
}

// applyTogether runs head and the moves of the unlocked tables in one transaction. It returns the other moves.
func (m mover) applyTogether(ctx context.Context, head []string, todo []move) (rest []move, err error) {
	for range batchAttempts {
		outdated, err := m.outdated(ctx, todo)
		if err != nil {
			return nil, err
		}
		locked, err := lockedTables(ctx, m.conn)
		if err != nil {
			return nil, err
		}
		_, todo = splitMoves(todo, outdated)
		waiting, free := splitMoves(todo, locked)
		if err := m.commit(ctx, noWaitSQL, head, free); !metMigration(err) {
			return waiting, err
		}
	}
	return todo, m.commit(ctx, shortWaitSQL, head, nil)
}

// applyAlone moves one table. Only until a wait has been in vain does a Sync wait for locks, so that many locked tables
// do not add up.
func (m mover) applyAlone(ctx context.Context, moves []move) error {
	wait := shortWaitSQL
	if len(m.changes.Locked) > 0 {
		wait = noWaitSQL
	}
	failure := m.commit(ctx, wait, nil, moves)
	switch {
	case CauseOf(failure) == CauseConflict:
		m.changes.Locked = append(m.changes.Locked, moves[0].table)
		return ctx.Err()
	case errors.Is(failure, errPlanOutdated):
		return nil
	case !metMigration(failure):
		return failure
	}
	if outdated, err := m.outdated(ctx, moves); err != nil || len(outdated) > 0 {
		return err
	}
	return failure
}

// metMigration reports whether concurrent DDL can explain an error of ALTER PUBLICATION.
func metMigration(err error) bool {
	return errors.Is(err, errPlanOutdated) || CauseOf(err) == CauseConflict || HasCode(err,
		CodeUndefinedTable, CodeInvalidSchemaName, // DROP or RENAME
		CodeUndefinedObject, codeDuplicateObject, CodeInsufficientPrivilege, // another table has taken the name
		CodeInvalidParameterValue, CodeWrongObjectType) // SET UNLOGGED, or a view has taken the name
}

// commit runs head and the moves in one transaction, and records the moves. wait sets its lock_timeout.
func (m mover) commit(ctx context.Context, wait string, head []string, moves []move) error {
	if len(head)+len(moves) == 0 {
		return nil
	}
	// The role may have other defaults. Rule 2 needs a snapshot that is newer than the locks.
	options := pgx.TxOptions{AccessMode: pgx.ReadWrite, IsoLevel: pgx.ReadCommitted}
	err := pgx.BeginTxFunc(ctx, m.conn, options, func(tx pgx.Tx) error {
		for _, s := range slices.Concat([]string{wait}, head, alterStatements(m.targets, moves)) {
			if _, err := tx.Exec(ctx, s); err != nil {
				return err
			}
		}
		outdated, err := m.outdated(ctx, moves)
		if len(outdated) > 0 {
			return errPlanOutdated
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("alter publications: %w", err)
	}
	for _, moved := range moves {
		m.changes.add(moved)
	}
	return nil
}

// outdated returns the tables that no longer are as their moves expect.
func (m mover) outdated(ctx context.Context, moves []move) (found []uint32, err error) {
	if len(moves) == 0 {
		return nil, nil
	}
	var (
		oids    []uint32
		names   []string
		updated []bool // its updates will be published, and the plan found a replica identity
	)
	hadIdentity := map[uint32]bool{}
	for _, t := range m.targets[0].want {
		hadIdentity[t.OID] = t.Updatable
	}
	for _, move := range moves {
		oids = append(oids, move.table.OID)
		names = append(names, move.table.String())
		updated = append(updated, move.to == m.targets[0].name && hadIdentity[move.table.OID])
	}
	err = m.conn.QueryRow(ctx, `
SELECT ARRAY(SELECT t.oid FROM unnest($1::oid[], $2::text[], $3::bool[]) t (oid, name, updated)
  WHERE t.name IS DISTINCT FROM (
          SELECT n.nspname || '.' || c.relname
            FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
           WHERE c.oid = t.oid AND c.relpersistence = 'p')
     OR (t.updated AND EXISTS (
          SELECT FROM pg_catalog.pg_class c
           WHERE c.oid = ANY (t.oid || ARRAY(SELECT relid FROM `+PartitionTreeSQL("t.oid")+` tree))
             AND c.relkind = 'r' AND NOT `+catalogsql.HasIdentity("c")+`)))`, oids, names, updated).Scan(&found)
	if err != nil {
		return nil, fmt.Errorf("check the tables to publish: %w", err)
	}
	return found, nil
}

// lockedTables lists the relations on which ALTER PUBLICATION would wait. It needs SHARE UPDATE EXCLUSIVE.
func lockedTables(ctx context.Context, conn *pgx.Conn) (oids []uint32, err error) {
	err = conn.QueryRow(ctx, `
SELECT ARRAY(SELECT DISTINCT l.relation FROM pg_catalog.pg_locks l JOIN pg_catalog.pg_database d ON d.oid = l.database
 WHERE l.locktype = 'relation' AND d.datname = current_database()
   AND l.mode NOT IN ('AccessShareLock', 'RowShareLock', 'RowExclusiveLock', 'SIReadLock'))`).Scan(&oids)
	if err != nil {
		return nil, fmt.Errorf("list locked tables: %w", err)
	}
	return oids, nil
}

// splitMoves separates the moves of some tables from the others.
func splitMoves(moves []move, tables []uint32) (theirs, others []move) {
	for _, m := range moves {
		if slices.Contains(tables, m.table.OID) {
			theirs = append(theirs, m)
		} else {
			others = append(others, m)
		}
	}
	return theirs, others
}
