package e2e

import (
	"context"
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/dev/cdctest"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

// Resuming by row LSN would either skip 15 rows (with <=) or repeat 5 (with <).
func TestRowsOfOneCopyShareOneLSNAndAreDeliveredOnceAcrossAKill(t *testing.T) {
	t.Parallel()
	c := newScenario(t).set(yamlMap{"batch": yamlMap{"max-records": 5}})
	c.pg.Exec("CREATE TABLE t (id int PRIMARY KEY)")
	c.startWithKillAt(2)
	var rows strings.Builder
	for id := 1; id <= 20; id++ {
		fmt.Fprintln(&rows, id)
	}
	conn := c.session()
	if _, err := conn.PgConn().CopyFrom(t.Context(), strings.NewReader(rows.String()), "COPY t FROM STDIN"); err != nil {
		t.Fatal(err)
	}
	c.waitKilled()
	cut := c.checkpoint().Position.Cut
	c.start()
	changes := c.changes()
	c.expectIDs(changes, idRange(1, 20)...)
	c.expectOneTransaction(changes)
	if cut.Changes != 5 || cut.CommitLSN.String() != changes[0].Source.CommitLSN {
		t.Errorf("the checkpoint after the first Kafka transaction is cut at %v, the commit LSN is %s", cut, changes[0].Source.CommitLSN)
	}
	for _, r := range changes {
		if r.Op != "c" || *r.Source.LSN != *changes[0].Source.LSN {
			t.Errorf("op %s with source.lsn %s, the first one has %s", r.Op, *r.Source.LSN, *changes[0].Source.LSN)
		}
	}
}

// adjacentAttempts limits the attempts to write two adjacent records. The server sometimes writes its own record in
// between.
const adjacentAttempts = 8

// The row's LSN equals the stored position, so deduplication by row LSN would drop it.
func TestARowWhoseLSNIsTheStoredPositionIsDelivered(t *testing.T) {
	t.Parallel()
	c := newScenario(t, harness.Dedicated(), harness.Setting("autovacuum", "off"))
	c.pg.Exec("CREATE TABLE t (id int PRIMARY KEY)")
	for attempt := range adjacentAttempts {
		first, second := 2*attempt+1, 2*attempt+2
		c.start()
		c.pg.Exec(fmt.Sprintf("INSERT INTO t VALUES (%d)", first))
		end := c.walEnd()
		stored := c.waitCheckpoint(end).Position.LSN
		c.stop()
		c.pg.Exec(fmt.Sprintf("INSERT INTO t VALUES (%d)", second))
		c.expectNoWarnings()
		c.start()
		changes := c.changes()
		c.expectIDs(changes, idRange(1, second)...)
		c.expectNoWarnings()
		last := changes[len(changes)-1].Source
		if commit := mustLSN(t, last.CommitLSN); commit <= stored {
			t.Fatalf("id %d has commit_lsn %s, at or below the stored position %s", second, commit, stored)
		}
		if *last.LSN == stored.String() {
			return
		}
		t.Logf("the row is at %s, behind the stored position %s: once more", *last.LSN, stored)
		c.stop()
	}
	t.Fatal("no row's LSN was the stored position")
}

// Comparing the position with the commit LSN instead of the commit's end loses the whole transaction.
func TestATransactionWhoseCommitLSNIsTheStoredPositionIsDelivered(t *testing.T) {
	t.Parallel()
	c := newScenario(t, harness.Dedicated(), harness.Setting("autovacuum", "off"))
	c.pg.Exec("CREATE TABLE t (id int PRIMARY KEY, v text); CREATE TABLE u (id int PRIMARY KEY, v text)")
	a := c.session()
	for id := 1; id <= adjacentAttempts; id++ {
		c.start()
		c.exec(a, fmt.Sprintf("BEGIN; INSERT INTO t VALUES (%d,'A')", id))
		c.pg.Exec(fmt.Sprintf("INSERT INTO u VALUES (%d,'B')", id))
		stored := c.waitCheckpoint(c.walEnd()).Position.LSN
		c.proc.Kill()
		c.exec(a, "COMMIT")
		c.start()
		var ofA []changeRecord
		for _, r := range c.changes() {
			if r.Source.Table == "t" {
				ofA = append(ofA, r)
			}
		}
		c.expectIDs(ofA, idRange(1, id)...)
		last := ofA[len(ofA)-1]
		if last.Source.CommitLSN == stored.String() {
			if want := fmt.Sprintf("%016X-0000000000", uint64(stored)); last.Headers["position"] != want {
				t.Errorf("header position %s, want %s", last.Headers["position"], want)
			}
			return
		}
		t.Logf("A committed at %s, behind the stored position %s: once more", last.Source.CommitLSN, stored)
		c.stop()
	}
	t.Fatal("no commit LSN was the stored position")
}

// Changes' LSNs go backwards when an older transaction commits later; only commits are
// ordered.
func TestAnOldTransactionThatCommitsLateIsDeliveredLast(t *testing.T) {
	t.Parallel()
	c := newScenario(t)
	c.pg.Exec("CREATE TABLE t (id int PRIMARY KEY, v text)")
	c.start()
	a := c.session()
	c.exec(a, "BEGIN; INSERT INTO t VALUES (1,'A')")
	c.exec(c.session(), "DO $$ BEGIN FOR i IN 1001..2000 LOOP INSERT INTO t VALUES (i, 'B'); COMMIT; END LOOP; END $$")
	c.waitDelivered()
	c.waitConfirmed(c.walEnd())
	c.stop()
	c.exec(a, "COMMIT")
	c.start()
	changes := c.changes()
	c.expectIDs(changes, append(idRange(1001, 2000), 1)...)
	first := mustLSN(t, *changes[len(changes)-1].Source.LSN)
	for i, r := range changes {
		if i > 0 && r.Headers["position"] <= changes[i-1].Headers["position"] {
			t.Fatalf("position %s follows %s", r.Headers["position"], changes[i-1].Headers["position"])
		}
		if i < len(changes)-1 && mustLSN(t, *r.Source.LSN) <= first {
			t.Fatalf("the row of A at %s was not written first: one of B is at %s", first, *r.Source.LSN)
		}
	}
}

// If a subtransaction's abort were treated as an abort of the whole transaction, only 10 of 5,010 rows would
// arrive.
func TestASavepointRolledBackInALargeTransactionTakesOnlyItsOwnRows(t *testing.T) {
	t.Parallel()
	spilledAndStreamed(t, func(_ *testing.T, c *scenario) {
		c.pg.Exec("CREATE TABLE sp (id int PRIMARY KEY, v text)")
		c.start()
		c.exec(c.session(), `BEGIN; INSERT INTO sp SELECT g, 'keep' FROM generate_series(1,5000) g;
		SAVEPOINT s; INSERT INTO sp SELECT g, 'drop' FROM generate_series(5001,10000) g; ROLLBACK TO s;
		INSERT INTO sp SELECT g, 'tail' FROM generate_series(10001,10010) g; COMMIT`)
		changes := c.changes()
		c.expectIDs(changes, append(idRange(1, 5000), idRange(10001, 10010)...)...)
		c.expectOneTransaction(changes)
	})
}

// spilledAndStreamed runs a test in both ways in which a large transaction can arrive, and checks that one did.
func spilledAndStreamed(t *testing.T, test func(t *testing.T, c *scenario)) {
	for counter, limit := range map[string]string{"spill_txns": "0", "stream_txns": "1GiB"} {
		t.Run(counter, func(t *testing.T) {
			t.Parallel()
			c := newScenario(t).set(yamlMap{"source": yamlMap{"spool-limit": limit}})
			c.setDatabase("logical_decoding_work_mem", "64kB")
			test(t, c)
			c.pg.WaitValue("t", "SELECT "+counter+" > 0 FROM pg_stat_replication_slots WHERE slot_name = $1", "walrelay_"+c.name)
		})
	}
}

// If transactions shared one buffer, the small commit would flush rows of the large one.
func TestALargeTransactionThatRollsBackLeavesNothing(t *testing.T) {
	t.Parallel()
	spilledAndStreamed(t, func(t *testing.T, c *scenario) {
		c.pg.Exec("CREATE TABLE big (id int PRIMARY KEY, v text); CREATE TABLE small (id int PRIMARY KEY)")
		c.start()
		a := c.session()
		c.exec(a, "BEGIN; INSERT INTO big SELECT g, repeat('x',200) FROM generate_series(1,5000) g")
		c.pg.Exec("INSERT INTO small VALUES (1)")
		c.kafka.WaitCommitted(t, c.name+".public.small", 1)
		c.exec(a, "ROLLBACK")
		c.pg.Exec("INSERT INTO small VALUES (2)")
		c.expect("the records", c.changes(),
			`small c 0 {"id":1} null {"id":1}`,
			`small c 0 {"id":2} null {"id":2}`)
		if n := c.endOffsets(c.name + ".public.big"); n != 0 {
			t.Errorf("the topic of the table big ends at %d for a read_uncommitted consumer, want 0", n)
		}
	})
}

// endOffsets sums the end offsets of an existing topic's partitions.
func (c *scenario) endOffsets(topic string) (sum int64) {
	c.t.Helper()
	ends, err := kadm.NewClient(c.kafka.Client(c.t)).ListEndOffsets(c.t.Context(), topic)
	if err == nil {
		err = ends.Error()
	}
	if err != nil {
		c.t.Fatalf("read where %s ends: %v", topic, err)
	}
	ends.Each(func(o kadm.ListedOffset) { sum += o.Offset })
	return sum
}

// The position must point into the cut transaction. Its end would skip the rest, and its start would repeat rows.
//
//test:real-kafka
//test:quick
func TestATransactionCutByTwoKillsIsDeliveredOnce(t *testing.T) {
	t.Parallel()
	c := newScenario(t).set(yamlMap{"batch": yamlMap{"max-records": 1000}})
	c.pg.Exec("CREATE TABLE t (id int PRIMARY KEY, v text)")
	c.startWithKillAt(4)
	before := c.walEnd()
	c.exec(c.session(), "BEGIN; INSERT INTO t SELECT g, 'x' FROM generate_series(1,10000) g; COMMIT; INSERT INTO t VALUES (10001,'y')")
	c.waitKilled()
	commit := c.expectCut(before, 3000)
	c.startWithKillAt(3)
	c.waitKilled()
	if again := c.expectCut(before, 5000); again != commit {
		t.Errorf("the checkpoint is cut in the transaction of commit LSN %s, it was %s", again, commit)
	}
	c.start()
	changes := c.changes()
	c.expectIDs(changes, idRange(1, 10001)...)
	c.expectOneTransaction(changes[:10000])
	if changes[0].Source.CommitLSN != commit.String() {
		t.Errorf("commit_lsn %s, the checkpoint was cut at %s", changes[0].Source.CommitLSN, commit)
	}
}

// expectCut checks that the checkpoint is this many changes into a transaction written after before, and that the
// slot is not confirmed past the checkpoint.
func (c *scenario) expectCut(before checkpoint.LSN, changes uint64) checkpoint.LSN {
	c.t.Helper()
	p := c.checkpoint().Position
	if p.Cut.Changes != changes || p.Cut.CommitLSN < before || p.LSN > p.Cut.CommitLSN {
		c.t.Errorf("the checkpoint is %s, want one cut behind %d changes of a transaction after %s", p, changes, before)
	}
	if confirmed := c.confirmed(); confirmed > p.LSN {
		c.t.Errorf("confirmed up to %s, past the checkpoint %s", confirmed, p)
	}
	return p.Cut.CommitLSN
}

// A filter that waits for a stored LSN which never comes again would skip for ever.
func TestSkippingEndsWhereTheDeliveredPartEnds(t *testing.T) {
	t.Parallel()
	c := newScenario(t, harness.Dedicated()).set(yamlMap{"batch": yamlMap{"max-records": 1000}, "admin": yamlMap{"listen": "127.0.0.1:0"}})
	c.pg.Exec("CREATE TABLE t (id int PRIMARY KEY, v text)")
	c.startWithKillAt(4)
	before := c.walEnd()
	c.exec(c.session(), "INSERT INTO t SELECT g, 'x' FROM generate_series(1,10000) g")
	c.waitKilled()
	c.expectCut(before, 3000)
	a := c.session()
	c.exec(a, "BEGIN; INSERT INTO t VALUES (20000,'open')")
	c.exec(c.session(), `DO $$ BEGIN FOR i IN 10001..10050 LOOP INSERT INTO t VALUES (i, 'later'); COMMIT; END LOOP; END $$`)
	c.exec(a, "COMMIT")
	end := c.walEnd()
	c.start()
	c.waitConfirmed(end)
	harness.WaitFor(t, "walrelay_lag_bytes to be 0", harness.DefaultTimeout, func() (bool, error) {
		// The lag is also 0 before the first sample. Retained WAL above 0 shows that there was a sample.
		return c.metric("walrelay_slot_retained_wal_bytes") > 0 && c.metric("walrelay_lag_bytes") == 0, nil
	})
	changes := c.changes()
	c.expectIDs(changes, append(idRange(1, 10050), 20000)...)
	c.expectOneTransaction(changes[:10000])
}

// An aborted subtransaction must not end the stream or discard other changes.
func TestAbortedSubtransactionsLeaveTheOthers(t *testing.T) {
	t.Parallel()
	harness.EachMajor(t, func(t *testing.T, major int) {
		c := newScenario(t, harness.Major(major))
		c.pg.Exec("CREATE TABLE t (id int PRIMARY KEY)")
		c.start()
		c.pg.Exec(`DO $$ BEGIN FOR i IN 1..300 LOOP
			BEGIN INSERT INTO t VALUES (i); IF i % 3 = 0 THEN RAISE EXCEPTION 'x'; END IF;
			EXCEPTION WHEN OTHERS THEN NULL; END;
		END LOOP; END $$`)
		changes := c.changes()
		var want []int
		for id := 1; id <= 300; id++ {
			if id%3 != 0 {
				want = append(want, id)
			}
		}
		c.expectIDs(changes, want...)
		c.expectOneTransaction(changes)
		c.expectNoWarnings()
	})
}

func TestTheCommitOfALargeTransactionMovesTheConfirmedLSN(t *testing.T) {
	t.Parallel()
	spilledAndStreamed(t, func(t *testing.T, c *scenario) {
		c.pg.Exec("CREATE TABLE big (id int PRIMARY KEY, v text)")
		c.start()
		c.exec(c.session(), "INSERT INTO big SELECT g, repeat('x',200) FROM generate_series(1,50000) g")
		end := c.walEnd()
		c.waitConfirmed(end) // nothing more is written
		if n := len(c.kafka.WaitCommitted(t, c.name+".public.big", 50000)); n != 50000 {
			t.Errorf("%d records, want 50000", n)
		}
		offset := c.endOffsets(c.name + ".public.big")
		c.stop()
		c.start()
		c.waitDelivered()
		if again := c.endOffsets(c.name + ".public.big"); again != offset {
			t.Errorf("the topic ended at %d, after a restart at %d", offset, again)
		}
	})
}

// Counting after the filter, or not requesting messages from the server, would give one change two identities.
func TestSeqCountsWhatIsNotCapturedAndMessages(t *testing.T) {
	t.Parallel()
	c := newScenario(t)
	c.pg.Exec("CREATE TABLE t (id int PRIMARY KEY); CREATE TABLE audit_x (id int PRIMARY KEY); CREATE PUBLICATION walrelay_case FOR ALL TABLES")
	c.set(yamlMap{
		"source": yamlMap{"publication-mode": "existing", "publication": "walrelay_case", "tables": []string{"public.t"}, "messages": []string{}},
		"admin":  yamlMap{"listen": "127.0.0.1:0"},
	})
	c.start()
	c.pg.Exec(`BEGIN; INSERT INTO audit_x VALUES (1); INSERT INTO t VALUES (1);
		SELECT pg_logical_emit_message(true,'p','x'); INSERT INTO t VALUES (2); COMMIT`)
	c.kafka.WaitCommitted(t, c.name+".public.t", 2)
	c.expect("the records", c.changesOf(c.log()),
		`t c 1 {"id":1} null {"id":1}`,
		`t c 3 {"id":2} null {"id":2}`)
	harness.WaitFor(t, "the row of audit_x to count as excluded", harness.DefaultTimeout, func() (bool, error) {
		return c.metric("walrelay_records_total", `outcome="excluded"`, "audit_x") >= 1, nil
	})
}

// No commit follows such a message. A position that advances only on commits would redeliver it after a crash. One
// that advances past its LSN would lose the next transaction.
func TestAMessageOutsideTransactionsIsDeliveredOnceAndStaysAfterARollback(t *testing.T) {
	t.Parallel()
	c := newScenario(t).set(yamlMap{"source": yamlMap{"messages": []string{"nt", barrierPrefix}}})
	c.pg.Exec("CREATE TABLE t (id int PRIMARY KEY)")
	c.start()
	rows := c.pg.Query("BEGIN; SELECT pg_logical_emit_message(false,'nt','one')")
	one := mustLSN(t, rows[0][0])
	c.pg.Exec("INSERT INTO t VALUES (1); ROLLBACK")
	two := c.lsn("SELECT pg_logical_emit_message(false,'nt','two')")
	// A non-transactional message does not flush the WAL, and only flushed WAL is decoded.
	c.exec(c.session(), "CHECKPOINT")
	c.kafka.WaitCommitted(t, c.name+".message", 2)
	c.proc.Kill()
	c.start()
	c.pg.Exec("INSERT INTO t VALUES (2)")
	log := c.deliveredLog()
	c.expect("the records of the table", c.changesOf(log), `t c 0 {"id":2} null {"id":2}`)
	var got []changeRecord
	for _, r := range c.parse(c.topic(log, c.name+".message")) {
		if r.Message.Prefix == "nt" {
			got = append(got, r)
		}
	}
	if len(got) != 2 {
		t.Fatalf("%d messages, want 2", len(got))
	}
	for i, want := range []struct {
		content string
		end     checkpoint.LSN
	}{{"one", one}, {"two", two}} {
		r := got[i]
		if string(r.Message.Content) != want.content || r.Message.Transactional || r.Op != "m" {
			t.Errorf("message %d: op %s, transactional %t, %q; want m, false, %q", i, r.Op, r.Message.Transactional, r.Message.Content, want.content)
		}
		if r.Source.CommitLSN != (want.end-1).String() || *r.Source.Seq != 0 || r.Source.TxID != nil || r.TsMs != nil {
			t.Errorf("message %q: %s, want commit_lsn %s, seq 0, tx_id and ts_ms null", want.content, r.Value, want.end-1)
		}
	}
}

// The LSN of a non-transactional message is the end of its record. A commit record may start at the same LSN.
func TestATransactionThatCommitsRightBehindAMessageIsDelivered(t *testing.T) {
	t.Parallel()
	// Before PostgreSQL 17, such a message could only be flushed by a later record.
	c := newScenario(t, harness.Dedicated(), harness.Major(18), harness.Setting("autovacuum", "off"))
	c.set(yamlMap{"source": yamlMap{"messages": []string{"nt", barrierPrefix}}})
	c.pg.Exec("CREATE TABLE t (id int PRIMARY KEY)")
	a := c.session()
	for id := 1; id <= adjacentAttempts; id++ {
		c.start()
		c.exec(a, fmt.Sprintf("BEGIN; INSERT INTO t VALUES (%d)", id))
		end := c.lsn("SELECT pg_logical_emit_message(false, 'nt', 'x', true)")
		stored := c.waitCheckpoint(end).Position.LSN
		c.proc.Kill()
		c.exec(a, "COMMIT")
		c.start()
		log := c.deliveredLog()
		changes := c.changesOf(log)
		c.expectIDs(changes, idRange(1, id)...)
		messages := 0
		for _, r := range c.parse(c.topic(log, c.name+".message")) {
			if r.Message.Prefix == "nt" {
				messages++
			}
		}
		if messages != id {
			t.Fatalf("%d messages, want %d", messages, id)
		}
		if commit := changes[id-1].Source.CommitLSN; stored == end && commit == end.String() {
			return
		}
		t.Logf("the message ended at %s, the transaction committed at %s: once more", end, changes[id-1].Source.CommitLSN)
		c.stop()
	}
	t.Fatal("no commit LSN was a message's LSN")
}

// Per-topic counters, or a Kafka transaction per topic, would lose the consistent cut.
//
//test:real-kafka
func TestATransactionOverSeveralTopicsIsAtomic(t *testing.T) {
	t.Parallel()
	c := newScenario(t)
	c.pg.Exec("CREATE TABLE orders (id int PRIMARY KEY, total numeric); CREATE TABLE items (id int PRIMARY KEY, order_id int)")
	c.start()
	c.exec(c.session(), `BEGIN; INSERT INTO orders VALUES (1, 12.50); INSERT INTO items VALUES (1,1),(2,1); UPDATE orders SET total = 13 WHERE id = 1; COMMIT`)
	log := c.deliveredLog()
	changes := c.changesOf(log)
	c.expect("the records by position", changes,
		`orders c 0 {"id":1} null {"id":1,"total":"12.50"}`,
		`items c 1 {"id":1} null {"id":1,"order_id":1}`,
		`items c 2 {"id":2} null {"id":2,"order_id":1}`,
		`orders u 3 {"id":1} null {"id":1,"total":"13"}`)
	c.expectOneTransaction(changes)
	for _, r := range changes {
		if *r.TsMs != *changes[0].TsMs {
			t.Errorf("ts_ms %d and %d in one transaction", *r.TsMs, *changes[0].TsMs)
		}
	}
	c.check(cdctest.Atomic(log, 10))
}

// The slot's confirmed LSN is written to disk lazily; trusting it repeats what Kafka has.
func TestASlotThatGoesBackInAServerCrashRepeatsNothing(t *testing.T) {
	t.Parallel()
	c := newScenario(t, harness.Dedicated())
	c.pg.Exec("CREATE TABLE t (id int PRIMARY KEY)")
	c.start()
	c.pg.Exec("CHECKPOINT")
	// The server sometimes saves the slot just before the crash. The test then crashes it again.
	id := 0
	for wentBack := false; !wentBack; {
		if id == 3*adjacentAttempts {
			t.Fatal("the slot did not go back in any crash")
		}
		for range 3 {
			id++
			c.waitConfirmed(c.lsn("INSERT INTO t VALUES ($1) RETURNING pg_current_wal_insert_lsn()", id) + 1)
		}
		before := c.confirmed()
		c.proc.Pause() // it must not reconnect before the test has read the slot
		if err := c.pg.Server.Quit(); err != nil {
			t.Fatal(err)
		}
		if err := c.pg.Server.Restart(t.Context(), nil); err != nil {
			t.Fatal(err)
		}
		harness.WaitFor(t, "the server to answer again", harness.DefaultTimeout, func() (bool, error) {
			_, err := c.pg.TryQuery("SELECT 1") // the old connection is gone
			return err == nil, nil
		})
		wentBack = c.confirmed() < before
		seen := len(c.proc.Lines())
		c.proc.Resume()
		c.proc.WaitLogAfter(seen, harness.DefaultTimeout, harness.Field("message", logmsg.Streaming))
	}
	c.pg.Exec("INSERT INTO t VALUES ($1)", id+1)
	c.expectIDs(c.changes(), idRange(1, id+1)...)
}

// A liveness check based on confirmed positions or answered heartbeats would fail while megabytes flow. The rows
// total about 90 MB, and a batch holds 1 MiB.
func TestOneHugeTransactionKeepsConnectionHealthAndMemory(t *testing.T) {
	t.Parallel()
	const rows, memory = 300_000, 120 << 20
	c := newScenario(t).set(yamlMap{
		"batch": yamlMap{"max-bytes": "1MiB"},
		"admin": yamlMap{"listen": "127.0.0.1:0"},
	})
	c.disableAudit()
	c.setDatabase("wal_sender_timeout", "10s")
	c.pg.Exec("CREATE TABLE t (id int PRIMARY KEY, v text)")
	c.useProductionGC()
	c.start()
	admin := c.proc.Admin()
	c.exec(c.session(), fmt.Sprintf("INSERT INTO t SELECT g, repeat('x', 300) FROM generate_series(1,%d) g", rows))
	client := c.kafka.Client(t, kgo.ConsumeTopics(c.name+".public.t"), kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	seen, commits := make([]bool, rows), map[string]int{}
	for n := 0; n < rows; {
		fetches := client.PollFetches(ctx)
		if ctx.Err() != nil {
			t.Fatalf("%d of %d records were delivered", n, rows)
		}
		if code, body := admin.Get("/healthz"); code != 200 {
			t.Fatalf("/healthz says %d %s", code, body)
		}
		for r := range fetches.RecordsAll() {
			commit, seq, found := strings.Cut(recordPosition(r), "-")
			i, err := strconv.Atoi(seq)
			if !found || err != nil || i >= rows || seen[i] {
				t.Fatalf("position %q is wrong, or there twice", recordPosition(r))
			}
			seen[i] = true
			commits[commit]++
			n++
		}
	}
	if len(commits) != 1 {
		t.Errorf("%d commit LSNs, want 1", len(commits))
	}
	if peak := peakMemory(t, c.proc.PID()); peak > memory {
		t.Errorf("the process held %d MiB, want at most %d", peak>>20, memory>>20)
	} else {
		t.Logf("the process held at most %d MiB", peak>>20)
	}
	if n := c.metric("walrelay_restarts_total"); n != 0 {
		t.Errorf("the stream started over %v times", n)
	}
	c.expectNoWarnings()
}

// recordPosition returns a record's position header.
func recordPosition(r *kgo.Record) string {
	for _, h := range r.Headers {
		if h.Key == "position" {
			return string(h.Value)
		}
	}
	return ""
}

// peakMemory returns the peak resident memory of a process, in bytes.
func peakMemory(t *testing.T, pid int) int {
	t.Helper()
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(status)) {
		if fields := strings.Fields(line); len(fields) == 3 && fields[0] == "VmHWM:" {
			kib, err := strconv.Atoi(fields[1])
			if err != nil {
				t.Fatal(err)
			}
			return kib << 10
		}
	}
	t.Fatal("no VmHWM in the process's status")
	return 0
}

func mustLSN(t *testing.T, text string) checkpoint.LSN {
	t.Helper()
	lsn, err := checkpoint.ParseLSN(text)
	if err != nil {
		t.Fatal(err)
	}
	return lsn
}
