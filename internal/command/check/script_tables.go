package check

import (
	"cmp"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/tables/survey"
)

// This file writes the part of the SQL script that concerns single tables. Each table has a CALL of its own, and so a
// transaction of its own. A loop over a list would either keep all locks, or need a COMMIT, which fails in the clients
// that send a script as one query.

const retryComment = `
-- retry runs its statements together. If a lock is not free within lock_timeout, it lets the application go first and
-- tries again after a second, up to 60 times. It exists only in this session.
`

// In retryProcedure, a failed attempt releases its locks before the pause.
const retryProcedure = `CREATE OR REPLACE PROCEDURE pg_temp.retry(VARIADIC statements text[]) LANGUAGE plpgsql AS $$
DECLARE s text; BEGIN
  FOR attempt IN 1..60 LOOP BEGIN
    FOREACH s IN ARRAY statements LOOP
      BEGIN EXECUTE s; EXCEPTION WHEN duplicate_object THEN RAISE NOTICE 'done before: %', s; END;
    END LOOP;
    RETURN;
  EXCEPTION WHEN lock_not_available OR deadlock_detected THEN
    IF attempt = 1 THEN RAISE NOTICE 'waiting for a lock: %', s; END IF;
    PERFORM pg_catalog.pg_sleep(1);
  WHEN invalid_column_reference THEN
    RAISE WARNING 'undone, because writes would fail (%); run walrelay check again', SQLERRM;
    RETURN;
  END; END LOOP;
  RAISE lock_not_available USING MESSAGE = 'the table stayed locked: ' || s,
    HINT = 'Look for a long transaction or a VACUUM in pg_stat_activity.';
END $$`

// lockSections introduces the statements that take each lock.
var lockSections = map[survey.Lock]string{
	survey.ShareUpdateExclusive: `
-- Publish one table at a time. This takes a SHARE UPDATE EXCLUSIVE lock, which blocks neither reads nor writes.
SET lock_timeout = '2s';
`, // longer than deadlock_timeout, after which autovacuum gives way
	survey.AccessExclusive: `
-- STRONG LOCKS. Each CALL takes an ACCESS EXCLUSIVE lock on one table and its partitions, and rewrites nothing.
-- Reads and writes of that table wait while the lock is requested, for at most lock_timeout.
-- REPLICA IDENTITY FULL is used only if no unique index fits the configuration. It writes each old row to the WAL.
SET lock_timeout = '200ms';
`,
}

const publishCaution = `
-- CAUTION: UPDATE and DELETE fail on a published table that has no replica identity. A migration that replaces
-- a primary key must not change rows in between. Try migrations with walrelay check --migration.
`

const filterCaution = "-- CAUTION: stop the connector before the next statement, " +
	"or it may publish the table as before.\n"

// minShared is the number of tables from which a procedure is shorter than their statements.
const minShared = 4

// tableFix is the fix of a table that is set aside.
type tableFix struct {
	unlocked []survey.Statement
	locking  []survey.Statement // run as one transaction, so the table is never published without its replica identity
	lock     survey.Lock        // the strongest
	caution  string
}

func newTableFix(statements []survey.Statement) (f tableFix) {
	for _, s := range statements {
		f.lock, f.caution = max(f.lock, s.Lock), cmp.Or(f.caution, s.Caution)
		if s.Lock == survey.NoLock {
			f.unlocked = append(f.unlocked, s)
		} else {
			f.locking = append(f.locking, s)
		}
	}
	return f
}

func (f tableFix) statements() []survey.Statement { return slices.Concat(f.unlocked, f.locking) }

// call returns the statement that runs f.locking.
func (f tableFix) call(l layout) string {
	if len(f.locking) == 0 {
		return ""
	}
	caution := ""
	var arguments []string
	for _, s := range f.locking {
		if s.ReplacesFilter {
			caution = filterCaution
		}
		arguments = append(arguments, sqlLiteral(s.SQL))
	}
	return caution + l.statement("CALL pg_temp.retry("+strings.Join(arguments, ", ")+")")
}

// procedure returns a procedure for the statements that name the table, which is its argument. It is empty unless the
// only lock is that of publishing. GRANT is last, so that it holds no row of the catalog during a wait for that lock.
func (f tableFix) procedure() string {
	if len(f.locking) != 1 || f.locking[0].Table == "" {
		return ""
	}
	var arguments []string
	for _, s := range slices.Concat(f.locking, f.unlocked) {
		if s.Table == "" {
			continue
		}
		before, after := s.SQL[:s.TableAt], s.SQL[s.TableAt+len(s.Table):]
		argument := sqlLiteral(before) + " || t"
		if after != "" {
			argument += " || " + sqlLiteral(after)
		}
		arguments = append(arguments, argument)
	}
	return "CREATE OR REPLACE PROCEDURE pg_temp.publish(t text) LANGUAGE plpgsql AS " +
		quoting.SQLBody(" BEGIN\n  CALL pg_temp.retry("+strings.Join(arguments, ", ")+");\nEND ")
}

// tablesScript returns the fixes of tables: those that need no lock, and the others in the order of their locks.
// A right is granted no later than its table is published, so that a running connector can read the table at once.
func (r Report) tablesScript(l layout) (unlocked, locking string) {
	lines, seen := map[survey.Lock][]string{}, map[string]bool{}
	add := func(lock survey.Lock, text string) {
		if text != "" && !seen[text] {
			lines[lock], seen[text] = append(lines[lock], text), true
		}
	}
	for _, group := range problem.Groups(r, func(f Finding) string { return f.table.procedure() }) {
		shared := len(group) >= minShared
		for _, f := range group {
			for _, s := range f.table.unlocked {
				if !shared || s.Table == "" {
					add(survey.NoLock, l.statement(s.SQL))
				}
			}
			if shared {
				add(f.table.lock, l.statement(f.table.procedure()))
				add(f.table.lock, "CALL pg_temp.publish("+sqlLiteral(f.table.locking[0].Table)+");\n")
			} else {
				add(f.table.lock, f.table.call(l))
			}
		}
	}
	for _, lock := range []survey.Lock{survey.ShareUpdateExclusive, survey.AccessExclusive} {
		if len(lines[lock]) > 0 {
			locking += lockSections[lock] + strings.Join(lines[lock], "")
		}
	}
	if locking != "" {
		locking = retryComment + l.statement(retryProcedure) + locking + "RESET lock_timeout;\n"
	}
	return strings.Join(lines[survey.NoLock], ""), locking
}
