package check

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/outbox"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/internal/tables/guard"
	"github.com/walrelay/walrelay/internal/tables/survey"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router/bindings"
)

// Migration is a script to try in a transaction that is rolled back.
type Migration struct {
	SQL     string
	Connect replication.Connector // as a role that may run it
	Timeout time.Duration         // for its statements and the comparison of rows
}

// beginSQL begins a transaction that cannot commit (invariant 2). COMMIT would have to evaluate the held cursor, which
// divides by zero.
const beginSQL = `BEGIN ISOLATION LEVEL READ COMMITTED READ WRITE;
DECLARE walrelay_never_commit CURSOR WITH HOLD FOR SELECT 1 / (pg_catalog.random() * 0)::int`

// limitSQL is repeated before each statement, because migrations often change these settings. The application queues
// behind a statement that waits for a lock, so that wait is short.
const limitSQL = `SET LOCAL lock_timeout = '500ms'; SET LOCAL statement_timeout = %d;
SET LOCAL idle_in_transaction_session_timeout = %d`

// The inspection after the last statement does not count against Migration.Timeout. It still holds the locks, so it has
// a limit of its own: a multiple of the time that the same queries took before the transaction. Many rewritten tables
// need longer, so it may also take as long as the statements have left of that timeout.
const (
	minInspection    = 3 * time.Second
	inspectionFactor = 4
)

var errEnded = errors.New("the transaction has ended early")

// trial is one run of a Migration.
type trial struct {
	section
	conn  *replication.Conn
	o     Options
	facts replication.Facts
	// asConnector switches to the connector's role, or to the session's if that is not allowed.
	asConnector string
	marks       bool                             // outbox rows; those rights are only known for the current role
	forecast    *forecast                        // nil with source.mode: polling
	truncated   map[uint32]bool                  // by OID
	migrated    survey.Preview                   // the tables that are new, or have another name or no key any more
	mappings    *bindings.Mappings               // of the outboxes; it follows their columns through the migration
	before      map[uint32]*replication.Relation // the tables before the migration, by OID
	inexact     bool                             // a statement could not run as it is written
}

// schema is the state that is compared before and after a migration.
type schema struct {
	section
	preview    survey.Preview
	relations  map[uint32]*replication.Relation
	firstStart Report
}

// check tries the migration. k has checked the topics of today's tables, if it could reach Kafka.
func (m *Migration) check(ctx context.Context, o Options, f replication.Facts, k *cluster) Report {
	t := &trial{section: section{area: areaMigration}, o: o, facts: f}
	t.marks, t.truncated = o.Polling || len(o.Survey.After) > 0, map[uint32]bool{}
	t.mappings = bindings.NewMappings(f.Checkpoint.Bindings)
	if !o.Polling {
		t.forecast = newForecast(o.Spec, f.Checkpoint)
	}
	statements := t.runnable(m.SQL)
	switch {
	case f.Database.Name == "":
		t.add("migration-without-database", Problem,
			"the migration was not tried, because the source database cannot be read")
	case len(statements) == 0:
	case !t.failed(problem.WithID("migration-fails", t.run(ctx, m, statements))):
		if t.forecast != nil && t.forecast.inspected {
			t.reportForecast(ctx, k)
		}
		if k.client != nil {
			t.checkTopics(ctx, k)
		}
		if t.found.Count(Problem) == 0 && !t.inexact {
			tables := "any table"
			if slices.ContainsFunc(t.found, func(f Finding) bool { return f.ID == "migration-removes-table" }) {
				tables = "any other table"
			}
			t.add("migration-passes", OK, "the migration does not stop the capture of %s; it was rolled back", tables)
		}
	}
	return t.found
}

// runnable returns the statements to run. What was not tried is a problem, because it may stop a capture.
func (t *trial) runnable(script string) (run []statement) {
	all := split(script)
	noteEnumValues(all)
	var skipped []string
	for _, s := range all {
		switch s.handling() {
		case executed:
			run = append(run, s)
		case untried:
			skipped = append(skipped, fmt.Sprintf("line %d: %.40s", s.line, s.verb))
		case harmless:
		}
	}
	switch {
	case len(skipped) > 0:
		t.add("migration-statements-untried", Problem,
			"the migration was not tried completely, because these statements are unknown or not safe in a "+
				"trial: %s", list(skipped)).Remedy = "correct them, or review them and leave them out for the check"
	case len(all) == 0:
		t.add("migration-empty", Problem, "the migration was not tried, because the file has no statement to apply")
	case len(run) == 0:
		t.add("migration-changes-no-schema", Warning,
			"no statement of the migration was run; none of them changes the schema")
	}
	return run
}

func (t *trial) run(ctx context.Context, m *Migration, statements []statement) (err error) {
	if t.conn, err = m.Connect(ctx); err != nil {
		return err
	}
	defer func() {
		_, _ = t.conn.Exec(ctx, "ROLLBACK") // closing rolls back too, but does not wait
		_ = t.conn.Close(ctx)
	}()
	if err := t.prepare(ctx); err != nil {
		return err
	}
	began := time.Now()
	before, err := t.readSchema(ctx)
	if err != nil {
		return err
	}
	t.before = before.relations
	inspection := max(minInspection, inspectionFactor*time.Since(began))
	left, err := t.migrate(ctx, m.Timeout, statements)
	if err != nil {
		return err
	}
	after, err := t.inspect(ctx, max(inspection, left))
	if err != nil {
		return fmt.Errorf("the statements of the migration passed and were rolled back, but the tables could not be "+
			"inspected: %w; try again, or check a copy of the database", err)
	}
	t.compare(before, after)
	t.compareFirstStarts(before.firstStart, after.firstStart)
	t.migrated = withOtherTopics(before.preview, after.preview)
	if t.forecast == nil || after.relations == nil {
		return nil
	}
	if err := t.checkNewOutboxes(ctx, before.preview, after.preview); err != nil {
		return err
	}
	limited, cancel := context.WithTimeout(ctx, left)
	defer cancel()
	t.forecast.inspected = true
	if t.forecast.diffs, err = t.compareRows(limited, m, before, after); err != nil {
		t.add("migration-values-not-compared", Warning, "cannot tell whether the migration changes values: %v", err)
	}
	return nil
}

// migrate begins the transaction and runs the statements. It returns what is left of the timeout.
func (t *trial) migrate(ctx context.Context, timeout time.Duration, statements []statement) (time.Duration, error) {
	if _, err := t.conn.Exec(ctx, "RESET ROLE; "+beginSQL); err != nil {
		return 0, t.explain(ctx, "begin", err)
	}
	deadline := time.Now().Add(timeout)
	limited, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	for _, s := range statements {
		if err := t.execWithEnumValues(limited, s); err != nil {
			return 0, t.explain(ctx, fmt.Sprintf("line %d", s.line), err)
		}
	}
	// The guard publishes a new outbox when the transaction commits.
	if _, err := t.conn.Exec(limited, "SET CONSTRAINTS ALL IMMEDIATE"); err != nil {
		return 0, t.explain(ctx, "deferred constraints", err)
	}
	return time.Until(deadline), nil
}

// inspect reads the schema inside the transaction.
func (t *trial) inspect(ctx context.Context, timeout time.Duration) (schema, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if err := t.limit(ctx); err != nil {
		return schema{}, err
	}
	s, err := t.readSchema(ctx)
	if err == nil && t.conn.PgConn().TxStatus() == 'I' {
		err = errEnded
	}
	return s, err
}

func (t *trial) prepare(ctx context.Context) error {
	db, err := replication.ReadDatabase(ctx, t.conn)
	if err != nil {
		return err
	}
	if source := t.facts.Database; db.InRecovery || db.Name != source.Name ||
		db.SystemID != "" && source.SystemID != "" && db.SystemID != source.SystemID {
		return fmt.Errorf("a migration must run in database %s on the primary; set --migration-dsn", source.Name)
	}
	t.facts.Database.InRecovery = false
	// This ends even a DO block that catches its timeout. Not every platform supports it.
	_, _ = t.conn.Exec(ctx, "SET client_connection_check_interval = '200ms'")
	role := t.facts.Database.Role.Name
	t.asConnector = "SET ROLE " + replication.SQLName(role)
	if _, err := t.conn.Exec(ctx, t.asConnector); err != nil {
		t.asConnector = "RESET ROLE"
		if t.marks {
			t.add("migration-marks-not-checked", Warning,
				"whether role %s may still mark or delete outbox rows is not checked: %v", role, err)
		}
	}
	_, err = t.conn.Exec(ctx, "SET lock_timeout = '5s'")
	return err
}

// limit makes the server enforce the deadline of ctx, even if this process freezes.
func (t *trial) limit(ctx context.Context) error {
	if t.conn.PgConn().TxStatus() != 'T' {
		return errEnded
	}
	deadline, _ := ctx.Deadline()
	left := max(time.Until(deadline).Milliseconds(), 1)
	_, err := t.conn.Exec(ctx, fmt.Sprintf(limitSQL, left, min(left, postgres.AbandonedAfter.Milliseconds())))
	return err
}

func (t *trial) exec(ctx context.Context, s statement) error {
	if err := t.limit(ctx); err != nil {
		return err
	}
	run := func() error {
		_, err := t.conn.PgConn().ExecParams(ctx, s.sql, nil, nil, nil, nil).Close()
		return err
	}
	if s.verb == "TRUNCATE" {
		return t.truncate(ctx, run)
	}
	return run()
}

// publicationNamedSQL reports whether the detail of an error describes a table's entry in a publication. The server
// writes that in the language of lc_messages, so it is asked for the words. They are compared without the table, which
// the migration may have renamed.
const publicationNamedSQL = `
SELECT EXISTS (SELECT FROM pg_catalog.pg_publication_rel r WHERE (
  SELECT bool_and(strpos($1, words) > 0) FROM unnest(string_to_array(
    pg_catalog.pg_describe_object(r.tableoid, r.oid, 0),
    pg_catalog.pg_describe_object('pg_catalog.pg_class'::regclass, r.prrelid, 0))) words))`

// blamesPublication reports whether a statement has failed because a row filter or column list uses a column. It ends
// the transaction.
func (t *trial) blamesPublication(ctx context.Context, e *pgconn.PgError) (blames bool, err error) {
	if e.Routine == "CheckCmdReplicaIdentity" {
		return true, nil
	}
	if _, err = t.conn.Exec(ctx, "ROLLBACK"); err == nil {
		err = t.conn.QueryRow(ctx, publicationNamedSQL, e.Detail).Scan(&blames)
	}
	return blames, err
}

func (t *trial) explain(ctx context.Context, where string, err error) error {
	next := "correct the statement, or leave it out for the check"
	pgErr, _ := errors.AsType[*pgconn.PgError](err)
	switch {
	case replication.HasCode(err, replication.CodeInsufficientPrivilege):
		next = "use --migration-dsn with the role that runs your migrations"
	case replication.HasCode(err, replication.CodeLockNotAvailable):
		next = "another session holds a lock; try again"
	case replication.HasCode(err, replication.CodeQueryCanceled), errors.Is(err, context.DeadlineExceeded):
		next = "check a copy of the database, or raise --migration-timeout if tables may be locked for longer"
	case replication.HasCode(err, codeUnsafeEnumValue):
		next = "if your migration commits the new value first, write COMMIT after its ALTER TYPE"
	case pgErr == nil:
	case guard.Rejected(pgErr):
		next = "the real migration fails too. " + pgErr.Hint
	case forbiddenRemedy(pgErr) != "":
		next = "the real migration fails too, because the table is published; " + forbiddenRemedy(pgErr)
	default:
		if blames, err := t.blamesPublication(ctx, pgErr); err != nil {
			next = fmt.Sprintf("whether a publication is the cause is not known (%v); try again", err)
		} else if blames {
			next = fmt.Sprintf("the real migration fails too (%s); first change the row filter or column list that "+
				"uses the column, or stop capturing the table", pgErr.Detail)
		}
	}
	return fmt.Errorf("the migration could not be tried, and was rolled back: %s: %w; %s", where, err, next)
}

func (t *trial) readSchema(ctx context.Context) (s schema, err error) {
	if _, err := t.conn.Exec(ctx, t.asConnector); err != nil {
		return s, err
	}
	defer postgres.ReadTogether(t.conn, nil).End() // the surveys share what they read
	s.area = areaMigration
	spared, err := outbox.FindSpared(ctx, t.conn)
	if err != nil {
		return s, err
	}
	p, err := t.o.Start.Tables(ctx, t.conn, t.facts)
	if replication.HasCode(err, replication.CodeQueryCanceled) {
		return s, err // the time limit says nothing about the tables
	}
	s.failed(err)
	s.addPreview(p)
	if t.conn.PgConn().TxStatus() == 'E' && ctx.Err() == nil {
		return s, nil // a statement of the connector has failed, and the findings explain why
	}
	s.preview = p
	affected := slices.DeleteFunc(slices.Clone(p.Tables), func(table replication.Table) bool {
		return t.o.isOutbox(table.String()) && spared.Has(table.OID) && t.before[table.OID] != nil
	})
	s.relations, err = t.describe(ctx, p.Tables, affected)
	if err == nil && t.forecast != nil {
		err = t.forecast.poll(ctx, t.conn, p, s.relations)
	}
	if err == nil && t.forecast != nil {
		err = t.pollColumns(ctx, p)
	}
	if err == nil && !t.o.Polling {
		err = s.checkKeySchemas(ctx, t.conn, t.o, t.facts.Database.Role, p)
	}
	if err == nil {
		err = t.checkSwaps(ctx, &s, affected)
	}
	if err == nil {
		s.firstStart, err = t.readFirstStart(ctx)
	}
	return s, errors.Join(ctx.Err(), err)
}

// describe reads the affected tables. The others are as they were before the migration.
func (t *trial) describe(
	ctx context.Context, tables, affected []replication.Table,
) (map[uint32]*replication.Relation, error) {
	relations := make(map[uint32]*replication.Relation, len(tables))
	for _, table := range tables {
		relations[table.OID] = t.before[table.OID]
	}
	described, err := replication.Describe(ctx, t.conn, replication.OIDs(affected))
	if err != nil {
		return nil, err
	}
	for _, table := range affected {
		relations[table.OID] = described[table.OID]
	}
	return relations, nil
}
