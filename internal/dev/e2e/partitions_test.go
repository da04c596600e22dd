package e2e

import (
	"encoding/json"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/dev/cdctest"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

// partitionsFixture has a table p with two monthly partitions. A second table, looks, serves to detect catalog polls.
type partitionsFixture struct {
	*snapshotFixture
	looks int
}

const (
	partsAttached = logmsg.PartitionAttached
	partsKept     = logmsg.PartitionRowsKept
)

func newPartitionsFixture(t *testing.T, sql string, options ...harness.PGOption) *partitionsFixture {
	t.Helper()
	b := newSnapshotFixture(t, `CREATE TABLE p (id int, d date, v text, PRIMARY KEY (id, d)) PARTITION BY RANGE (d);
		CREATE TABLE p_jan PARTITION OF p FOR VALUES FROM ('2026-01-01') TO ('2026-02-01');
		CREATE TABLE p_feb PARTITION OF p FOR VALUES FROM ('2026-02-01') TO ('2026-03-01');
		INSERT INTO p VALUES (1, '2026-01-05', 'a'), (2, '2026-02-05', 'b');
		CREATE TABLE looks (id int PRIMARY KEY) PARTITION BY RANGE (id);`+sql, options...)
	b.set("source.tables", []string{"public.p", "public.looks"})
	return &partitionsFixture{snapshotFixture: b}
}

// begin starts the connector and waits until it has read both tables.
func (b *partitionsFixture) begin() *harness.Proc {
	b.t.Helper()
	p := b.stream()
	return p
}

// waitCatalogPoll waits until the connector has seen and handled all current partitions.
func (b *partitionsFixture) waitCatalogPoll(p *harness.Proc) {
	b.t.Helper()
	b.looks++
	b.pg.Exec(fmt.Sprintf(`CREATE TABLE look_%[1]d (id int PRIMARY KEY); INSERT INTO look_%[1]d VALUES (%[1]d);
		ALTER TABLE looks ATTACH PARTITION look_%[1]d FOR VALUES FROM (%[1]d) TO (%[1]d + 1)`, b.looks))
	harness.WaitFor(b.t, "the connector to look at partitions", snapshotTimeout, func() (bool, error) {
		if !p.Running() {
			return false, fmt.Errorf("the connector ended: %s", p.Stderr())
		}
		return b.reads(b.log(), "looks") == b.looks, nil
	})
	b.waitIdle(p)
}

// waitIdle waits until no table read is running or pending.
func (b *partitionsFixture) waitIdle(p *harness.Proc) {
	b.t.Helper()
	harness.WaitFor(b.t, "every snapshot to be done", snapshotTimeout, func() (bool, error) {
		s := b.status(p).Snapshot
		return s.Done == s.Total, nil
	})
}

func (b *partitionsFixture) exec(sql ...string) {
	b.t.Helper()
	for _, s := range sql {
		b.pg.Exec(s)
	}
}

// loggedPartitions returns the names in the partitions field of each log line with the given message.
func (b *partitionsFixture) loggedPartitions(p *harness.Proc, message, field string) (list []string) {
	for _, line := range p.Lines() {
		if line.Field("message") == message && line.Field("table") != "public.looks" {
			list = append(list, line.Field(field))
		}
	}
	return list
}

// wantKeptLogged checks the log lines about rows that stay in the topic, each written as "what: partitions".
func (b *partitionsFixture) wantKeptLogged(p *harness.Proc, want ...string) {
	b.t.Helper()
	harness.WaitFor(b.t, "the kept rows to be logged", snapshotTimeout, func() (bool, error) {
		return len(b.loggedPartitions(p, partsKept, "what")) >= len(want), nil
	})
	what, parts := b.loggedPartitions(p, partsKept, "what"), b.loggedPartitions(p, partsKept, "partitions")
	for i := range what {
		what[i] += ": " + parts[i]
	}
	if !slices.Equal(what, want) {
		b.t.Errorf("said of kept rows: %q, want %q", what, want)
	}
}

// wantRead checks which attached partitions were logged as being read.
func (b *partitionsFixture) wantRead(p *harness.Proc, want ...string) {
	b.t.Helper()
	if got := b.loggedPartitions(p, partsAttached, "partitions"); !slices.Equal(got, want) {
		b.t.Errorf("said of attached partitions: %q, want %q", got, want)
	}
}

// warnings returns the warnings of /status.
func (b *partitionsFixture) warnings(p *harness.Proc) []string {
	b.t.Helper()
	var s struct{ Warnings []string }
	_, body := p.Admin().Get("/status")
	if err := json.Unmarshal([]byte(body), &s); err != nil {
		b.t.Fatal(err)
	}
	return s.Warnings
}

// expectTopicMatchesP checks that the topic of p matches the table.
func (b *partitionsFixture) expectTopicMatchesP(p *harness.Proc) *cdctest.Log {
	b.t.Helper()
	log := b.deliveredLog(p)
	b.expectTopicMatches(log, "", snapTable("p", "id:int4:key d:date:key v:text"))
	return log
}

const partsApril = `CREATE TABLE apr (v text, id int, d date, PRIMARY KEY (id, d)); INSERT INTO apr VALUES ('pre', 9, '2026-04-01'), ('pre', 8, '2026-04-02');`

const partsAttach = `ALTER TABLE p ATTACH PARTITION apr FOR VALUES FROM ('2026-04-01') TO ('2026-05-01')`

// Rows that were written before the ATTACH are read, once, and no other rows with them.
func TestTheRowsOfAnAttachedPartitionAreRead(t *testing.T) {
	t.Parallel()
	b := newPartitionsFixture(t, partsApril)
	b.disableAudit()
	p := b.begin()
	older := b.session()
	execSQL(t, older, "BEGIN; SELECT pg_current_xact_id()") // delays the read until after the changes
	b.exec(partsAttach, "INSERT INTO p VALUES (10, '2026-04-02', 'post'); UPDATE p SET v = 'changed' WHERE id = 8")
	execSQL(t, older, "COMMIT")
	b.waitCatalogPoll(p)
	log := b.expectTopicMatchesP(p)
	if ops := b.ops(log, "p"); ops[1] != "r" || ops[2] != "r" || ops[9] != "r" || !strings.HasPrefix(ops[8], "u") || !strings.HasPrefix(ops[10], "c") {
		t.Errorf("records by id: %v", ops)
	}
	b.wantRead(p, "public.apr")
	b.wantKeptLogged(p)
	if reads := b.gate.seen(rowsOf("p")); !slices.ContainsFunc(reads, func(sql string) bool {
		return strings.Contains(sql, "tableoid IN (") && strings.Contains(sql, "'2026-05-01'::date")
	}) {
		t.Errorf("the rows were not read within the partition's bounds:\n%s", strings.Join(reads, "\n"))
	}
	b.stop(p)
	p = b.start("--until-caught-up")
	if code := p.Wait(snapshotTimeout); code != 0 {
		t.Fatalf("exit code %d", code)
	}
	b.wantRead(p) // not again
}

// One transaction creates, fills and attaches a table. In the catalog, only the order of its commands distinguishes
// it from a table created as a partition.
//
//test:extended
func TestATableFilledAndAttachedInOneTransactionIsRead(t *testing.T) {
	t.Parallel()
	b := newPartitionsFixture(t, "")
	p := b.begin()
	execSQL(t, b.session(), `BEGIN; CREATE TABLE apr (LIKE p); INSERT INTO apr VALUES (9, '2026-04-01', 'pre');`+partsAttach+
		`; INSERT INTO p VALUES (10, '2026-04-02', 'post'); COMMIT`)
	b.waitCatalogPoll(p)
	b.wantOps(b.expectTopicMatchesP(p), "p", 9, 9, "r")
	b.wantRead(p, "public.apr")
}

// A table created as a partition has all its rows in the stream, so it is neither read nor logged. The same holds
// for a table that is attached empty.
func TestNewPartitionsAreNeitherReadNorLogged(t *testing.T) {
	t.Parallel()
	b := newPartitionsFixture(t, "")
	p := b.begin()
	b.exec("CREATE TABLE p_default PARTITION OF p DEFAULT; INSERT INTO p VALUES (5, '2030-01-01', 'x')",
		"CREATE TABLE p_apr PARTITION OF p FOR VALUES FROM ('2026-04-01') TO ('2026-05-01'); INSERT INTO p VALUES (6, '2026-04-01', 'x')",
		"CREATE TABLE p_may PARTITION OF p FOR VALUES FROM ('2026-05-01') TO ('2026-06-01') PARTITION BY LIST (id)",
		"CREATE TABLE p_may_7 PARTITION OF p_may FOR VALUES IN (7); INSERT INTO p VALUES (7, '2026-05-01', 'x')",
		"CREATE TABLE jun (LIKE p INCLUDING ALL); ALTER TABLE p ATTACH PARTITION jun FOR VALUES FROM ('2026-06-01') TO ('2026-07-01'); INSERT INTO p VALUES (8, '2026-06-01', 'x')")
	execSQL(t, b.session(), `BEGIN; SAVEPOINT s; CREATE TABLE p_jul PARTITION OF p FOR VALUES FROM ('2026-07-01') TO ('2026-08-01');
		RELEASE s; INSERT INTO p VALUES (9, '2026-07-01', 'x'); COMMIT`)
	b.waitCatalogPoll(p)
	log := b.expectTopicMatchesP(p)
	b.wantOps(log, "p", 5, 7, "c")
	b.wantOps(log, "p", 9, 9, "c")
	b.stop(p)
	b.exec("CREATE TABLE p_sep PARTITION OF p FOR VALUES FROM ('2026-09-01') TO ('2026-10-01'); INSERT INTO p VALUES (11, '2026-09-01', 'x')")
	p = b.stream()
	b.waitCatalogPoll(p)
	b.wantOps(b.expectTopicMatchesP(p), "p", 11, 11, "c")
	b.wantRead(p)
	b.wantKeptLogged(p)
}

// Partitions attached or detached while the connector is down are detected at restart.
func TestPartitionsThatChangeWhileStopped(t *testing.T) {
	t.Parallel()
	b := newPartitionsFixture(t, partsApril)
	b.set("source.dropped-partitions", yamlMap{"public.p": "keep"})
	p := b.begin()
	b.waitCatalogPoll(p)
	b.stop(p)
	b.exec(partsAttach, "ALTER TABLE p DETACH PARTITION p_feb; TRUNCATE p_jan")
	p = b.start("--until-caught-up")
	if code := p.Wait(snapshotTimeout); code != 0 {
		t.Fatalf("exit code %d", code)
	}
	b.wantOps(b.log(), "p", 8, 9, "r")
	b.wantRead(p, "public.apr")
	b.wantKeptLogged(p, "detached: public.p_feb", "truncated: public.p_jan")

	// The same partition is attached again. Changes made while it was detached are not in the stream.
	b.exec("ALTER TABLE p DETACH PARTITION apr; INSERT INTO apr VALUES ('while', 7, '2026-04-03'); UPDATE apr SET v = 'while' WHERE id = 8; DELETE FROM apr WHERE id = 9;" + partsAttach)
	p = b.stream()
	b.waitCatalogPoll(p)
	log := b.deliveredLog(p)
	b.wantOps(log, "p", 7, 7, "r")
	b.wantOps(log, "p", 8, 8, "rr")
	b.wantRead(p, "public.apr")
	b.wantKeptLogged(p, "detached and attached again: public.apr")
	b.mustRequestSnapshot(p, "--table", "public.p", "--replace")
	b.waitReplaced(p)
	b.expectTopicMatchesP(p)
}

// The rows of removed partitions stay. They look like those of a truncated one, whose deletes therefore wait.
func TestDetachedAndDroppedPartitionsKeepTheirRowsUntilAnApproval(t *testing.T) {
	t.Parallel()
	b := newPartitionsFixture(t, `CREATE TABLE p_mar PARTITION OF p FOR VALUES FROM ('2026-03-01') TO ('2026-04-01');
		INSERT INTO p VALUES (3, '2026-03-01', 'c')`)
	p := b.begin()
	execSQL(t, b.session(), "ALTER TABLE p DETACH PARTITION p_mar CONCURRENTLY")
	b.exec("DROP TABLE p_jan", "INSERT INTO p_mar VALUES (4, '2026-03-02', 'gone')")
	b.waitCatalogPoll(p)
	b.wantKeptLogged(p, "detached: public.p_mar", "dropped: public.p_jan")
	if warnings := b.warnings(p); len(warnings) > 0 {
		t.Errorf("warnings of /status: %q", warnings)
	}
	b.exec("TRUNCATE p_feb")
	p.WaitLog(snapshotTimeout, exactMessage(logmsg.DeletesWait))
	if slices.ContainsFunc(b.records(b.deliveredLog(p), "p"), func(r snapRecord) bool { return r.Op == "d" }) {
		t.Error("a key is deleted without approval")
	}
	b.mustRequestSnapshot(p, "--table", "public.p", "--approve")
	harness.WaitFor(t, "the warnings to end", longTimeout, func() (bool, error) { return len(b.warnings(p)) == 0, nil })
	b.expectTopicMatchesP(p)
}

func (b *partitionsFixture) waitReplaced(p *harness.Proc) {
	b.t.Helper()
	harness.WaitFor(b.t, "the table to be emptied", snapshotTimeout, func() (bool, error) {
		return slices.ContainsFunc(b.records(b.log(), "p"), func(r snapRecord) bool { return r.Op == "t" && r.Source.Snapshot }), nil
	})
	b.waitIdle(p)
}

// The stream contains TRUNCATE of the root but not of a leaf. Rewriting a leaf with its rows removes nothing.
func TestTruncatedPartitionsLoseTheirRowsButRewrittenOnesDoNot(t *testing.T) {
	t.Parallel()
	b := newPartitionsFixture(t, "CREATE TABLE p_mar PARTITION OF p FOR VALUES FROM ('2026-03-01') TO ('2026-04-01'); INSERT INTO p VALUES (3, '2026-03-01', 'c')",
		harness.Dedicated()) // a transaction of another test would leave open what the ALTER TABLE below did
	p := b.begin()
	b.exec("VACUUM FULL p_jan", "CLUSTER p_feb USING p_feb_pkey", "ALTER TABLE p ALTER v TYPE varchar(9)", "ALTER TABLE p ALTER v TYPE text USING v || ''")
	b.waitCatalogPoll(p)
	b.expectVerified(p, "--table", "public.p") // waits for the connector's comparison, which would repair what follows
	for i, sql := range []string{"TRUNCATE p_mar", "TRUNCATE p_jan; INSERT INTO p VALUES (4, '2026-01-06', 'new')"} {
		b.exec(sql)
		harness.WaitFor(t, "the deletes after "+sql, snapshotTimeout, func() (bool, error) {
			return len(b.loggedPartitions(p, logmsg.DifferenceSent, "deletes")) == i+1, nil
		})
		b.expectTopicMatchesP(p)
	}
	b.wantKeptLogged(p)

	b.exec("TRUNCATE p")
	b.waitCatalogPoll(p)
	execSQL(t, b.session(), "BEGIN; SAVEPOINT s; TRUNCATE p; RELEASE s; INSERT INTO p VALUES (5, '2026-01-06', 'new'); COMMIT")
	b.waitCatalogPoll(p)
	b.expectVerified(p, "--table", "public.p") // the catalog has the savepoint's xid, so the connector compares too
	if len(b.warnings(p)) != 0 {
		t.Errorf("the whole table was truncated, and that is in the stream; warnings: %q", b.warnings(p))
	}
	log := b.expectTopicMatchesP(p)
	truncates := map[int32]int{}
	for _, r := range b.records(log, "p") {
		if r.Op == "t" {
			truncates[r.Partition]++
		}
	}
	if len(truncates) != 6 || truncates[0] != 2 || truncates[5] != 2 {
		t.Errorf("truncates by partition of the topic: %v, want 2 in each of 6", truncates)
	}
	b.stop(p)
	b.exec("TRUNCATE p")
	p = b.stream()
	b.waitCatalogPoll(p)
	b.wantKeptLogged(p)
	b.expectTopicMatchesP(p)
}

// Attaching or detaching a partition tree affects the rows of all its leaves.
//
//test:extended
func TestTreesOfPartitionsAreAttachedAndDetached(t *testing.T) {
	t.Parallel()
	b := newPartitionsFixture(t, `CREATE TABLE q2 (id int, d date, v text, PRIMARY KEY (id, d)) PARTITION BY RANGE (d);
		CREATE TABLE q2_apr PARTITION OF q2 FOR VALUES FROM ('2026-04-01') TO ('2026-05-01');
		CREATE TABLE q2_may PARTITION OF q2 FOR VALUES FROM ('2026-05-01') TO ('2026-06-01');
		INSERT INTO q2 VALUES (21, '2026-04-01', 'x'), (22, '2026-05-01', 'y')`)
	p := b.begin()
	b.exec("ALTER TABLE p ATTACH PARTITION q2 FOR VALUES FROM ('2026-04-01') TO ('2026-07-01')")
	b.waitCatalogPoll(p)
	b.wantOps(b.expectTopicMatchesP(p), "p", 21, 22, "r")
	b.wantRead(p, "public.q2_apr, public.q2_may")
	b.exec("CREATE TABLE q2_jun PARTITION OF q2 FOR VALUES FROM ('2026-06-01') TO ('2026-07-01'); INSERT INTO p VALUES (23, '2026-06-01', 'z')")
	b.waitCatalogPoll(p)
	b.wantOps(b.expectTopicMatchesP(p), "p", 23, 23, "c")
	b.wantRead(p, "public.q2_apr, public.q2_may")
	b.exec("ALTER TABLE p DETACH PARTITION q2")
	b.waitCatalogPoll(p)
	b.wantKeptLogged(p, "detached: public.q2_apr, public.q2_jun, public.q2_may")
}

// Like every read, this one waits for older transactions. A kill during the wait does not cancel it.
func TestTheReadOfAnAttachedPartitionOutlivesAKill(t *testing.T) {
	t.Parallel()
	b := newPartitionsFixture(t, partsApril)
	p := b.begin()
	open := b.session()
	execSQL(t, open, "BEGIN; SELECT pg_current_xact_id()")
	b.exec(partsAttach)
	p.WaitLog(snapshotTimeout, harness.Field("message", logmsg.SnapshotWaits))
	deferred := harness.DefaultMajor(t) == 14 // it schedules the read only after the wait, with a new walsender
	if !deferred {
		p.WaitLog(snapshotTimeout, exactMessage(partsAttached))
		harness.WaitFor(t, "a checkpoint with the pending read", longTimeout, func() (bool, error) {
			return b.progress("public.p") != checkpoint.TableDone, nil
		})
	}
	p.Kill()
	b.exec("UPDATE p SET v = 'changed' WHERE id = 8")
	p = b.streamUnsettled(readWaitsForTxn)
	execSQL(t, open, "COMMIT")
	p.WaitLog(snapshotTimeout, exactMessage(logmsg.TableRead))
	b.waitTable(p, "public.p", allRows)
	log := b.expectTopicMatchesP(p)
	b.wantOps(log, "p", 9, 9, "r")
	if !deferred {
		b.wantRead(p) // the previous instance logged it
	}
}

// With publish_via_partition_root off each leaf is a table of its own.
func TestPartitionsPublishedUnderTheirOwnNames(t *testing.T) {
	t.Parallel()
	b := newPartitionsFixture(t, "CREATE PUBLICATION leaves FOR TABLE p")
	b.set("source.tables", []string{"public.p*", "public.ap?"}) // apr comes later
	b.set("source.publication", "leaves")
	b.set("source.publication-mode", "existing")
	p := b.stream()
	b.exec("CREATE TABLE p_mar PARTITION OF p FOR VALUES FROM ('2026-03-01') TO ('2026-04-01'); INSERT INTO p VALUES (3, '2026-03-01', 'c')", partsApril, partsAttach)
	b.waitTable(p, "public.apr", allRows)
	b.waitTable(p, "public.p_mar", allRows)
	b.stop(p)
	// Between two catalog polls, so the table never appears to be missing.
	b.exec("ALTER TABLE p DETACH PARTITION apr; UPDATE apr SET v = 'while' WHERE id = 8; INSERT INTO apr VALUES ('while', 7, '2026-04-03');" + partsAttach)
	p = b.start("--until-caught-up")
	if code := p.Wait(snapshotTimeout); code != 0 {
		t.Fatalf("exit code %d", code)
	}
	log := b.log()
	for _, table := range []string{"p_jan", "p_feb", "p_mar"} {
		b.expectTopicMatches(log, "", snapTable(table, "id:int4:key d:date:key v:text"))
	}
	b.expectTopicMatches(log, "", snapTable("apr", "v:text id:int4:key d:date:key"))
	if n := len(b.records(log, "p")); n > 0 {
		t.Errorf("%d records in the topic of the root", n)
	}
	b.wantOps(log, "apr", 7, 7, "r")
}

// Rows that cannot be read on their own are reported, never silently omitted.
func TestAttachedRowsThatAreNotRead(t *testing.T) {
	t.Parallel()
	attachRowsThatAreNotRead(t, harness.DefaultMajor(t))
}

// Its reads of partitioned tables wait for a new walsender. A repair's read would not outlast that.
func TestAttachedRowsAreRepairedOnPostgreSQL14(t *testing.T) {
	t.Parallel()
	attachRowsThatAreNotRead(t, 14)
}

func attachRowsThatAreNotRead(t *testing.T, major int) {
	b := newPartitionsFixture(t, `CREATE TABLE k (id int, v text) PARTITION BY RANGE (id); ALTER TABLE k REPLICA IDENTITY FULL;
		CREATE TABLE k_1 PARTITION OF k FOR VALUES FROM (0) TO (10); INSERT INTO k VALUES (1, 'x');
		CREATE TABLE k_2 (id int, v text); INSERT INTO k_2 VALUES (11, 'y');
		CREATE TABLE ev (event_id uuid, at timestamptz, event_type text, aggregate_id text, payload json, PRIMARY KEY (event_id, at)) PARTITION BY RANGE (at);
		CREATE TABLE ev_1 PARTITION OF ev FOR VALUES FROM ('2026-01-01') TO ('2026-02-01');
		CREATE TABLE ev_2 (LIKE ev INCLUDING ALL); INSERT INTO ev_2 VALUES (gen_random_uuid(), '2026-02-02', 'made', 'a', '{}')`,
		harness.Major(major))
	b.set("source.tables", []string{"public.p", "public.looks", "public.k"})
	b.set("source.keyless", "inserts")
	b.set("outbox", []map[string]any{{"table": "public.ev", "topic": b.name + ".ev", "snapshot": "all"}})
	p := b.begin()
	b.exec("ALTER TABLE k ATTACH PARTITION k_2 FOR VALUES FROM (10) TO (20); ALTER TABLE ev ATTACH PARTITION ev_2 FOR VALUES FROM ('2026-02-01') TO ('2026-03-01')",
		"CREATE TABLE ev_3 PARTITION OF ev FOR VALUES FROM ('2026-03-01') TO ('2026-04-01'); INSERT INTO ev VALUES (gen_random_uuid(), '2026-03-02', 'made', 'b', '{}'); DROP TABLE ev_1")
	p.WaitLog(snapshotTimeout, exactMessage(logmsg.OutboxPartitionNotSent))
	b.waitCatalogPoll(p)
	warnings := b.warnings(p)
	for _, want := range []string{
		"public.k_2 was attached to public.k, which can only be read whole: its existing rows are missing; repair with: walrelay snapshot -c FILE --table public.k --replace",
		"public.ev_2 was attached to outbox table public.ev: its existing rows are not sent as events",
	} {
		if !slices.ContainsFunc(warnings, func(w string) bool { return strings.HasPrefix(w, want) }) {
			t.Errorf("warnings %q lack %q", warnings, want)
		}
	}
	if strings.Contains(strings.Join(warnings, "\n"), "ev_1") || strings.Contains(strings.Join(warnings, "\n"), "ev_3") {
		t.Errorf("warnings: %q", warnings)
	}
	events := 0
	for _, r := range b.log().Records {
		if r.Topic == b.name+".ev" {
			events++
		}
	}
	if events != 1 {
		t.Errorf("%d events, want 1", events)
	}

	// The commands in the warning send the one event that is missing, and end the warning.
	aboutOutbox := func(w string) bool { return strings.Contains(w, "outbox table") }
	for clause := range strings.SplitSeq(warnings[slices.IndexFunc(warnings, aboutOutbox)], "; ") {
		if _, command, ok := strings.Cut(clause, ": walrelay "); ok {
			typed := strings.NewReplacer("FILE", p.ConfigFile, "CONDITION", "true --yes", "dismiss", "dismiss --yes")
			args := strings.Fields(typed.Replace(command))
			if out, err := exec.CommandContext(t.Context(), harness.Binary(t), args...).CombinedOutput(); err != nil {
				t.Fatalf("%s: %v: %s", command, err, out)
			}
		}
	}
	harness.WaitFor(t, "the warning to end", snapshotTimeout, func() (bool, error) {
		return !slices.ContainsFunc(b.warnings(p), aboutOutbox), nil
	})
	if n := len(b.kafka.Committed(t, b.name+".ev")); n != 2 {
		t.Errorf("%d events after the repair, want 2", n)
	}
}

// The catalog does not show whether the rows of a partition are older than its attachment. Their events do.
//
//test:extended
func TestAPartitionThatWasAttachedEmptyToAnOutboxLeavesNoWarning(t *testing.T) {
	t.Parallel()
	b := newPartitionsFixture(t, `CREATE TABLE ev (id bigserial, day int, event_type text DEFAULT 'made', payload text,
			published_at timestamptz, PRIMARY KEY (id, day)) PARTITION BY LIST (day);
		CREATE TABLE ev_1 PARTITION OF ev FOR VALUES IN (1); INSERT INTO ev (day, payload) VALUES (1, 'a')`,
		harness.Major(max(15, harness.DefaultMajor(t)))) // 14 may skip events after a comparison, so it warns
	b.set("outbox", []map[string]any{{"table": "public.ev", "topic": b.name + ".ev", "after": "mark"}})
	p := b.begin()
	b.stop(p)
	b.exec("CREATE TABLE ev_2 (LIKE ev INCLUDING ALL); ALTER TABLE ev ATTACH PARTITION ev_2 FOR VALUES IN (2)",
		"INSERT INTO ev (day, payload) VALUES (2, 'b')")
	p = b.start()
	p.WaitLog(snapshotTimeout, exactMessage(logmsg.TableUnchanged))
	wantLogged(t, p, harness.Message("checking that each row has its event"))
	b.waitCatalogPoll(p)
	if warnings := b.warnings(p); len(warnings) > 0 {
		t.Errorf("warnings: %q", warnings)
	}
	if n := len(b.kafka.Committed(t, b.name+".ev")); n != 2 {
		t.Errorf("%d events, want 2", n)
	}
}
