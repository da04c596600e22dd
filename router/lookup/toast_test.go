package lookup

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/replication"
)

// toastBed looks up every value that a real stream lacks. Its tables t0, t1, … have the columns id, n and doc. A doc
// repeats a word, at first the row's id.
type toastBed struct {
	*ToastReader
	t       *testing.T
	pg      *harness.PG
	stream  *replication.Stream
	maxHeld int
}

func newToastBed(t *testing.T, tables, rows int, more string, options ...harness.PGOption) *toastBed {
	b := &toastBed{t: t, pg: harness.Postgres(t, append(options, harness.Setting("autovacuum", "off"))...)}
	b.pg.Exec(`CREATE FUNCTION big(text) RETURNS text RETURN rpad('', 2500, $1 || ' ')`)
	for i := range tables {
		b.pg.Exec(fmt.Sprintf(`CREATE TABLE t%d (id int PRIMARY KEY, n int, doc text);
			ALTER TABLE t%[1]d ALTER doc SET STORAGE EXTERNAL;
			INSERT INTO t%[1]d SELECT i, 0, big(i::text) FROM generate_series(1, %d) i`, i, rows))
	}
	b.pg.Exec("CREATE PUBLICATION p FOR ALL TABLES;" + more)
	b.pg.Exec("SELECT pg_create_logical_replication_slot($1, 'pgoutput')", b.pg.Name)
	cfg, err := replication.WalsenderConfig(b.pg.DSN(), "test")
	b.must(err)
	b.stream, err = replication.Open(t.Context(), cfg)
	b.must(err)
	t.Cleanup(b.stream.Abort)
	conn, o := b.connect(), replication.StreamOptions{Slot: b.pg.Name, Publications: []string{"p"}}
	b.must(conn.QueryRow(t.Context(), "SELECT txid_current()").Scan(&o.Near))
	b.must(b.stream.Start(t.Context(), o))
	b.ToastReader = NewToastReader(New(t.Context(), conn), b.stream, zerolog.Nop())
	b.wait, b.window.stream = harness.DefaultTimeout, flushing{b.stream.Previewer(), b.pg}
	b.batchTime = time.Hour
	return b
}

func (b *toastBed) must(err error) {
	b.t.Helper()
	if err != nil {
		b.t.Fatal(err)
	}
}

func (b *toastBed) connect() *replication.Conn {
	conn, err := replication.Connect(b.t.Context(), b.pg.DSN(), "test")
	b.must(err)
	b.t.Cleanup(func() { b.must(conn.Close(context.Background())) })
	return conn
}

// flushing commits whenever a lookup waits for the stream, as a busy application does.
type flushing struct {
	previewer
	pg *harness.PG
}

func (f flushing) Await(deadline time.Time) bool {
	f.pg.Exec("SET synchronous_commit = on; SELECT pg_logical_emit_message(true, 'flush', '')")
	return f.previewer.Await(deadline)
}

// blind previews nothing, like a stream that is far behind.
type blind struct{ previewer }

func (blind) Preview(func(*replication.Change, int64) bool, func(uint32)) checkpoint.LSN { return 0 }
func (blind) Await(time.Time) bool                                                       { return false }

const endMessage = "SET synchronous_commit = on; SELECT pg_logical_emit_message(true, 'end', '')"

// next returns the next change of a row, or nil at endMessage.
func (b *toastBed) next() *replication.Change {
	ctx, cancel := context.WithTimeout(b.t.Context(), harness.DefaultTimeout)
	defer cancel()
	for {
		ev, err := b.stream.Next(ctx)
		b.must(err)
		switch c := ev.Change; {
		case c == nil:
		case c.Relation != nil:
			return c
		case c.Message.Prefix == "end":
			return nil
		}
	}
}

func firstWord(row replication.Tuple) string {
	word, _, _ := strings.Cut(string(row[2].Text), " ")
	return word
}

func (b *toastBed) lookUp(c *replication.Change) string {
	row, err := b.Read(c, []int{0, 1, 2}, len(c.Old) > 0)
	b.must(err)
	b.maxHeld = max(b.maxHeld, b.window.bytes)
	switch {
	case row == nil:
		return "unknown"
	case len(row) == 0:
		return "superseded"
	}
	return firstWord(row)
}

// run commits transactions, waits until the stream has received them, and returns the results of their lookups.
func (b *toastBed) run(transactions ...string) (results []string) {
	for _, sql := range transactions {
		b.pg.Exec(sql)
	}
	end, err := checkpoint.ParseLSN(b.pg.Value("SELECT pg_current_wal_insert_lsn()::text"))
	b.must(err)
	b.pg.Exec(endMessage)
	c, preview := b.next(), b.stream.Previewer()
	preview.Restart()
	harness.WaitFor(b.t, "the transactions", harness.DefaultTimeout, func() (bool, error) {
		return preview.Preview(func(*replication.Change, int64) bool { return true }, nil) >= end, nil
	})
	for ; c != nil; c = b.next() {
		if slices.ContainsFunc(c.New, isUnchanged) {
			results = append(results, b.lookUp(c))
		}
	}
	return results
}

func (b *toastBed) want(want string, transactions ...string) {
	b.t.Helper()
	if got := strings.Join(b.run(transactions...), " "); got != want {
		b.t.Errorf("%q: got %q, want %q", transactions, got, want)
	}
}

// executed returns the server's count of batches and of row queries.
func (b *toastBed) executed() (batches, rows int) {
	b.must(b.conn.QueryRow(b.t.Context(), `SELECT (sum(n) FILTER (WHERE statement = $1) / 2)::int,
		(sum(n) FILTER (WHERE name LIKE 'toast%'))::int
		FROM pg_prepared_statements, LATERAL (SELECT generic_plans + custom_plans AS n) n`, stateSQL).Scan(&batches, &rows))
	return batches, rows
}

func inSavepoint(sql string) string { return "BEGIN; SAVEPOINT s; " + sql + "; RELEASE s; COMMIT" }

func touch(table, id int) string {
	return fmt.Sprintf("UPDATE t%d SET n = n + 1 WHERE id = %d", table, id)
}

func TestTheStreamProvesTheVersionOfASavepoint(t *testing.T) {
	b := newToastBed(t, 1, 9, "")
	b.want("1", inSavepoint(touch(0, 1)))
	b.want("2", "DO $$ BEGIN "+touch(0, 2)+"; EXCEPTION WHEN others THEN RAISE; END $$")
	b.want("1 3", touch(0, 1)+"; UPDATE t0 SET id = 30 WHERE id = 3")
	b.want("superseded", inSavepoint(touch(0, 4)), "UPDATE t0 SET doc = big('later') WHERE id = 4")
	b.want("superseded", touch(0, 5)+"; UPDATE t0 SET doc = big('later') WHERE id = 5")
	b.want("superseded", inSavepoint(touch(0, 6)), "DELETE FROM t0 WHERE id = 6; INSERT INTO t0 VALUES (6, 1, big('new'))")
	b.want("7 7", touch(0, 7)+"; UPDATE t0 SET n = n WHERE id = 7")
	b.want("unknown", inSavepoint(touch(0, 8)), "ALTER TABLE t0 ADD x int; UPDATE t0 SET doc = big('later') WHERE id = 8")
	b.want("unknown", inSavepoint(touch(0, 9)), "ALTER TABLE t0 ALTER doc TYPE text USING big('rewritten')")
}

func TestASavepointIsProvedBeyondTheUsualLengthOfTheQueue(t *testing.T) {
	b := newToastBed(t, 1, 2, "CREATE TABLE filler (text text)")
	fill := func(bytes int) string {
		return fmt.Sprintf("INSERT INTO filler SELECT repeat('x', 1 << 16) FROM generate_series(1, %d)", bytes>>16)
	}
	for id, c := range []struct {
		backlog int
		want    string
	}{{3 * replication.DefaultBuffer, "1"}, {2 * proofBuffer, "unknown"}} {
		b.pg.Exec(inSavepoint(touch(0, id+1)))
		b.pg.Exec(fill(c.backlog))
		b.pg.Exec(endMessage)
		if got := b.lookUp(b.next()); got != c.want {
			t.Errorf("%d bytes behind: got %q, want %q", c.backlog, got, c.want)
		}
		if held := b.stream.Buffered(); held > replication.DefaultBuffer+proofBuffer {
			t.Errorf("the queue has %d bytes", held)
		}
		for rest := b.next(); rest != nil; {
			rest = b.next()
		}
	}
}

// advancing is a stream that brings one more commit with each wait.
type advancing struct {
	previewer
	reached   checkpoint.LSN
	deadlines []time.Time
}

func (s *advancing) Preview(func(*replication.Change, int64) bool, func(uint32)) checkpoint.LSN {
	return s.reached
}
func (s *advancing) ReadAhead(int64) {}
func (s *advancing) Await(deadline time.Time) bool {
	s.reached, s.deadlines = s.reached+1, append(s.deadlines, deadline)
	return true
}

func TestAProofWaitsLongerWhileTheStreamAdvancesButNotWithoutEnd(t *testing.T) {
	for _, age := range []time.Duration{briefWait, time.Minute} {
		stream, read := &advancing{}, time.Now().Add(-age)
		r := &ToastReader{window: newWindow(stream), wait: briefWait}
		r.awaitStream(&question{shape: &shape{rel: &replication.Relation{}}, offset: 1, answer: &answer{at: read, walEnd: 2}})
		first, second := stream.deadlines[0].Sub(read), stream.deadlines[1].Sub(read)
		if first != briefWait || second < min(age+backlogPause, backlogWait) || second > backlogWait {
			t.Errorf("a read from %s ago waits until %s after it, and then until %s", age, first, second)
		}
	}
}

func TestFarBehindARowIsReadTwiceAndASavepointIsNotProved(t *testing.T) {
	b := newToastBed(t, 1, 2, "")
	b.window.stream = blind{b.window.stream}
	b.want(strings.Repeat("superseded ", 19)+"1", slices.Repeat([]string{touch(0, 1)}, 20)...)
	if _, rows := b.executed(); rows != 2 {
		t.Errorf("%d row queries, want 2", rows)
	}
	b.want("1", touch(0, 1))
	b.want("unknown", inSavepoint(touch(0, 2)), "UPDATE t0 SET doc = big('later') WHERE id = 2")
	b.walEnd += 2 * maxProofDistance
	b.want("1", touch(0, 1))
}

func TestOneBatchSpansTransactionsAndTables(t *testing.T) {
	const tables, rows = 5, 100
	b := newToastBed(t, tables, rows, "")
	var backlog, want []string
	for i := range tables * rows {
		backlog, want = append(backlog, touch(i%tables, 1+i/tables)), append(want, fmt.Sprint(1+i/tables))
	}
	b.run(backlog[:tables]...)
	got := b.run(slices.Repeat(backlog, 2)...)
	if !slices.Equal(got, append(slices.Repeat([]string{"superseded"}, len(want)), want...)) {
		t.Errorf("got %v", got)
	}
	if batches, queries := b.executed(); batches != tables+1 || queries != tables+len(want) {
		t.Errorf("%d batches with %d row queries", batches, queries)
	}
}

func TestABatchOfUnexpectedlyLargeRowsStaysBounded(t *testing.T) {
	b := newToastBed(t, 1, 120, `UPDATE t0 SET doc = repeat(doc, CASE id WHEN 3 THEN 200 ELSE 40 END) WHERE id > 2`)
	b.want("1", touch(0, 1))
	got := b.run(touch(0, 2), "UPDATE t0 SET n = 1 WHERE id > 2")
	if len(got) != 119 || slices.Contains(got, "unknown") || slices.Contains(got, "superseded") {
		t.Errorf("got %v", got)
	}
	if b.maxHeld > maxAnswerBytes || b.maxHeld < maxAnswerBytes/2 || b.window.bytes > 0 {
		t.Errorf("held %d bytes, and %d at the end", b.maxHeld, b.window.bytes)
	}
}

func TestSlowReadsAreNotBatched(t *testing.T) {
	b := newToastBed(t, 1, 4, "")
	b.batchTime = time.Nanosecond
	b.want("1 2 3 4", "UPDATE t0 SET n = 1", "ALTER TABLE t0 DROP CONSTRAINT t0_pkey")
	if batches, _ := b.executed(); batches != 4 {
		t.Errorf("%d batches, want one for each row", batches)
	}
}

func TestWALWithoutACommitDoesNotMoveTheGoalOfAProof(t *testing.T) {
	b := newToastBed(t, 2, 1, "", harness.Dedicated())
	b.pg.Exec(touch(0, 1) + ";" + touch(1, 1))
	b.lookUp(b.next())
	goal := b.walEnd
	b.pg.Exec("SELECT pg_logical_emit_message(false, 'like a pruned page', '')")
	if b.lookUp(b.next()); b.walEnd != goal {
		t.Errorf("the goal has moved from %s to %s", goal, b.walEnd)
	}
	if b.want("1", touch(0, 1)); b.walEnd <= goal {
		t.Errorf("after a commit, the goal is still %s", b.walEnd)
	}
}

func TestAProblemOfOneTableSparesTheRestOfABatch(t *testing.T) {
	b := newToastBed(t, 5, 1, "ALTER TABLE t3 ADD secret text DEFAULT 'secret'")
	all := []string{touch(0, 1), touch(1, 1), touch(2, 1), touch(3, 1), touch(4, 1)}
	b.want("1 1 1 1 1", all...)
	b.want("1 1 unknown unknown 1", append(all, `ALTER TABLE t1 ALTER doc TYPE varchar; DROP TABLE t2;
		ALTER TABLE t3 RENAME doc TO x; ALTER TABLE t3 RENAME secret TO doc`)...)

	b.pg.Exec(touch(0, 1) + ";" + touch(4, 1) + ";" + touch(1, 1))
	_, err := b.connect().Exec(t.Context(), "BEGIN; LOCK t4")
	b.must(err)
	b.want("1 unknown 1")
	var settings string
	b.must(b.conn.QueryRow(t.Context(), `SELECT string_agg(setting, ' ' ORDER BY name) FROM pg_settings
		WHERE name IN ('enable_seqscan', 'lock_timeout', 'row_security', 'statement_timeout')`).Scan(&settings))
	if settings != "on 0 on 0" {
		t.Errorf("the connection has kept the settings %s", settings)
	}
}

func TestALookupFailsOnceForAShape(t *testing.T) {
	b := newToastBed(t, 1, 3, "")
	var log strings.Builder
	b.log = zerolog.New(&log)
	b.want("unknown unknown unknown", touch(0, 1), touch(0, 2), touch(0, 3), "ALTER TABLE t0 RENAME n TO m")
	if n := b.statements.lastID; n != 1 || strings.Count(log.String(), "column t.n does not exist") != 1 {
		t.Errorf("%d statements were prepared; log: %s", n, &log)
	}
	b.want("1", "ALTER TABLE t0 RENAME m TO n", touch(0, 1))
}

// Only the documents differ between the versions of a row, and commits are visible before they are in the stream.
func TestLookupsThatRaceWithWritersAreExact(t *testing.T) {
	const rows = 40
	b := newToastBed(t, 1, rows, "")
	conn, random := b.connect(), rand.New(rand.NewPCG(1, 2))
	var script []string
	for i := range 600 {
		set := []string{"n = n", "n = n", fmt.Sprintf("doc = big('v%d')", i)}[random.IntN(3)]
		script = append(script, fmt.Sprintf("SET synchronous_commit = %t; ", random.IntN(3) == 0)+
			inSavepoint(fmt.Sprintf("UPDATE t0 SET %s WHERE id = %d", set, 1+random.IntN(rows))))
	}
	var writer sync.WaitGroup
	defer writer.Wait()
	writer.Go(func() {
		for _, sql := range append(script, endMessage) {
			if _, err := conn.Exec(t.Context(), sql); err != nil {
				t.Error(err)
			}
		}
	})
	docs, incomplete := map[string]string{}, map[string]bool{}
	for c := b.next(); c != nil; c = b.next() {
		id := string(c.New[0].Text)
		delete(incomplete, id)
		if !isUnchanged(c.New[2]) {
			docs[id] = firstWord(c.New)
		} else if got, want := b.lookUp(c), cmp.Or(docs[id], id); got == "superseded" {
			incomplete[id] = true
		} else if got != want {
			t.Errorf("row %s: got %s, want %s", id, got, want)
		}
	}
	if len(incomplete) > 0 {
		t.Errorf("the last changes of %v were taken for superseded", incomplete)
	}
}
