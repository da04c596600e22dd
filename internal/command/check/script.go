package check

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/capture/survey"
)

const sqlHeader = `-- PostgreSQL: review, then run in the source database with psql -v ON_ERROR_STOP=1
-- Run it as a superuser, or as the administrator that a managed service gives you.
-- Do not run it as one transaction (psql -1), which would keep every lock until the end.
-- If it stops, print it again: the new script has only what is left.
`

// retryProcedure is one line, like every statement of the script, for tools that run a script line by line. It does not
// commit, so it also works inside a transaction. A failed attempt releases its locks before the pause.
const retryProcedure = `
-- retry runs its statements together. If a lock is not free within lock_timeout, it lets the application go first and
-- tries again after a second, up to 60 times. It exists only in this session.
CREATE OR REPLACE PROCEDURE pg_temp.retry(VARIADIC statements text[]) LANGUAGE plpgsql AS $$ ` +
	`DECLARE s text; BEGIN FOR attempt IN 1..60 LOOP ` +
	`BEGIN FOREACH s IN ARRAY statements LOOP ` +
	`BEGIN EXECUTE s; EXCEPTION WHEN duplicate_object THEN RAISE NOTICE 'done before: %', s; END; END LOOP; RETURN; ` +
	`EXCEPTION WHEN lock_not_available OR deadlock_detected THEN ` +
	`IF attempt = 1 THEN RAISE NOTICE 'waiting for a lock: %', s; END IF; PERFORM pg_catalog.pg_sleep(1); END; ` +
	`END LOOP; RAISE 'the table stayed locked: %', s USING ERRCODE = 'lock_not_available', ` +
	`HINT = 'Look for a long transaction or a VACUUM in pg_stat_activity.'; END $$;
`

// lockSections introduces the statements that take each lock.
var lockSections = map[survey.Lock]string{
	survey.NoLock: "\n-- Rights and settings. These lock no table.\n",
	survey.ShareUpdateExclusive: `
-- Publish tables. This takes a SHARE UPDATE EXCLUSIVE lock, which blocks neither reads nor writes.
SET lock_timeout = '2s';
`, // longer than deadlock_timeout, after which autovacuum gives way
	survey.AccessExclusive: `
-- STRONG LOCKS. Each line takes an ACCESS EXCLUSIVE lock on one table and its partitions, and rewrites nothing.
-- Reads and writes of that table wait while the lock is requested, for at most lock_timeout.
-- REPLICA IDENTITY FULL is used only if no unique index fits the configuration. It writes each old row to the WAL.
SET lock_timeout = '200ms';
`,
}

const publishCaution = `
-- CAUTION: UPDATE and DELETE fail on a published table that has no replica identity. A migration that replaces
-- a primary key must not change rows in between. Try migrations with walrelay check --migration.
`

const filterCaution = "-- CAUTION: stop the connector before the next statement, or it may publish the table as before.\n"

// tableFix is the fix of a table that is set aside, as lines of the script.
type tableFix struct {
	unlocked string      // the statements that lock no table
	call     string      // runs the other statements as one transaction
	lock     survey.Lock // the strongest that call takes
	caution  string
}

func newTableFix(statements []survey.Statement) (f tableFix) {
	var locking []string
	for _, s := range statements {
		f.lock, f.caution = max(f.lock, s.Lock), cmp.Or(f.caution, s.Caution)
		if s.ReplacesFilter {
			f.call = filterCaution
		}
		if s.Lock == survey.NoLock {
			f.unlocked += s.SQL + ";\n"
		} else {
			locking = append(locking, sqlLiteral(s.SQL))
		}
	}
	if len(locking) > 0 {
		f.call += "CALL pg_temp.retry(" + strings.Join(locking, ", ") + ");\n"
	}
	return f
}

// SQLScript returns the fixes for PostgreSQL, ordered by the locks that they take.
//
// Rights come first, so that a running connector can read a table as soon as it is published. The statements that lock
// a table run as one transaction, so it is never published without its replica identity.
func (r Report) SQLScript() string {
	var general, last Report
	lines, seen := map[survey.Lock]string{}, map[string]bool{}
	for _, f := range r {
		// With the chosen way, a running connector would race the script for the tables. A service may refuse the guard.
		if f.kind == kindChosenWay || f.kind == kindGuard {
			last = append(last, f)
		} else if f.Area != areaKafka && f.table == (tableFix{}) {
			general = append(general, f)
		}
		for line := range strings.Lines(f.table.unlocked) {
			if !seen[line] {
				lines[survey.NoLock] += line
			}
			seen[line] = true
		}
		lines[f.table.lock] += f.table.call
	}
	script := r.membershipScript() + general.script("-- ", ";\n")
	if text := lines[survey.NoLock]; text != "" {
		script += lockSections[survey.NoLock] + text
	}
	if lines[survey.ShareUpdateExclusive]+lines[survey.AccessExclusive] != "" {
		script += publishCaution + retryProcedure
		for _, lock := range []survey.Lock{survey.ShareUpdateExclusive, survey.AccessExclusive} {
			if lines[lock] != "" {
				script += lockSections[lock] + lines[lock]
			}
		}
		script += "RESET lock_timeout;\n"
	}
	return sqlHeader + cmp.Or(script+last.script("-- ", ";\n"), "-- Nothing to fix.\n")
}

// sqlLiteral quotes a statement. It omits the E of an escape string that has no escapes, for the reader's sake.
func sqlLiteral(statement string) string {
	literal := quoting.SQLString(statement)
	if strings.Contains(literal, `\`) {
		return literal
	}
	return strings.TrimPrefix(literal, "E")
}

// KafkaScript returns the fixes for Kafka.
func (r Report) KafkaScript() string {
	own := slices.DeleteFunc(slices.Clone(r), func(f Finding) bool { return f.Area != areaKafka })
	return "# Kafka: review, then run with sh -e; for credentials, set KAFKA_ARGS='--command-config FILE'\n" +
		cmp.Or(own.script("# ", " $KAFKA_ARGS\n"), "# Nothing to fix.\n")
}

// script lists the fixes of problems, each once. Warnings, and problems without a fix, become comments.
func (r Report) script(comment, end string) string {
	var b strings.Builder
	seen := map[string]bool{}
	for _, group := range r.groups() {
		first := group[0]
		if first.Status == OK {
			continue
		}
		b.WriteString("\n" + prefixLines(comment, first.Status+": "+first.Message))
		if len(group) > 1 {
			b.WriteString(prefixLines(comment, fmt.Sprintf("the same for %s", list(group[1:].subjects()))))
		}
		for _, f := range group {
			text := ""
			if remedy := cmp.Or(f.Remedy, f.Fix); f.runs() {
				text = f.Fix + end
			} else if remedy != "" {
				text = prefixLines(comment, "by hand: "+remedy)
			}
			if !seen[text] {
				b.WriteString(text)
			}
			seen[text] = true
		}
		if first.Restart {
			b.WriteString(comment + "This takes effect when PostgreSQL restarts.\n")
		}
	}
	return b.String()
}
