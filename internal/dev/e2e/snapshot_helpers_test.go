package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/internal/dev/cdctest"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

// snapshotTimeout bounds waits for snapshots of many rows on a busy machine.
const snapshotTimeout = 3 * time.Minute

// snapshotFixture is a fixture with an initial snapshot. It connects to PostgreSQL through a pgGate.
type snapshotFixture struct {
	*fixture
	gate *pgGate
}

// newSnapshotFixture creates a fixture on a fresh database in which sql has run.
func newSnapshotFixture(t *testing.T, sql string, options ...harness.PGOption) *snapshotFixture {
	t.Helper()
	return newSnapshotFixtureOn(t, harness.Postgres(t, options...), harness.Kafka(t), sql)
}

func newSnapshotFixtureOn(t *testing.T, pg *harness.PG, k *harness.Cluster, sql string) *snapshotFixture {
	t.Helper()
	pg.Exec(sql)
	b := &snapshotFixture{fixture: newFixtureOn(t, pg, k), gate: newPGGate(t, pg.Server.Addr())}
	b.set("source.dsn", pg.ProxyDSN(b.gate.addr()))
	b.set("snapshot.mode", "initial")
	return b
}

// untilCaughtUp runs the connector with --until-caught-up and returns the exited process.
func (b *snapshotFixture) untilCaughtUp() *harness.Proc {
	b.t.Helper()
	p := b.start("--until-caught-up")
	if code := p.Wait(snapshotTimeout); code != 0 {
		b.t.Fatalf("exit code %d, want 0", code)
	}
	return p
}

// restartWithoutSnapshots disables automatic re-reads, so that verify can find the changes that a test loses on
// purpose.
func (b *snapshotFixture) restartWithoutSnapshots(p *harness.Proc) *harness.Proc {
	b.t.Helper()
	b.waitCaughtUp(p)
	b.stop(p)
	b.set("snapshot.mode", "never")
	return b.stream()
}

// snapStatus is the snapshot's part of /status.
type snapStatus struct {
	Snapshot struct {
		Tables map[string]struct {
			State    string
			Rows     int64
			Estimate int64
		}
		Rows, Done, Total int64
	}
	SetAside []struct{ Table string } `json:"set_aside"`
}

// isSetAside reports whether a table is set aside.
func (s snapStatus) isSetAside(table string) bool {
	return slices.ContainsFunc(s.SetAside, func(a struct{ Table string }) bool { return a.Table == table })
}

func (b *snapshotFixture) status(p *harness.Proc) (s snapStatus) {
	b.t.Helper()
	_, body := p.Admin().Get("/status")
	if err := json.Unmarshal([]byte(body), &s); err != nil {
		b.t.Fatalf("status %s: %v", body, err)
	}
	return s
}

// waitTable waits until a table's snapshot is done or has reached the given number of rows.
func (b *snapshotFixture) waitTable(p *harness.Proc, table string, rows int64) {
	b.t.Helper()
	what := fmt.Sprintf("%d rows of %s", rows, table)
	if rows == allRows {
		what = "the snapshot of " + table + " to be done"
	}
	harness.WaitFor(b.t, what, snapshotTimeout, func() (bool, error) {
		if !p.Running() {
			return false, fmt.Errorf("the connector ended")
		}
		s := b.status(p).Snapshot.Tables[table]
		return s.State == "done" || rows != allRows && s.Rows >= rows, nil
	})
}

const allRows = -1

// log reads what the connector has delivered, its events too.
func (b *snapshotFixture) log() *cdctest.Log {
	b.t.Helper()
	ctx, cancel := context.WithTimeout(b.t.Context(), snapshotTimeout)
	defer cancel()
	log, err := cdctest.ReadSettled(ctx, regexp.QuoteMeta(b.name)+`\..*`, kgo.SeedBrokers(b.kafka.Brokers()...))
	if err != nil {
		b.t.Fatalf("read the log: %v", err)
	}
	return log
}

// deliveredLog waits until everything committed so far is delivered, and reads it.
func (b *snapshotFixture) deliveredLog(p *harness.Proc) *cdctest.Log {
	b.t.Helper()
	b.waitCaughtUp(p)
	return b.log()
}

// waitCaughtUp waits until what is committed so far is confirmed.
func (b *snapshotFixture) waitCaughtUp(*harness.Proc) {
	b.t.Helper()
	// Wait past the message. Without writes, the slot may already be at the end of the WAL while snapshot rows are
	// still in flight.
	end := b.lsn("SELECT pg_logical_emit_message(true, 'caught-up', '')")
	harness.WaitFor(b.t, fmt.Sprintf("the slot to be confirmed up to %s", end), snapshotTimeout, func() (bool, error) {
		return b.confirmed() >= end, nil
	})
}

// snapRecord has the fields of a table's record that the tests use.
type snapRecord struct {
	cdctest.Record
	Op     string
	After  map[string]any
	Before map[string]any
	Source struct {
		TxID     *uint64 `json:"tx_id"`
		Snapshot bool
	}
}

// records returns the records of a table's topic by partition and offset, tombstones left
// out.
func (b *snapshotFixture) records(log *cdctest.Log, table string) []snapRecord {
	b.t.Helper()
	return b.topicRecords(log, b.topic(table))
}

func (b *snapshotFixture) topicRecords(log *cdctest.Log, topic string) (out []snapRecord) {
	b.t.Helper()
	for _, r := range log.Records {
		if r.Topic != topic || r.Value == nil {
			continue
		}
		rec := snapRecord{Record: r}
		if err := json.Unmarshal(r.Value, &rec); err != nil {
			b.t.Fatalf("%s: %s: %v", r.Where(), r.Value, err)
		}
		out = append(out, rec)
	}
	slices.SortStableFunc(out, func(a, b snapRecord) int {
		if a.Partition != b.Partition {
			return int(a.Partition - b.Partition)
		}
		return int(a.Offset - b.Offset)
	})
	return out
}

// ops returns, by id, the letters of a row's records in order.
func (b *snapshotFixture) ops(log *cdctest.Log, table string) map[int]string {
	b.t.Helper()
	ops := map[int]string{}
	for _, r := range b.records(log, table) {
		row := r.After
		if row == nil {
			row = r.Before
		}
		if id, ok := row["id"].(float64); ok {
			ops[int(id)] += r.Op
		}
	}
	return ops
}

// wantOps checks that the ids from first to last have exactly these records each.
func (b *snapshotFixture) wantOps(log *cdctest.Log, table string, first, last int, want string) {
	b.t.Helper()
	ops := b.ops(log, table)
	wrong := 0
	for id := first; id <= last; id++ {
		if ops[id] != want {
			if wrong++; wrong <= 5 {
				b.t.Errorf("%s, id %d: records %q, want %q", table, id, ops[id], want)
			}
		}
	}
	if wrong > 5 {
		b.t.Errorf("%s: %d ids are wrong", table, wrong)
	}
}

// reads counts the rows that were read.
func (b *snapshotFixture) reads(log *cdctest.Log, table string) (n int) {
	b.t.Helper()
	topic := b.topic(table)
	for _, r := range log.Records {
		if r.Topic != topic || r.Value == nil {
			continue
		}
		var value struct{ Op string } // decode only this field, for speed
		if err := json.Unmarshal(r.Value, &value); err != nil {
			b.t.Fatalf("%s: %s: %v", r.Where(), r.Value, err)
		}
		if value.Op == "r" {
			n++
		}
	}
	return n
}

// snapTable describes a table in schema public: "name:type[:key|:big] ...".
func snapTable(name, columns string) *cdctest.Table {
	t := &cdctest.Table{Schema: "public", Name: name}
	for field := range strings.FieldsSeq(columns) {
		p := append(strings.Split(field, ":"), "")
		t.Columns = append(t.Columns, cdctest.Column{Name: p[0], Type: p[1], Key: p[2] == "key", Big: p[2] == "big"})
	}
	return t
}

// expectTopicMatches checks that applying the topic's records yields the current table, that they are in order, and
// that no key returns to an older value. version names an increasing column, or is empty.
func (b *snapshotFixture) expectTopicMatches(log *cdctest.Log, version string, table *cdctest.Table) {
	b.t.Helper()
	var columns []string
	for _, c := range table.Columns {
		columns = append(columns, `"`+c.Name+`"::text`)
	}
	truth := &cdctest.Truth{Tables: []*cdctest.Table{table}, Final: map[string][]cdctest.Row{}}
	for _, cells := range b.pg.Query("SELECT " + strings.Join(columns, ", ") + " FROM " + table.ID()) {
		row := make(cdctest.Row, len(cells))
		for i := range cells {
			if cells[i] != harness.Null {
				row[i] = &cells[i]
			}
		}
		truth.Final[table.ID()] = append(truth.Final[table.ID()], row)
	}
	layout := cdctest.Layout{Prefix: b.name, Partitions: 6}
	b.check(cdctest.Fold(log, truth, layout))
	b.check(cdctest.Order(log, layout))
	b.check(cdctest.NoDuplicate(log))
	b.check(cdctest.Partition(log))
	if !table.Keyless() {
		b.check(cdctest.NeverBack(log, b.topic(table.Name), version))
	}
}

func (b *snapshotFixture) check(violations []cdctest.Violation) {
	b.t.Helper()
	if len(violations) > 0 {
		b.t.Errorf("%d violations:\n%s", len(violations), cdctest.Report(violations, 10))
	}
}

// lockOf matches the statement with which a reader opens its transaction on a table in
// schema public: it locks the table and then takes its MVCC snapshot.
func lockOf(table string) func(string) bool {
	return func(sql string) bool {
		return strings.Contains(sql, "LOCK TABLE") && strings.Contains(sql, `"`+table+`"`)
	}
}

// rowsOf matches the statement that reads rows of a table under that snapshot. It ends
// the transaction, unless it reads the table whole.
func rowsOf(table string) func(string) bool {
	return func(sql string) bool {
		readsRows := strings.HasSuffix(sql, "COMMIT") || strings.HasSuffix(sql, "/* fetched in pieces */")
		return strings.HasPrefix(sql, "SELECT") && readsRows && strings.Contains(sql, `"`+table+`"`)
	}
}

// waitChunkRead waits until a reader has read rows of the table into memory and released its lock.
func (b *snapshotFixture) waitChunkRead(table string) {
	b.t.Helper()
	harness.WaitFor(b.t, "rows of "+table+" to be read", harness.DefaultTimeout, func() (bool, error) { return len(b.gate.seen(rowsOf(table))) > 0, nil })
	b.pg.WaitValue("0", `SELECT count(*) FROM pg_locks l JOIN pg_stat_activity a USING (pid)
		WHERE l.relation = $1::regclass AND a.application_name LIKE 'walrelay%'`, table)
}

// holdChunk starts the connector and keeps a chunk of the table in memory. The chunk cannot be merged, because the
// stream is held before the LSN at which it was read.
func (b *snapshotFixture) holdChunk(table string) *harness.Proc {
	b.t.Helper()
	b.gate.on(gateOnce(gateHold, rowsOf(table)))
	p := b.start()
	b.gate.waitHeld(b.t)
	b.holdRead(table)
	return p
}

// holdRead holds the stream and releases the held chunk query.
func (b *snapshotFixture) holdRead(table string) {
	b.t.Helper()
	b.gate.holdStream()
	b.pg.Exec("SELECT pg_logical_emit_message(true, 'beyond the stream', '')")
	b.gate.release()
	b.waitChunkRead(table)
}

// requestSnapshot runs "walrelay snapshot" and returns its exit code and output.
func (b *snapshotFixture) requestSnapshot(p *harness.Proc, args ...string) (int, string) {
	b.t.Helper()
	ctx, cancel := context.WithTimeout(b.t.Context(), longTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, harness.Binary(b.t), append([]string{"snapshot", "-c", p.ConfigFile}, args...)...)
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState == nil {
		b.t.Fatalf("run walrelay snapshot: %v", err)
	}
	return cmd.ProcessState.ExitCode(), string(out)
}

func (b *snapshotFixture) mustRequestSnapshot(p *harness.Proc, args ...string) {
	b.t.Helper()
	if code, said := b.requestSnapshot(p, args...); code != 0 {
		b.t.Fatalf("walrelay snapshot %s: exit code %d: %s", strings.Join(args, " "), code, said)
	}
}

// snapWriters are sessions that write until they are ended.
type snapWriters struct {
	t     *testing.T
	stop  context.CancelFunc
	wg    sync.WaitGroup
	mu    sync.Mutex
	n     int
	steps []int // by session
	err   error
}

// write starts sessions that call step repeatedly; i counts the calls of a session.
func (b *snapshotFixture) write(sessions int, pause time.Duration, step func(ctx context.Context, conn *pgx.Conn, session, i int) error) *snapWriters {
	b.t.Helper()
	ctx, stop := context.WithCancel(b.t.Context())
	w := &snapWriters{t: b.t, stop: stop, steps: make([]int, sessions)}
	for session := range sessions {
		conn := b.session()
		w.wg.Go(func() {
			pace := newWriterPace(pause)
			defer pace.tick.Stop()
			for i := 0; ; i++ {
				select {
				case <-ctx.Done():
					return
				case <-pace.tick.C:
				}
				err := step(context.WithoutCancel(ctx), conn, session, i)
				if err == nil {
					err = pace.adapt(context.WithoutCancel(ctx), conn, i)
				}
				w.mu.Lock()
				w.n++
				w.steps[session]++
				if err != nil {
					w.err = err
				}
				w.mu.Unlock()
				if err != nil {
					return
				}
			}
		})
	}
	b.t.Cleanup(func() { w.stop(); w.wg.Wait() })
	return w
}

// waitSteps waits until every session has completed n steps.
func (w *snapWriters) waitSteps(n int) {
	w.t.Helper()
	harness.WaitFor(w.t, fmt.Sprintf("%d steps of each writer", n), harness.DefaultTimeout, func() (bool, error) {
		w.mu.Lock()
		defer w.mu.Unlock()
		return slices.Min(w.steps) >= n, w.err
	})
}

// end stops the writers, and returns the number of transactions.
func (w *snapWriters) end() int {
	w.t.Helper()
	w.stop()
	w.wg.Wait()
	if w.err != nil {
		w.t.Fatal(w.err)
	}
	return w.n
}
