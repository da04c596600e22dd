package e2e

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/dev/cdctest"
	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/internal/kafka/fold"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
)

// verifyReport has the fields of "verify -o json" that the tests use.
type verifyReport struct {
	Tables []struct {
		Table, Kind, Refused, LSN, Incomplete, Remedy                     string
		Rows, Records, Compared, Equal                                    int64
		Missing, Extra, Differing, Doubled, Disordered, Unreadable, Total int64
		Sampled                                                           bool
		Notes                                                             []string
		Found                                                             []struct {
			Kind         string
			Key          json.RawMessage
			Columns      []string
			Table, Topic json.RawMessage
		}
	}
	Differences int64
	Refused     int
	Notes       []string
}

// verify runs "walrelay verify -o json" with a connector's configuration.
func (b *snapshotFixture) verify(p *harness.Proc, args ...string) (r verifyReport, code int, said string) {
	b.t.Helper()
	ctx, cancel := context.WithTimeout(b.t.Context(), snapshotTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, harness.Binary(b.t), append([]string{"verify", "-c", p.ConfigFile, "-o", "json"}, args...)...)
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	err := cmd.Run()
	if cmd.ProcessState == nil {
		b.t.Fatalf("run walrelay verify: %v", err)
	}
	if code = cmd.ProcessState.ExitCode(); stdout.Len() > 0 {
		// Values are compared as text, and those in the report are indented with it.
		var compact bytes.Buffer
		if err := json.Compact(&compact, stdout.Bytes()); err != nil {
			b.t.Fatalf("verify printed %s: %v", stdout.Bytes(), err)
		}
		if err := json.Unmarshal(compact.Bytes(), &r); err != nil {
			b.t.Fatalf("verify printed %s: %v", stdout.Bytes(), err)
		}
	}
	return r, code, stderr.String() + stdout.String() // the shorter one first
}

// waitAskedReads waits until the checkpoint has no first snapshot or operator's read under way, which verify would
// refuse. The log and the status show a table as done before that is committed. args are those of verify.
func (b *snapshotFixture) waitAskedReads(p *harness.Proc, args ...string) {
	b.t.Helper()
	client := b.kafka.Client(b.t)
	defer client.Close()
	store := kafka.NewStore(client, kafka.StoreOptions{Topic: b.checkpointTopic()})
	harness.WaitFor(b.t, "a checkpoint in which the tables are read", snapshotTimeout, func() (bool, error) {
		cp, done, err := store.Peek(b.t.Context())
		for oid, t := range cp.Tables {
			compared := !slices.Contains(args, "--table") || slices.Contains(args, t.Table)
			if compared && t.State != checkpoint.TableDone && !t.Paused && !tablestate.ReadsUnasked(cp, t.Table, oid) {
				done = false
			}
		}
		return done || !p.Running(), err
	})
}

// expectVerified checks that verify finds no differences.
func (b *snapshotFixture) expectVerified(p *harness.Proc, args ...string) verifyReport {
	b.t.Helper()
	b.waitAskedReads(p, args...)
	r, code, said := b.verify(p, args...)
	want := 0
	for _, table := range r.Tables {
		if table.Incomplete == string(fold.CompactedValues) && b.omitsLargeValues() {
			want = 4 // the test compacts by hand, without source.toast: lookup
		} else if table.Incomplete != "" {
			b.t.Fatalf("verify is incomplete: %s", said)
		}
	}
	if code != want || r.Differences != 0 || r.Refused != 0 {
		b.t.Fatalf("verify: exit code %d, want %d: %s", code, want, said)
	}
	return r
}

// expectDifferences checks that verify finds these differences of one table and no other ones, each written "kind
// key".
func (b *snapshotFixture) expectDifferences(p *harness.Proc, table string, want ...string) verifyReport {
	b.t.Helper()
	b.waitAskedReads(p, "--table", table)
	r, code, said := b.verify(p, "--table", table)
	if code != 3 || len(r.Tables) != 1 {
		b.t.Fatalf("verify: exit code %d, want 3: %s", code, said)
	}
	var got []string
	for _, d := range r.Tables[0].Found {
		got = append(got, d.Kind+" "+string(d.Key))
	}
	slices.Sort(got)
	slices.Sort(want)
	if !slices.Equal(got, want) || r.Differences != int64(len(want)) {
		b.t.Errorf("verify found %q, want %q: %s", got, want, said)
	}
	return r
}

// produce writes records in one Kafka transaction, to damage a topic.
func (b *snapshotFixture) produce(records ...*kgo.Record) {
	b.t.Helper()
	cl, err := kgo.NewClient(kgo.SeedBrokers(b.kafka.Brokers()...), kgo.TransactionalID(b.name+"-damage"), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err != nil {
		b.t.Fatal(err)
	}
	defer cl.Close()
	if err := cl.BeginTransaction(); err != nil {
		b.t.Fatal(err)
	}
	if err := cl.ProduceSync(b.t.Context(), records...).FirstErr(); err != nil {
		b.t.Fatal(err)
	}
	if err := cl.EndTransaction(b.t.Context(), kgo.TryCommit); err != nil {
		b.t.Fatal(err)
	}
}

// last returns the last record of a key with a value.
func (b *snapshotFixture) last(log *cdctest.Log, topic, key string) *kgo.Record {
	b.t.Helper()
	var found *kgo.Record
	for _, r := range log.Records {
		if r.Topic == topic && string(r.Key) == key && r.Value != nil && (found == nil || r.Offset > found.Offset) {
			found = copyRecord(r)
			found.Offset = r.Offset
		}
	}
	if found == nil {
		b.t.Fatalf("topic %s has no record of key %s", topic, key)
	}
	return found
}

// copyRecord returns a copy of r that can be produced.
func copyRecord(r cdctest.Record) *kgo.Record {
	x := &kgo.Record{Topic: r.Topic, Partition: r.Partition, Key: r.Key, Value: r.Value}
	for name, value := range r.Headers {
		x.Headers = append(x.Headers, kgo.RecordHeader{Key: name, Value: []byte(value)})
	}
	return x
}

var verifyTableNames = []string{"public.t", "public.Mixed Case", "public.parted", "public.emptied"}

const verifyTables = `
CREATE TABLE t (id int PRIMARY KEY, v text, big text);
ALTER TABLE t ALTER COLUMN big SET STORAGE EXTERNAL;
INSERT INTO t SELECT i, 'v' || i, repeat('x', CASE WHEN i % 10 = 0 THEN 5000 ELSE 3 END) FROM generate_series(1, 500) i;
CREATE TABLE "Mixed Case" ("Key A" text, b int, "Val""ue" jsonb, PRIMARY KEY ("Key A", b));
INSERT INTO "Mixed Case" SELECT 'k' || i, i % 3, json_build_object('n', i, 'q', 'a"b\c')::jsonb FROM generate_series(1, 100) i;
CREATE TABLE parted (id int, part int, v numeric, PRIMARY KEY (id, part)) PARTITION BY LIST (part);
CREATE TABLE parted_0 PARTITION OF parted FOR VALUES IN (0);
CREATE TABLE parted_1 PARTITION OF parted DEFAULT;
INSERT INTO parted SELECT i, i % 2, i / 3.0 FROM generate_series(1, 100) i;
CREATE SEQUENCE moves;
CREATE TABLE emptied (id int PRIMARY KEY);
INSERT INTO emptied SELECT generate_series(1, 20)`

// verifyStep is one transaction of a writer, which touches everything that is hard to fold:
// keys that change with columns that are not in the WAL, deletes, truncates.
func verifyStep(ctx context.Context, conn *pgx.Conn, session, i int) error {
	id := session*1000 + i%150
	var sql string
	switch i % 9 {
	case 0:
		sql = `INSERT INTO t VALUES ($1, 'new', repeat('y', 4000)) ON CONFLICT (id) DO UPDATE SET v = excluded.v`
	case 1:
		// Skip locked rows, or two sessions could deadlock.
		sql = `UPDATE t SET v = v || '+' WHERE id IN (
			SELECT id FROM t WHERE id % 97 = $1::int % 97 AND length(v) < 200 FOR UPDATE SKIP LOCKED)`
	case 2:
		sql = `DELETE FROM t WHERE id = $1::int - 20`
	case 3:
		sql = `UPDATE t SET id = id + 100000 WHERE id = $1::int - 5`
	case 4:
		sql = `UPDATE "Mixed Case" SET "Val""ue" = jsonb_build_object('n', $1::int) WHERE b = $1::int % 3`
	case 5:
		sql = `INSERT INTO parted VALUES ($1, $1::int % 2, random()) ON CONFLICT (id, part) DO UPDATE SET v = excluded.v`
	case 6:
		sql = `UPDATE parted SET part = 10 + nextval('moves')::int WHERE id = $1::int - 1 AND part < 10`
	case 7:
		sql = `INSERT INTO emptied VALUES ($1) ON CONFLICT DO NOTHING`
	default:
		if i%180 != 8 {
			sql = `DELETE FROM emptied WHERE id = $1::int - 1`
			break
		}
		_, err := conn.Exec(ctx, "TRUNCATE emptied")
		return err
	}
	_, err := conn.Exec(ctx, sql, id)
	return err
}

// TestVerifyFindsNothingUnderLiveWrites runs verify repeatedly during writes.
func TestVerifyFindsNothingUnderLiveWrites(t *testing.T) {
	t.Parallel()
	verifyUnderLiveWrites(t, map[string]map[string]any{
		"plain": {},
	})
}

//test:extended
func TestVerifyFindsNothingUnderLiveWritesWithOtherSettings(t *testing.T) {
	t.Parallel()
	verifyUnderLiveWrites(t, map[string]map[string]any{
		"debezium": {"format.types": "debezium", "format.debezium.schemas-enable": true, "format.debezium.truncates": "per-partition"},
		"marker":   {"format.toast": "marker"},
		"bare":     {"format.envelope": false},
		"masked":   {"source.columns": map[string]any{"public.t": map[string]any{"mask": map[string]any{"v": "sha256"}, "exclude": []string{"big"}}}},
		"compact":  {"topics.config": map[string]any{"cleanup.policy": "compact"}},
	})
}

func verifyUnderLiveWrites(t *testing.T, variants map[string]map[string]any) {
	for name, settings := range variants {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			limitWriteHeavy(t)
			b := newSnapshotFixture(t, verifyTables)
			for path, value := range settings {
				b.set(path, value)
			}
			p := b.stream()
			pause := 10 * time.Millisecond
			if name == "bare" {
				pause = 30 * time.Millisecond // bare records have no xid, so verify cannot decide hot keys
			}
			w := b.write(3, pause, verifyStep)
			for range 2 {
				b.expectVerified(p)
			}
			b.expectVerified(p, "--memory", "64KiB")
			if r := b.expectVerified(p, "--sample", "20", "--table", "public.t"); !r.Tables[0].Sampled || r.Tables[0].Compared > 40 {
				t.Errorf("a sample of 20 keys beside writers compared %d, sampled %t", r.Tables[0].Compared, r.Tables[0].Sampled)
			}
			w.end()
			// During writes, sampled keys may be deleted before they are compared. Now the sample is complete.
			if r := b.expectVerified(p, "--sample", "20", "--table", "public.t"); !r.Tables[0].Sampled || r.Tables[0].Compared < 20 || r.Tables[0].Compared > 40 {
				t.Errorf("a sample of 20 keys compared %d, sampled %t", r.Tables[0].Compared, r.Tables[0].Sampled)
			}
			r := b.expectVerified(p)
			for _, table := range r.Tables {
				want := b.pg.Value("SELECT count(*) FROM " + pgx.Identifier(strings.SplitN(table.Table, ".", 2)).Sanitize())
				if got := strconv.FormatInt(table.Rows, 10); got != want || table.Equal != table.Rows {
					t.Errorf("%s: %s rows, %d equal, want %s", table.Table, got, table.Equal, want)
				}
			}
		})
	}
}

// TestVerifyFindsInjectedDifferences damages a topic in each way that a consumer would
// suffer from, while other rows are written.
//
//test:real-kafka
func TestVerifyFindsInjectedDifferences(t *testing.T) {
	t.Parallel()
	b := newSnapshotFixture(t, verifyTables)
	p := b.stream()
	p = b.restartWithoutSnapshots(p)
	b.pg.Exec("UPDATE t SET v = 'twice' WHERE id = 40; DELETE FROM t WHERE id = 41")
	log := b.deliveredLog(p)
	w := b.write(2, 5*time.Millisecond, func(ctx context.Context, conn *pgx.Conn, session, i int) error {
		_, err := conn.Exec(ctx, "UPDATE t SET v = v || '.' WHERE id = $1", 100+session*100+i%100)
		return err
	})
	topic := b.topic("t")
	key := func(id int) string { return `{"id":` + strconv.Itoa(id) + `}` }

	// Duplicates of a streamed record and of a snapshot record.
	doubled, read := b.last(log, topic, key(40)), b.last(log, topic, key(50))
	// A wrong value, without a position.
	changed := b.last(log, topic, key(60))
	changed.Value = bytes.Replace(changed.Value, []byte(`"v60"`), []byte(`"v6O"`), 1)
	changed.Headers = nil
	// A spurious delete, and a deleted row that reappears.
	lost := b.last(log, topic, key(70))
	lost.Value, lost.Headers = nil, nil
	undeleted := b.last(log, topic, key(41))
	undeleted.Headers = nil
	undeleted.Value = bytes.Replace(bytes.Replace(undeleted.Value, []byte(`"before":{`), []byte(`"before":null,"after":{`), 1), []byte(`,"after":null,"op":"d"`), []byte(`,"op":"c"`), 1)
	unreadable := b.last(log, topic, key(80))
	unreadable.Value, unreadable.Headers = []byte(`{"half":`), nil
	b.produce(doubled, read, changed, lost, undeleted, unreadable)
	// Changes that are missing because the publication briefly excluded them.
	b.pg.Exec("BEGIN") // or the connector could repair the publication concurrently
	b.pg.Exec(fmt.Sprintf(`ALTER PUBLICATION %q SET (publish = 'update, delete, truncate'); INSERT INTO t VALUES (90000, 'unseen', 'x'); DELETE FROM t WHERE id = 90`, b.slot()))
	b.pg.Exec(fmt.Sprintf(`ALTER PUBLICATION %q SET (publish = 'insert, update, truncate'); DELETE FROM t WHERE id = 91`, b.slot()))
	b.pg.Exec(fmt.Sprintf(`ALTER PUBLICATION %q SET (publish = 'insert, update, delete, truncate')`, b.slot()))
	b.pg.Exec("COMMIT")

	r := b.expectDifferences(p, "public.t", "doubled "+key(40), "doubled "+key(50), "differing "+key(60), "missing "+key(70), "extra "+key(41),
		"unreadable "+key(80), "missing "+key(90000), "extra "+key(91))
	for _, d := range r.Tables[0].Found {
		if d.Kind == "differing" && (string(d.Table) != `{"v":"v60"}` || string(d.Topic) != `{"v":"v6O"}`) {
			t.Errorf("the values of key 60 are %s and %s", d.Table, d.Topic)
		}
	}
	w.end()
	// The other tables are as they were.
	b.expectVerified(p, "--table", "public.Mixed Case", "--table", "public.parted")
}

// With the connector stopped, verify works if everything is delivered and refuses otherwise.
func TestVerifyOfAConnectorThatDoesNotRun(t *testing.T) {
	t.Parallel()
	b := newSnapshotFixture(t, verifyTables)
	p := b.stream()
	b.pg.Exec("UPDATE t SET v = 'before' WHERE id <= 50")
	b.waitCaughtUp(p)
	p.Kill()
	b.pg.Exec("CREATE TABLE elsewhere (a int PRIMARY KEY)") // WAL that no consumer waits for
	b.expectVerified(p, "--table", "public.t")
	b.pg.Exec("UPDATE t SET v = 'after' WHERE id = 1")
	const why = "waits for an event or is stopped"
	if _, code, said := b.verify(p, "--table", "public.t"); code != 4 || !strings.Contains(said, why) {
		t.Errorf("exit code %d, want 4 and why: %s", code, said)
	}
	b.untilCaughtUp()
	b.expectVerified(p, "--table", "public.t")
}

// TestVerifyRefusesWhatCannotBeCompared expects exit code 4 with a remedy, and 2 for invalid flags.
func TestVerifyRefusesWhatCannotBeCompared(t *testing.T) {
	t.Parallel()
	b := newSnapshotFixture(t, verifyTables)
	b.disableAudit()
	b.set("source.tables", []string{"public.*"})
	b.gate.on(gateOnce(gateHold, rowsOf("t")))
	p := b.start()
	b.gate.waitHeld(t)
	harness.WaitFor(t, "the first checkpoint", longTimeout, func() (bool, error) { return b.progress("public.t") != "", nil })
	for _, c := range []struct {
		code int
		text string
		args []string
	}{
		{4, "snapshot of public.t is not done", []string{"--table", "public.t"}},
		{4, "is not published", []string{"--table", "public.nowhere"}},
		{2, "does not capture", []string{"--table", "pg_catalog.pg_class"}},
		{2, "--sample -1", []string{"--sample", "-1"}},
	} {
		if _, code, said := b.verify(p, c.args...); code != c.code || !strings.Contains(said, c.text) {
			t.Errorf("verify %v: exit code %d, want %d and %q: %s", c.args, code, c.code, c.text, said)
		}
	}
	b.gate.release()
	b.waitRead(p, verifyTableNames...)
	b.expectVerified(p)
}

// TestVerifyOfTablesWithoutAKey compares them as multisets.
func TestVerifyOfTablesWithoutAKey(t *testing.T) {
	t.Parallel()
	b := newSnapshotFixture(t, `CREATE TABLE bag (a int, b text); INSERT INTO bag SELECT i % 5, 'x' FROM generate_series(1, 50) i;
		CREATE TABLE full_bag (a int, b text); ALTER TABLE full_bag REPLICA IDENTITY FULL; INSERT INTO full_bag SELECT i % 5, 'x' FROM generate_series(1, 50) i`)
	b.set("source.keyless", "inserts")
	p := b.stream()
	b.pg.Exec("INSERT INTO bag VALUES (1, 'x'), (9, 'y'); INSERT INTO full_bag VALUES (1, 'x'), (9, 'y'); UPDATE full_bag SET b = 'z' WHERE a = 2; DELETE FROM full_bag WHERE a = 3")
	b.expectVerified(p)
	b.pg.Exec("DELETE FROM bag WHERE a = 4")
	if r := b.expectVerified(p, "--table", "public.bag"); len(r.Tables[0].Notes) == 0 {
		t.Error("no note tells of the rows that the table has no longer")
	}
	log := b.deliveredLog(p)
	for _, table := range []string{"bag", "full_bag"} {
		for _, r := range log.Records {
			if r.Topic == b.topic(table) && bytes.Contains(r.Value, []byte(`"op":"c"`)) && bytes.Contains(r.Value, []byte(`"y"`)) {
				b.produce(copyRecord(r))
			}
		}
	}
	b.expectDifferences(p, "public.bag", `doubled {"a":9,"b":"y"}`)
	b.expectDifferences(p, "public.full_bag", `doubled {"a":9,"b":"y"}`, `extra {"a":9,"b":"y"}`)
}

// TestVerifyOfAnOutbox finds events that are lost, doubled, altered or out of order.
func TestVerifyOfAnOutbox(t *testing.T) {
	t.Parallel()
	b := newSnapshotFixture(t, `CREATE TABLE outbox (id bigserial PRIMARY KEY, event_id uuid NOT NULL DEFAULT gen_random_uuid(), aggregate_id text NOT NULL,
		aggregate_seq bigint NOT NULL, event_type text NOT NULL, payload jsonb, created_at timestamptz NOT NULL DEFAULT now(), published_at timestamptz);
		INSERT INTO outbox (aggregate_id, aggregate_seq, event_type, payload, published_at) SELECT 'old', i, 'done', '{}', now() FROM generate_series(1, 5) i`)
	b.set("outbox", []map[string]any{{"table": "public.outbox", "topic": "{prefix}.events"}})
	p := b.stream()
	w := b.write(2, 3*time.Millisecond, func(ctx context.Context, conn *pgx.Conn, session, i int) error {
		_, err := conn.Exec(ctx, "INSERT INTO outbox (aggregate_id, aggregate_seq, event_type, payload) VALUES ($1, $2, 'live', $3)", fmt.Sprintf("a%d", session), i, fmt.Sprintf(`{"n":%d}`, i))
		return err
	})
	if r := b.expectVerified(p); r.Tables[0].Kind != "outbox" {
		t.Errorf("kind %q, want outbox", r.Tables[0].Kind)
	}
	w.waitSteps(4)
	w.end()
	b.pg.Exec("UPDATE outbox SET published_at = now() WHERE published_at IS NULL AND id % 2 = 0")
	b.expectVerified(p)

	topic := b.name + ".events"
	log := b.deliveredLog(p)
	event := func(seq int) (id string, r *kgo.Record) {
		id = b.pg.Value("SELECT event_id FROM outbox WHERE aggregate_id = 'a0' AND aggregate_seq = $1", seq)
		for _, x := range log.Records {
			if x.Topic == topic && x.Headers["id"] == id {
				return id, copyRecord(x)
			}
		}
		t.Fatalf("no event %s", id)
		return "", nil
	}
	twice, copied := event(0)
	b.produce(copied)
	_, behind := event(1)
	for i := range behind.Headers {
		if behind.Headers[i].Key == "id" {
			behind.Headers[i].Value = []byte("another")
		}
		if behind.Headers[i].Key == "position" {
			behind.Headers[i].Value = []byte("0000000000000001-0000000000")
		}
	}
	b.produce(behind)
	changed, _ := event(2)
	b.pg.Exec("UPDATE outbox SET payload = '{\"n\":-1}' WHERE event_id = $1", changed)
	b.pg.Exec("UPDATE outbox SET event_id = '00000000-0000-0000-0000-000000000001', published_at = NULL WHERE aggregate_id = 'a0' AND aggregate_seq = 3")
	name := func(id string) string { return strconv.Quote(topic + " " + id) }
	b.expectDifferences(p, "public.outbox", "doubled "+name(twice), "disordered "+name("a0"), "differing "+name(changed), "missing "+name("00000000-0000-0000-0000-000000000001"))
}

// waitRead waits until the tables are read and the checkpoint records that.
func (b *snapshotFixture) waitRead(p *harness.Proc, tables ...string) {
	b.t.Helper()
	for _, table := range tables {
		b.waitTable(p, table, allRows)
		harness.WaitFor(b.t, "a checkpoint in which "+table+" is read", harness.DefaultTimeout, func() (bool, error) {
			return b.progress(table) == checkpoint.TableDone, nil
		})
	}
}

// On an idle server only the background writer causes a flush of WAL that no commit follows.
func TestVerifyDoesNotWaitForAnIdleServerToFlush(t *testing.T) {
	t.Parallel()
	c := newScenario(t, harness.Dedicated()).set(yamlMap{"audit": yamlMap{"enabled": false}})
	c.pg.Exec("CREATE TABLE t (id int PRIMARY KEY) WITH (autovacuum_enabled = off); INSERT INTO t VALUES (1)")
	c.catchUpWithAnchor()
	c.start()
	writer, err := strconv.Atoi(c.pg.Value("SELECT pid FROM pg_stat_activity WHERE backend_type = 'background writer'"))
	if err != nil {
		t.Fatal(err)
	}
	send := func(signal syscall.Signal) {
		if err := syscall.Kill(writer, signal); err != nil {
			t.Fatal(err)
		}
	}
	send(syscall.SIGSTOP)
	defer send(syscall.SIGCONT)
	c.exec(c.session(), "BEGIN; SELECT pg_logical_emit_message(true, 'padding', repeat('x', 20000))")
	if code, out, stderr := c.command("verify", "--timeout", "20s"); code != 0 {
		t.Errorf("exit code %d: %s%s", code, out, stderr)
	}
}
