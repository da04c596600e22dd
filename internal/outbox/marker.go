package outbox

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/internal/base/testhook"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
)

// Marker marks or deletes rows on its own connection, so that neither the stream nor catalog queries wait for the
// application's locks. It runs one job at a time.
type Marker struct {
	connect replication.Connector
	log     zerolog.Logger
	conn    *pgx.Conn
	set     string // the SQL of the last job's settings
	jobs    chan *Job
	done    chan *Job
	ended   chan struct{}
	cancel  context.CancelFunc
}

// NewMarker starts a Marker, which connects on its first job. connect must lead to the primary. The caller must
// call Close.
func NewMarker(ctx context.Context, connect replication.Connector, log zerolog.Logger) *Marker {
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	m := &Marker{
		connect: connect, log: log,
		jobs: make(chan *Job, 1), done: make(chan *Job, 1), ended: make(chan struct{}), cancel: cancel,
	}
	go m.run(ctx)
	return m
}

// Do starts a job. The previous job must have been received from Done.
func (m *Marker) Do(j *Job) { m.jobs <- j }

// Done delivers each job when it has ended.
func (m *Marker) Done() <-chan *Job { return m.done }

// Close stops the Marker. The outcome of a running job is unknown.
func (m *Marker) Close() {
	m.cancel()
	<-m.ended
}

func (m *Marker) run(ctx context.Context) {
	defer close(m.ended)
	defer m.disconnect(ctx)
	for {
		j, ok := postgres.Idle(ctx, m.conn, m.disconnect, m.jobs)
		if !ok {
			return
		}
		m.work(ctx, j)
		m.done <- j
	}
}

// LockWait is how long a statement waits for an application's lock. It must be below the server's deadlock_timeout
// (1 s). In a deadlock our statement then fails first, and never the application's.
const LockWait = 500 * time.Millisecond

const (
	connectTimeout   = 15 * time.Second
	statementTimeout = 30 * time.Second
)

// configure overrides the role's defaults for a connection that changes rows:
//   - A stricter isolation level would fail on concurrently changed rows, and read-only mode on all rows.
//   - A row security policy must cause an error instead of hiding rows.
//   - A server crash could lose an asynchronous commit after a checkpoint has recorded the row as marked.
//   - The connection is idle for as long as nothing is delivered.
//   - A plan that needs a disabled kind of scan looks expensive enough to be compiled.
func configure(ctx context.Context, conn *pgx.Conn) error {
	var commit string
	if err := conn.QueryRow(ctx, "SHOW synchronous_commit").Scan(&commit); err != nil {
		return err
	}
	if commit == "off" {
		commit = "local"
	}
	return postgres.Set(ctx, conn, postgres.Settings{
		"lock_timeout": fmt.Sprint(LockWait.Milliseconds()), "statement_timeout": fmt.Sprint(statementTimeout.Milliseconds()),
		"default_transaction_isolation": "read committed", "default_transaction_read_only": "off",
		"row_security": "off", "synchronous_commit": commit, "idle_session_timeout": "0", "jit": "off",
	})
}

func (m *Marker) work(ctx context.Context, j *Job) {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout+2*statementTimeout)
	defer cancel()
	j.Err = nil
	used := m.conn != nil
	err := m.do(ctx, j)
	if err != nil && isConnectionError(err) && used && ctx.Err() == nil {
		// The connection may have been lost long ago, while idle. Repeating a job is harmless.
		m.disconnect(ctx)
		err = m.do(ctx, j)
	}
	if err != nil {
		j.fail(err)
		if isConnectionError(err) {
			m.disconnect(ctx)
		}
	}
}

func (m *Marker) do(ctx context.Context, j *Job) error {
	if m.conn == nil {
		conn, err := open(ctx, m.connect)
		if err != nil {
			return err
		}
		m.conn, m.set = conn, ""
	}
	set := fmt.Sprintf("SET lock_timeout = %d; %s", j.LockWait.Milliseconds(), j.Target.plannerSettings())
	if m.set != set {
		if _, err := m.conn.PgConn().Exec(ctx, set).ReadAll(); err != nil {
			return fmt.Errorf("set lock_timeout and the planner's options: %w", err)
		}
		m.set = set
	}
	var seen snapshot.MVCC
	if j.needsSnapshot() {
		var err error
		if seen, err = snapshot.Current(ctx, m.conn); err != nil {
			return err
		}
	}
	if !j.selectVisible(seen) {
		return nil
	}
	testhook.KillAt(testhook.Marking)
	// A single statement keeps the transaction short. Its snapshot is newer than the one checked above.
	foundNone, err := j.Target.run(ctx, m.conn, j.parameters())
	if err != nil {
		return fmt.Errorf("%s rows of %s: %w", j.Target.After, j.Target.String(), err)
	}
	j.foundNone = foundNone
	testhook.KillAt(testhook.Marked)
	return nil
}

// open opens a connection for changing rows.
func open(ctx context.Context, connect replication.Connector) (*pgx.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	conn, err := connect(ctx)
	if err != nil {
		return nil, err
	}
	if err := configure(ctx, conn); err != nil {
		_ = conn.Close(ctx) // the setup error is the one to report
		return nil, fmt.Errorf("set up the connection for outbox rows: %w", err)
	}
	return conn, nil
}

func (m *Marker) disconnect(ctx context.Context) {
	if m.conn == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancel()
	if err := m.conn.Close(ctx); err != nil {
		m.log.Debug().Err(err).Msg("connection for outbox rows closed")
	}
	m.conn = nil
}

// isConnectionError reports whether the connection failed, rather than the statement.
func isConnectionError(err error) bool {
	cause := replication.CauseOf(err)
	return cause == replication.CauseNone || cause == replication.CauseConnection
}

// isRowError reports whether a single row may have caused the error, through a lock, trigger or constraint.
// Timeouts count too, because fewer rows may succeed.
func isRowError(err error) bool {
	switch replication.CauseOf(err) {
	case replication.CauseConflict, replication.CauseData, replication.CauseInternal, replication.CauseDamage:
		return true
	}
	return false
}

// isTableError reports whether the error affects a whole table: privileges, names or a missing replica identity.
// The remaining errors, such as a full disk or a standby, affect all tables.
func isTableError(err error) bool {
	switch replication.CauseOf(err) {
	case replication.CausePrivilege, replication.CauseStatement:
		return true
	}
	return replication.HasCode(err, replication.CodeObjectNotReady) // no replica identity
}

// isRedefined reports whether the table's definition no longer matches the statement.
func isRedefined(err error) bool {
	return replication.HasCode(err, replication.CodeUndefinedTable, replication.CodeUndefinedColumn,
		replication.CodeUndefinedFunction, replication.CodeDatatypeMismatch, replication.CodeInvalidSchemaName)
}

// isLocked reports whether another session's lock made the statement fail.
func isLocked(err error) bool {
	return replication.HasCode(err, replication.CodeLockNotAvailable, replication.CodeDeadlockDetected)
}

// isTimeout reports whether the statement exceeded statement_timeout.
func isTimeout(err error) bool { return replication.HasCode(err, replication.CodeQueryCanceled) }
