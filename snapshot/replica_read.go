package snapshot

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/connect"
	"github.com/walrelay/walrelay/replication"
)

const (
	// replayedSQL is the end of the last record that is replayed. The next one may have taken effect already. It is
	// 0/0 on a server that is no replica.
	replayedSQL = "coalesce(CASE WHEN pg_catalog.pg_is_in_recovery() THEN pg_catalog.pg_last_wal_replay_lsn() END, '0/0')"
	// settingsSQL has the settings that shape a value's text and are not the same in every session: lc_monetary, and
	// search_path with "$user" resolved, because the replica may be read by another role.
	settingsSQL = "pg_catalog.current_setting('lc_monetary'), pg_catalog.array_to_string(ARRAY(" +
		"SELECT pg_catalog.quote_ident(pg_catalog.unnest(pg_catalog.current_schemas(false)))), ',')"
	// maxPageHeader is the most that can lie between the end of a WAL record and the start of the next.
	maxPageHeader = 40
	// replayPatience is how long a read waits for the replica before it reports that.
	replayPatience = 5 * time.Second
	// walsenderAttempts limits the connections that a load balancer may lead to other replicas.
	walsenderAttempts = 16
)

// replicaState is a reason why a reachable server cannot be read.
type replicaState string

func (s replicaState) Error() string { return "the server of snapshot.dsn " + string(s) }

const (
	errBehind replicaState = "has not replayed the WAL that the read needs; " +
		"check its replication, and pg_is_wal_replay_paused()"
	errPromoted replicaState = "is not a replica, or was promoted; set snapshot.dsn to a replica or remove it, " +
		"and restart"
	errDiverged replicaState = "is not on the primary's timeline; make it follow the primary, or set snapshot.dsn to " +
		"a replica that does, and restart"
	errScattered replicaState = "is another one for each connection; set snapshot.dsn to one replica, and restart"
)

// isUnfitServer reports whether snapshot.dsn has led to a server that cannot be read at present.
func isUnfitServer(err error) bool {
	if _, fatal := errors.AsType[*fatalError](err); fatal {
		return false
	}
	return errors.As(err, new(replicaState)) || errors.As(err, new(*checkpoint.Refusal))
}

// VerifyReplica returns an error unless tables can be read on o.Replica once it has caught up. That is a
// *checkpoint.Refusal if it has another cluster or database than o.Source.
func VerifyReplica(ctx context.Context, o ReaderOptions) error {
	w := &reader{r: &Readers{o: o}, ctx: ctx}
	defer w.disconnect()
	if err := w.connect(); err != nil {
		return err
	}
	_, err := w.positions()
	return err
}

func (w *reader) onReplica() bool { return w.r.o.Replica != nil }

// connectWalsender opens a replication connection to the server of w.conn, because no other can tell the timeline being
// replayed. It must not read tables: see DESIGN.md.
func (w *reader) connectWalsender() error {
	const serverSQL = "SELECT pg_catalog.pg_postmaster_start_time()"
	want, err := w.row(w.conn, serverSQL)
	if err != nil {
		return err
	}
	for range walsenderAttempts {
		w.walsender, err = w.r.o.Replica(w.ctx, nameReader,
			func(c *pgconn.Config) { c.RuntimeParams["replication"] = "database" })
		if err != nil {
			return err
		}
		if got, err := w.row(w.walsender, serverSQL); err != nil || bytes.Equal(got[0], want[0]) {
			return err
		}
		w.close(w.walsender)
	}
	return errScattered
}

// walPositions are three places in one history of the WAL.
type walPositions struct {
	replayed     checkpoint.LSN // by the replica
	flushed, end checkpoint.LSN // on the primary, afterwards
}

// positions proves that all the replica has replayed so far is the primary's WAL, so that their LSNs can be compared.
// It also makes the replica print money and names as the primary does.
func (w *reader) positions() (p walPositions, err error) {
	replica, err := w.row(w.conn, "SELECT pg_catalog.pg_is_in_recovery(), "+replayedSQL+", "+settingsSQL)
	if err != nil {
		return p, fmt.Errorf("read the replay position at snapshot.dsn: %w", err)
	}
	system, err := w.row(w.walsender, "IDENTIFY_SYSTEM")
	if err != nil {
		return p, fmt.Errorf("identify the server of snapshot.dsn: %w", err)
	}
	if source := w.r.o.Source; string(system[0]) != source.SystemID || string(system[3]) != source.Name {
		return p, &checkpoint.Refusal{
			What: fmt.Sprintf("snapshot.dsn leads to database %q of cluster %s, but source.dsn to database %q of "+
				"cluster %s", system[3], system[0], source.Name, source.SystemID),
			Risk:   "the topics would get the rows of another database",
			Remedy: "set snapshot.dsn to the same database on a physical replica, or remove it",
		}
	}
	if string(replica[0]) != "t" {
		return p, errPromoted
	}
	if err := w.connectPrimary(); err != nil {
		return p, err
	}
	primary, err := w.row(w.primary, "SELECT "+nowSQL(false)+", pg_catalog.pg_current_wal_flush_lsn(), "+settingsSQL)
	if err != nil {
		return p, fmt.Errorf("read the WAL position of the primary: %w", err)
	}
	now, err1 := parseNow(primary)
	flushed, err2 := checkpoint.ParseLSN(string(primary[5]))
	replayed, err3 := checkpoint.ParseLSN(string(replica[1]))
	if err := errors.Join(err1, err2, err3); err != nil {
		return p, fmt.Errorf("read WAL positions: %w", err)
	}
	if string(system[1]) != w.primaryTimeline || replayed > flushed { // the latter after a restore of the primary
		return p, errDiverged
	}
	if locale, path := string(primary[6]), string(primary[7]); locale != string(replica[2]) || path != string(replica[3]) {
		if _, err := w.simple("SET lc_monetary = " + Literal(locale) +
			"; SELECT pg_catalog.set_config('search_path', " + Literal(path) + ", false)"); err != nil {
			return p, fmt.Errorf("the server of snapshot.dsn needs the locale of the primary's lc_monetary, %q; "+
				"install it there: %w", locale, err)
		}
	}
	return walPositions{replayed: replayed, flushed: flushed, end: now.lsn}, nil
}

// connectPrimary opens w.primary, unless it is open, and reads its timeline. That of a primary cannot change during a
// connection.
func (w *reader) connectPrimary() (err error) {
	if w.primary == nil {
		w.primaryTimeline = ""
		if w.primary, err = w.r.o.Connect(w.ctx, nameReader); err != nil {
			return err
		}
	}
	if w.primaryTimeline != "" {
		return nil
	}
	cfg := w.primary.Config().Config
	cfg.RuntimeParams["replication"] = "database"
	db, err := replication.ReadSource(w.ctx, w.primary, &cfg)
	if err != nil {
		return fmt.Errorf("read the timeline of the primary: %w", err)
	}
	if !db.InRecovery {
		w.primaryTimeline = fmt.Sprint(db.Timeline)
	}
	return nil
}

// row runs a statement that returns one row.
func (w *reader) row(conn *pgx.Conn, sql string) ([][]byte, error) {
	results, err := conn.PgConn().Exec(w.ctx, sql).ReadAll()
	if err != nil {
		return nil, err
	}
	return results[0].Rows[0], nil
}

// awaitReplay waits until a replica is no older than the order's floor. It may have restarted since the last order, or
// be another one at the same address.
func (w *reader) awaitReplay(o *Order) error {
	if !w.onReplica() {
		return nil
	}
	backoff := connect.Backoff{Initial: time.Millisecond, Max: retryInitial}
	for began := time.Now(); !o.Cancelled(); {
		switch p, err := w.positions(); {
		case err != nil || p.replayed >= o.replayTo(p.end):
			return err
		case time.Since(began) > replayPatience:
			return errBehind
		}
		if err := backoff.Wait(w.ctx); err != nil {
			return err
		}
	}
	return errStop
}

// beforeSQL precedes the statements that take a snapshot, in the same round trip: that leaves few commits in doubt.
func (w *reader) beforeSQL() string {
	if !w.onReplica() {
		return ""
	}
	return "BEGIN; SELECT " + replayedSQL + "; COMMIT; "
}

// bracket sets the two LSNs of a replica's snapshot. results begin with those of beforeSQL, and d.lsn is what was
// replayed after the snapshot. The record that follows it may be a visible commit, if the primary has flushed one.
func (w *reader) bracket(d *description, results []*pgconn.Result) error {
	if !w.onReplica() {
		return nil
	}
	p, err := w.positions()
	if err != nil {
		return err
	}
	d.lsn = min(d.lsn+maxPageHeader+1, p.flushed)
	d.replayed, err = checkpoint.ParseLSN(string(results[1].Rows[0][0]))
	return err
}

// awaitDDL waits until the primary shows all DDL of a table that the replica has shown. Hidden columns are identified
// in the primary's catalog, where a commit stays invisible, and keeps its locks, while it waits for a synchronous
// standby. pg_relation_size takes the table's lock by its OID, and reads no page.
func (w *reader) awaitDDL(oid uint32) error {
	if !w.onReplica() {
		return nil
	}
	_, err := w.row(w.primary, fmt.Sprintf("SELECT pg_catalog.set_config('lock_timeout', '%s', true), "+
		"pg_catalog.pg_relation_size(%d::pg_catalog.oid)", lockTimeout, oid))
	return err
}
