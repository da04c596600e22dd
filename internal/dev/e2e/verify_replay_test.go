package e2e

import (
	"encoding/json"
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/internal/command/find"
	"github.com/walrelay/walrelay/internal/command/replay"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

// appendReplayed appends a table's changes after begin to its live topic, with the header replay, as earlier releases
// could. It returns their number.
func (b *snapshotFixture) appendReplayed(p *harness.Proc, table, begin string, args ...string) int {
	b.t.Helper()
	args = append([]string{"replay", "-c", p.ConfigFile, "-o", "json", "--from-lsn", begin, "--table", "public." + table}, args...)
	run := harness.StartProgram(b.t, harness.Binary(b.t), nil, args...)
	var r replay.Report
	if code := run.Wait(longTimeout); code != 0 || json.Unmarshal([]byte(run.Stdout()), &r) != nil || len(r.Topics) != 1 {
		b.t.Fatalf("walrelay replay: exit code %d: %s%s", code, run.Stdout(), run.Stderr())
	}
	var copies []*kgo.Record
	for _, x := range b.kafka.WaitCommitted(b.t, r.Topics[0].Topic, int(r.Records)) {
		if replayHeader(x, "replay") != r.ID {
			b.t.Fatalf("a replayed record has the headers %v", x.Headers)
		}
		copies = append(copies, &kgo.Record{Topic: b.topic(table), Partition: x.Partition, Key: x.Key, Value: x.Value, Headers: x.Headers})
	}
	before := len(b.log().Records)
	b.produce(copies...)
	if after := len(b.log().Records); after < before+len(copies) {
		b.t.Fatalf("the live topics have %d more records, want %d", after-before, len(copies))
	}
	return len(copies)
}

// expectReplayed is appendReplayed for a known number of records.
func (b *snapshotFixture) expectReplayed(p *harness.Proc, table, begin string, want int) {
	b.t.Helper()
	if n := b.appendReplayed(p, table, begin); n != want {
		b.t.Fatalf("%d records of %s are replayed, want %d", n, table, want)
	}
}

// A consumer that goes by offset has an old state of one row, and a deleted row.
//
//test:extended
func TestARepairCorrectsKeysThatEndWithAReplayedRecord(t *testing.T) {
	t.Parallel()
	b := newSnapshotFixture(t, "CREATE TABLE t (id int PRIMARY KEY, v text)")
	b.disableCompaction()
	b.disableAudit()
	p := b.stream()
	begin := b.pg.Value("SELECT pg_current_wal_insert_lsn()")
	b.pg.Exec("INSERT INTO t VALUES (1, 'old'), (2, 'gone'), (3, 'same')")
	end := b.pg.Value("SELECT pg_current_wal_insert_lsn()")
	b.pg.Exec("UPDATE t SET v = 'new' WHERE id = 1; DELETE FROM t WHERE id = 2")
	b.waitCaughtUp(p)
	b.appendReplayed(p, "t", begin, "--to-lsn", end)
	notes := func() string { return strings.Join(b.expectVerified(p).Tables[0].Notes, "\n") }
	if got := notes(); !strings.Contains(got, "2 keys end with an older record") {
		t.Errorf("notes %q", got)
	}
	// Like plain verify, find goes by position. It shows the last record.
	runFind(t, p.ConfigFile, find.Delivered, "t 1").says(`"old"`)
	runFind(t, p.ConfigFile, find.Delivered, "t 2").says(`"gone"`)

	if _, code, said := b.verify(p, "--repair"); code != 0 {
		t.Fatalf("verify --repair: exit code %d: %s", code, said)
	}
	if got := notes(); strings.Contains(got, "older record") {
		t.Errorf("notes after the repair %q", got)
	}
	runFind(t, p.ConfigFile, find.Delivered, "t 1").hides(`"old"`)
	runFind(t, p.ConfigFile, find.Delivered, "t 2").says("its removal was sent")
}

const bags = `CREATE TABLE full_bag (a int); ALTER TABLE full_bag REPLICA IDENTITY FULL; CREATE TABLE bag (a int)`

// newKeylessFixture starts a connector on two tables without a key, and returns where the WAL ends then.
func newKeylessFixture(t *testing.T) (b *snapshotFixture, p *harness.Proc, begin string) {
	b = newSnapshotFixture(t, bags)
	b.set("source.keyless", "inserts")
	p = b.stream()
	return b, p, b.pg.Value("SELECT pg_current_wal_insert_lsn()")
}

// TestVerifyFindsALostRowAfterAReplay loses the second of two equal rows, and replays the
// first one.
func TestVerifyFindsALostRowAfterAReplay(t *testing.T) {
	t.Parallel()
	b, p, begin := newKeylessFixture(t)
	p = b.restartWithoutSnapshots(p)
	for table, publication := range map[string]string{"full_bag": b.slot(), "bag": b.slot() + "_insert"} {
		published := b.pg.Value("SELECT concat_ws(', ', CASE WHEN pubinsert THEN 'insert' END, CASE WHEN pubupdate THEN 'update' END, CASE WHEN pubdelete THEN 'delete' END, CASE WHEN pubtruncate THEN 'truncate' END) FROM pg_publication WHERE pubname = $1", publication)
		b.pg.Exec(fmt.Sprintf("INSERT INTO %s VALUES (1)", table))
		b.pg.Exec(fmt.Sprintf("ALTER PUBLICATION %q SET (publish = ''); INSERT INTO %s VALUES (1); ALTER PUBLICATION %[1]q SET (publish = '%[3]s')", publication, table, published))
		b.waitCaughtUp(p)
		b.expectDifferences(p, "public."+table, `missing {"a":1}`)
		for range 2 {
			b.expectReplayed(p, table, begin, 1)
			b.expectDifferences(p, "public."+table, `missing {"a":1}`)
		}
	}
}

// TestVerifyCountsReplayedRowsOnce replays tables without a key again and again.
//
//test:extended
func TestVerifyCountsReplayedRowsOnce(t *testing.T) {
	t.Parallel()
	b, p, begin := newKeylessFixture(t)
	b.pg.Exec("INSERT INTO full_bag VALUES (1), (1), (2); INSERT INTO bag VALUES (1), (1), (2)")
	b.pg.Exec("UPDATE full_bag SET a = 3 WHERE a = 2")
	b.pg.Exec("DELETE FROM bag WHERE a = 2")
	b.waitCaughtUp(p)
	notes := func() string { return strings.Join(b.expectVerified(p, "--table", "public.bag").Tables[0].Notes, "\n") }
	before := notes()
	if !strings.HasPrefix(before, "1 rows are in the topic and no longer in the table") {
		t.Errorf("notes %q", before)
	}
	for range 2 {
		b.expectReplayed(p, "full_bag", begin, 4)
		b.expectReplayed(p, "bag", begin, 3)
		if b.expectVerified(p); notes() != before {
			t.Errorf("notes %q, and before the replay %q", notes(), before)
		}
	}
	// A delete is applied once, and later writes count.
	b.pg.Exec("DELETE FROM full_bag WHERE a = 3; INSERT INTO full_bag VALUES (1)")
	b.waitCaughtUp(p)
	b.expectReplayed(p, "full_bag", begin, 6)
	b.expectVerified(p)
}

// The replayed changes were dropped from the live stream, because the snapshot rows contain them.
//
//test:extended
func TestVerifyOfReplayedRowsThatASnapshotHas(t *testing.T) {
	t.Parallel()
	b, p, _ := newKeylessFixture(t)
	b.stop(p)
	open := b.session()
	b.exec(open, "BEGIN; INSERT INTO bag VALUES (5)") // keeps the table from being read
	b.pg.Exec("CREATE TABLE late (a int); ALTER TABLE late REPLICA IDENTITY FULL")
	p = b.start()
	b.pg.WaitValue("1", "SELECT count(*) FROM pg_publication_tables WHERE pubname = $1 AND tablename = 'late'", b.slot())
	begin := b.pg.Value("SELECT pg_current_wal_insert_lsn()")
	b.pg.Exec("INSERT INTO late VALUES (1), (1), (2)")
	b.pg.Exec("UPDATE late SET a = 1 WHERE a = 2")
	b.exec(open, "COMMIT")
	b.waitRead(p, "public.late")
	b.pg.Exec("INSERT INTO late VALUES (1)")
	b.waitCaughtUp(p)
	b.expectReplayed(p, "late", begin, 5)
	changes := 0
	for _, r := range b.log().Records {
		if _, marked := r.Headers["replay"]; !marked && r.Topic == b.topic("late") && !strings.Contains(string(r.Value), `"op":"r"`) {
			changes++
		}
	}
	if changes != 1 {
		t.Fatalf("the stream has %d changes of the table, want the one behind its snapshot", changes)
	}
	b.expectVerified(p)
}

// TestVerifyRefusesARoleThatMayNotPeek expects the error to name the privilege needed to read past a stopped
// connector's checkpoint.
func TestVerifyRefusesARoleThatMayNotPeek(t *testing.T) {
	t.Parallel()
	b, p, _ := newKeylessFixture(t)
	b.stop(p)
	b.pg.Exec("INSERT INTO bag VALUES (1)")
	b.pg.Exec(`DO $$ BEGIN CREATE ROLE verify_peeker LOGIN PASSWORD 'peeker'; EXCEPTION WHEN duplicate_object THEN NULL; END $$;
		GRANT USAGE ON SCHEMA public TO verify_peeker; GRANT SELECT ON bag TO verify_peeker`)
	_, code, said := b.verify(b.altered(p, regexp.MustCompile(`postgres:[^:@/]*@`).FindString(b.pg.DSN()), "verify_peeker:peeker@"), "--table", "public.bag")
	if code != 4 || !strings.Contains(said, "may not use replication slots") || !strings.Contains(said, "verify_peeker") || !strings.Contains(said, "REPLICATION") {
		t.Errorf("exit code %d, want 4 and the right that is missing: %s", code, said)
	}
}
