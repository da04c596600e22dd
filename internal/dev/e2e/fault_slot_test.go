package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/replication"
)

// writeOtherDatabase writes WAL in another database of the same server.
func writeOtherDatabase(neighbour *harness.PG, megabytes int) {
	neighbour.Exec(`CREATE TABLE IF NOT EXISTS filler (v text)`)
	neighbour.Exec(fmt.Sprintf(`INSERT INTO filler SELECT repeat(md5(g::text), 32) FROM generate_series(1, %d) g`, megabytes*1000))
}

func TestAKeepaliveDoesNotRaiseTheConfirmWhileSomethingIsUnacknowledged(t *testing.T) {
	t.Parallel()
	timeout := shortSenderTimeout()
	k := harness.Kafka(t, harness.OwnKafka())
	b := newFixtureOn(t, harness.Postgres(t, timeout), k)
	neighbour := harness.Postgres(t, timeout)
	if neighbour.Server != b.pg.Server {
		t.Fatal("the neighbour is on another server")
	}
	b.pg.Exec(faultTable)
	p := b.stream()
	sender := b.walsender()
	k.Pause(0)
	before := b.lsn(`SELECT pg_current_wal_insert_lsn()`)
	b.pg.Exec(`INSERT INTO t SELECT generate_series(1, 10)`)
	writeOtherDatabase(neighbour, 5)
	neighbour.Exec(`CHECKPOINT`)
	replies := map[string]bool{}
	for began := time.Now(); len(replies) < 6 || time.Since(began) < 2*senderTimeout; {
		<-time.After(sampleInterval)
		if time.Since(began) > longTimeout {
			t.Fatalf("%d status updates in %s", len(replies), longTimeout)
		}
		row := b.pg.Query(`SELECT reply_time, sent_lsn FROM pg_stat_replication WHERE pid = $1`, sender)
		if len(row) != 1 {
			t.Fatal("the walsender has given up: no status updates came")
		}
		replies[row[0][0]] = true
		if at := b.confirmed(); at > before {
			t.Fatalf("confirmed %s, but Kafka has been paused since %s", at, before)
		}
	}
	p.Kill()
	k.Resume(0)
	p = b.stream()
	b.wantIDs("t", idRange(1, 10))
	b.stop(p)
}

func TestACleanStopLeavesNothingToRepeat(t *testing.T) {
	t.Parallel()
	b := newFixture(t, faultTable)
	neighbour := harness.Postgres(t)
	p := b.stream()
	b.pg.Exec(`INSERT INTO t SELECT generate_series(1, 100)`)
	b.wantIDs("t", idRange(1, 100))
	b.stop(p)
	confirmed, position := b.confirmed(), b.positionRecord().Position
	if confirmed < position.LSN || position.CommitLSN.IsZero() || confirmed <= position.CommitLSN {
		t.Errorf("confirmed %s after the stop, the checkpoint is %s", confirmed, position)
	}
	p = b.stream()
	writeOtherDatabase(neighbour, 1)
	harness.WaitFor(t, "the slot to move on", longTimeout, func() (bool, error) { return b.confirmed() > confirmed, nil })
	if n := sumMetric(p.Admin().Metrics(), "walrelay_records_total", `outcome="delivered"`); n != 0 {
		t.Errorf("%f records delivered again", n)
	}
	b.stop(p)
	if n := len(b.kafka.Committed(t, b.topic("t"))); n != 100 {
		t.Errorf("%d records", n)
	}
}

func TestTheSlotOfAnIdleDatabaseFollowsABusyNeighbour(t *testing.T) {
	t.Parallel()
	b := newFixture(t, faultTable)
	neighbour := harness.Postgres(t)
	p := b.stream()
	writeOtherDatabase(neighbour, 60)
	const limit = 16 << 20
	end := b.lsn(`SELECT pg_current_wal_lsn()`)
	harness.WaitFor(t, "the slot to follow", longTimeout, func() (bool, error) {
		<-time.After(sampleInterval)
		neighbour.Exec(`CHECKPOINT`) // otherwise the server offers a new restart_lsn only every 15 s
		at := b.confirmed()
		b.expectDurable(at)
		return at+limit > end && p.Admin().Metrics()["walrelay_slot_retained_wal_bytes"] < limit, nil
	})
	if got := b.pg.Value(`SELECT string_agg(relname, ' ') FROM pg_stat_user_tables`); got != "t" {
		t.Errorf("tables in the source database: %s", got)
	}
	if n := b.pg.Value(`SELECT count(*) FROM t`); n != "0" {
		t.Errorf("%s rows in the source table", n)
	}
	b.stop(p)
}

func TestWriteFlushAndApplyFollowTheCheckpoint(t *testing.T) {
	t.Parallel()
	b := newFixture(t, faultTable)
	neighbour := harness.Postgres(t)
	p := b.start()
	started := b.slot()
	samples, checked := 0, checkpoint.LSN(0)
	sample := func() {
		// In state catchup, sent_lsn starts at restart_lsn, which is below the confirmed LSN.
		rows := b.pg.Query(`SELECT sent_lsn, coalesce(write_lsn, '0/0'), coalesce(flush_lsn, '0/0'), coalesce(replay_lsn, '0/0') FROM pg_stat_replication
			WHERE pid = (SELECT active_pid FROM pg_replication_slots WHERE slot_name = $1) AND state = 'streaming'`, started)
		if len(rows) != 1 {
			return
		}
		samples++
		var at [4]checkpoint.LSN
		for i, text := range rows[0] {
			lsn, err := checkpoint.ParseLSN(text)
			if err != nil {
				t.Fatal(err)
			}
			at[i] = lsn
		}
		if max(at[1], at[2], at[3]) > at[0] {
			t.Errorf("write %s, flush %s or replay %s is above what was sent, %s", at[1], at[2], at[3], at[0])
		}
		if durable := max(at[2], at[3]); durable > checked {
			checked = durable
			b.expectDurable(durable)
		}
	}
	harness.WaitFor(t, "the walsender", longTimeout, func() (bool, error) { sample(); return samples > 0, nil })
	end := b.lsn(`SELECT pg_current_wal_insert_lsn()`)
	writeOtherDatabase(neighbour, 40)
	harness.WaitFor(t, "the slot to pass what was written elsewhere", longTimeout, func() (bool, error) {
		sample()
		return samples > 20 && b.confirmed() > end+(30<<20), nil
	})
	b.stop(p)
}

func TestARecreatedSlotIsRefused(t *testing.T) {
	t.Parallel()
	b := newFixture(t, faultTable)
	p := b.stream()
	b.pg.Exec(`INSERT INTO t SELECT generate_series(1, 10)`)
	b.wantIDs("t", idRange(1, 10))
	b.stop(p)
	position := b.positionRecord().Position.LSN
	b.pg.Exec(`SELECT pg_drop_replication_slot($1)`, b.slot())
	b.pg.Exec(`INSERT INTO t SELECT generate_series(11, 20)`)
	b.pg.Exec(`SELECT pg_create_logical_replication_slot($1, 'pgoutput')`, b.slot())
	texts := []string{b.slot(), b.confirmed().String(), position.String(), "may be missing", "walrelay recover"}
	b.expectRefusal(b.start(), texts...)
	b.pg.Exec(`INSERT INTO t VALUES (21)`)
	b.expectRefusal(b.start(), texts...)
	if n := len(b.kafka.Committed(t, b.topic("t"))); n != 10 {
		t.Errorf("%d records after the refusals", n)
	}
	if at := b.positionRecord().Position.LSN; at != position {
		t.Errorf("the checkpoint went from %s to %s", position, at)
	}
}

func TestASlotThatWasAdvancedByHandIsRefused(t *testing.T) {
	t.Parallel()
	b := newFixture(t, faultTable)
	p := b.stream()
	b.pg.Exec(`INSERT INTO t SELECT generate_series(1, 10)`)
	b.wantIDs("t", idRange(1, 10))
	b.stop(p)
	position := b.positionRecord().Position.LSN
	b.pg.Exec(`INSERT INTO t SELECT generate_series(11, 20)`)
	b.pg.Exec(`SELECT pg_replication_slot_advance($1, pg_current_wal_lsn())`, b.slot())
	confirmed := b.confirmed()
	if confirmed <= position {
		t.Fatalf("the slot is at %s, the checkpoint at %s", confirmed, position)
	}
	b.expectRefusal(b.start(), b.slot(), confirmed.String(), position.String(), fmt.Sprintf("%d bytes", uint64(confirmed-position)))
	if n := len(b.kafka.Committed(t, b.topic("t"))); n != 10 {
		t.Errorf("%d records after the refusal", n)
	}
}

func TestASlotThatIsOlderThanItsPublicationIsRefused(t *testing.T) {
	t.Parallel()
	t.Run("managed", func(t *testing.T) {
		t.Parallel()
		b := newFixture(t, faultTable)
		b.pg.Exec(`SELECT pg_create_logical_replication_slot($1, 'pgoutput')`, b.slot())
		b.pg.Exec(`INSERT INTO t VALUES (1)`)
		b.expectRefusal(b.start(), b.slot(), "a slot cannot be used with a publication created after it", "walrelay slot drop -c /")
		if n := b.pg.Value(`SELECT count(*) FROM pg_publication`); n != "0" {
			t.Errorf("%s publications were made", n)
		}
	})
	t.Run("existing", func(t *testing.T) {
		t.Parallel()
		b := newFixture(t, faultTable)
		b.set("source.publication-mode", "existing")
		b.pg.Exec(`SELECT pg_create_logical_replication_slot($1, 'pgoutput')`, b.slot())
		b.pg.Exec(`INSERT INTO t VALUES (1)`)
		b.pg.Exec(`CREATE PUBLICATION ` + b.slot() + ` FOR TABLE t`)
		b.expectRefusal(b.start(), b.slot(), "a slot cannot be used with a publication created after it")
	})
}

func TestAStaleWalsenderIsWaitedOut(t *testing.T) {
	t.Parallel()
	b, w := newKafkaGateFixture(t, faultTable)
	proxy := harness.StartProxy(t, b.pg.Server.Addr())
	b.set("source.dsn", b.pg.ProxyDSN(proxy.Addr()))
	p := b.stream()
	b.pg.Exec(`INSERT INTO t VALUES (1)`)
	b.wantIDs("t", []int{1})
	sender := b.walsender()
	proxy.Blackhole()
	lost := p
	lost.Pause() // a kill could reset the connection, which the proxy would pass on
	if b.walsender() != sender {
		t.Fatal("the stale walsender has let go at once")
	}
	fences := w.count(faultKeyInitPID)
	b.set("source.dsn", b.pg.DSN()) // bypass the proxy
	p = b.start()
	p.WaitLog(longTimeout, harness.Message(logmsg.SlotStandby), harness.Text(sender))
	b.waitPhase(p, "standby")
	if code, body := p.Admin().Get("/readyz"); code != 200 || !strings.Contains(body, `"role":"standby"`) {
		t.Errorf("/readyz: %d %s", code, body)
	}
	if n := w.count(faultKeyInitPID); n != fences {
		t.Errorf("%d InitProducerId while another one held the slot", n-fences)
	}
	lost.Kill()
	proxy.Cut() // the walsender exits, as it would after its timeout
	waitStreaming(p)
	b.pg.Exec(`INSERT INTO t VALUES (2)`)
	b.wantIDs("t", []int{1, 2})
	// After a restart, a temporary copy of the anchor slot may exist for a moment.
	b.pg.WaitValue("1", `SELECT count(*) FROM pg_replication_slots WHERE database = current_database() AND slot_name NOT LIKE '%_anchor'`)
	b.stop(p)
}

func TestANarrowedSetOfTablesNarrowsThePublication(t *testing.T) {
	t.Parallel()
	b := newFixture(t, `CREATE TABLE a (id int PRIMARY KEY); CREATE TABLE b (id int PRIMARY KEY)`)
	b.set("source.tables", []string{"public.*"})
	b.stop(b.stream())
	b.set("source.tables", []string{"public.a"})
	p := b.stream()
	p.WaitLog(longTimeout, exactMessage(logmsg.TableRemoved), harness.Field("table", "public.b"))
	if got := b.pg.Value(`SELECT string_agg(tablename, ' ') FROM pg_publication_tables WHERE pubname = $1`, b.slot()); got != "a" {
		t.Errorf("published: %s", got)
	}
	b.pg.Exec(`INSERT INTO b VALUES (1)`)
	b.pg.Exec(`INSERT INTO a VALUES (1)`)
	b.wantIDs("a", []int{1})
	if n := len(b.kafka.Committed(t, b.topic("b"))); n != 0 {
		t.Errorf("%d records of b", n)
	}
	b.stop(p)
}

func TestAnExistingPublicationIsLeftAloneAndTheRestIsExcluded(t *testing.T) {
	t.Parallel()
	b := newFixture(t, `CREATE TABLE a (id int PRIMARY KEY); CREATE TABLE b (id int PRIMARY KEY); CREATE PUBLICATION mine FOR TABLE a, b`)
	b.set("source.publication-mode", "existing")
	b.set("source.publication", "mine")
	b.set("source.tables", []string{"public.a"})
	p := b.stream()
	b.pg.Exec(`INSERT INTO b VALUES (1)`)
	b.pg.Exec(`INSERT INTO a VALUES (1)`)
	b.wantIDs("a", []int{1})
	if got := b.pg.Value(`SELECT string_agg(tablename, ' ' ORDER BY tablename) FROM pg_publication_tables WHERE pubname = 'mine'`); got != "a b" {
		t.Errorf("published: %s", got)
	}
	harness.WaitFor(t, "b's change to be counted as excluded", longTimeout, func() (bool, error) {
		m := p.Admin().Metrics()
		return sumMetric(m, "walrelay_records_total", `outcome="excluded"`) == 1 && sumMetric(m, "walrelay_records_total", `outcome="delivered"`) == 1, nil
	})
	b.stop(p)
}

func TestARecreatedTableIsPublishedAgain(t *testing.T) {
	t.Parallel()
	b := newFixture(t, `CREATE TABLE e (id int PRIMARY KEY)`)
	b.streamOnly(rowsStayUnsent)
	p := b.stream()
	b.pg.Exec(`INSERT INTO e VALUES (1)`)
	b.wantIDs("e", []int{1})
	b.pg.Exec(`DROP TABLE e; CREATE TABLE e (id int PRIMARY KEY); INSERT INTO e VALUES (2)`)
	line := p.WaitLog(longTimeout, harness.Message(logmsg.TableStreamedOnly), harness.Field("table", "public.e"))
	if line.Level() != "warn" || !strings.Contains(line.Message(), "its existing rows are not sent") {
		t.Errorf("the warning: %s", line.Raw)
	}
	if got := b.pg.Value(`SELECT string_agg(tablename, ' ') FROM pg_publication_tables WHERE pubname = $1`, b.slot()); got != "e" {
		t.Errorf("published: %s", got)
	}
	b.pg.Exec(`INSERT INTO e VALUES (3)`)
	b.wantIDs("e", []int{1, 3}) // only a snapshot would send 2
	b.stop(p)
}

func TestATableThatLeftAnExistingPublicationIsSetAside(t *testing.T) {
	t.Parallel()
	b := newFixture(t, `CREATE TABLE e (id int PRIMARY KEY); CREATE PUBLICATION mine FOR TABLE e`)
	b.streamOnly(repairAddsRecords)
	b.set("source.publication-mode", "existing")
	b.set("source.publication", "mine")
	p := b.stream()
	b.pg.Exec(`INSERT INTO e VALUES (1)`)
	b.wantIDs("e", []int{1})
	b.pg.Exec(`DROP TABLE e; CREATE TABLE e (id int PRIMARY KEY); INSERT INTO e VALUES (2)`)
	wantLine(t, p.WaitLog(longTimeout, hasCode(problem.SetAside), harness.Field("table", "public.e")),
		harness.Text("configured but not published"))
	if code, body := p.Admin().Get("/readyz"); code != 503 || !strings.Contains(body, "public.e") {
		t.Errorf("/readyz: %d %s", code, body)
	}
	b.stop(p)
	// The next start also tolerates it, and it recovers automatically.
	p = b.stream()
	if code, body := p.Admin().Get("/readyz"); code != 503 || !strings.Contains(body, "public.e") {
		t.Errorf("/readyz after a restart: %d %s", code, body)
	}
	b.pg.Exec(b.waitAside(p, "public.e", "not published").Remedy)
	b.waitNoAside(p)
	if code, body := p.Admin().Get("/readyz"); code != 200 {
		t.Errorf("/readyz afterwards: %d %s", code, body)
	}
	b.stop(p)
}

func TestATableWithoutIdentityIsRefusedBeforeAnythingIsMade(t *testing.T) {
	t.Parallel()
	b := newFixture(t, `CREATE TABLE npk (a int, b text); INSERT INTO npk VALUES (1, 'x')`)
	b.streamOnly(rowsStayUnsent)
	b.set("source.tables", []string{"public.npk"})
	b.expectRefusal(b.start(), "public.npk", "source.tables", "REPLICA IDENTITY FULL", "keyless: inserts")
	if n := b.pg.Value(`SELECT (SELECT count(*) FROM pg_publication) + (SELECT count(*) FROM pg_replication_slots WHERE database = current_database())`); n != "0" {
		t.Errorf("%s publications and slots were made", n)
	}
	b.pg.Exec(`UPDATE npk SET b = 'y'`)

	b.set("source.keyless", "inserts")
	p := b.stream()
	if got := b.pg.Value(`SELECT pubname FROM pg_publication_tables WHERE tablename = 'npk'`); got != b.slot()+"_insert" {
		t.Errorf("npk is in publication %s", got)
	}
	b.pg.Exec(`UPDATE npk SET b = 'z'`)
	b.pg.Exec(`INSERT INTO npk VALUES (2, 'n')`)
	if n := len(b.kafka.WaitCommitted(t, b.topic("npk"), 1)); n != 1 {
		t.Errorf("%d records, want the insert's alone", n)
	}
	b.stop(p)
	wantLogged(t, p, harness.Text("public.npk"), harness.Text("updates"), harness.Text("not captured"))
}

func TestInvalidTableSettingsAreRefusedBeforeAnythingIsCreated(t *testing.T) {
	t.Parallel()
	b := newFixture(t, `CREATE TABLE outbox (id int PRIMARY KEY, foo text); CREATE TABLE k (a int PRIMARY KEY, b text)`)
	b.set("outbox", []map[string]any{{"table": "public.outbox"}})
	b.set("source.keys", map[string][]string{"public.k": {"b"}})
	nothing := func() {
		t.Helper()
		if n := b.pg.Value(`SELECT (SELECT count(*) FROM pg_publication) + (SELECT count(*) FROM pg_replication_slots WHERE database = current_database())`); n != "0" {
			t.Errorf("%s publications and slots were made", n)
		}
	}
	b.expectRefusal(b.start(), "public.outbox", "payload", "id integer, foo text", "public.k", "REPLICA IDENTITY FULL")
	nothing()
	b.pg.Exec(`ALTER TABLE outbox ADD aggregatetype text, ADD aggregateid text, ADD type text, ADD payload json; ALTER TABLE k REPLICA IDENTITY FULL`)
	p := b.stream()
	p.WaitLog(longTimeout, exactMessage(logmsg.OutboxTableRecognised), mentions("aggregate_id=aggregateid"))
	b.stop(p)
}

func TestAStandbyTakesOverWithTheCurrentPublications(t *testing.T) {
	t.Parallel()
	b := newFixture(t, faultTable)
	b.streamOnly(repairAddsRecords)
	holder := b.stream()
	standby := b.start()
	standby.WaitLog(longTimeout, harness.Text(logmsg.SlotStandby))
	// The table is created while the standby waits, so only the active instance sees it.
	b.pg.Exec(`CREATE TABLE late (id int PRIMARY KEY)`)
	b.pg.WaitValue("1", `SELECT count(*) FROM pg_publication_tables WHERE tablename = 'late'`)
	b.pg.Exec(`INSERT INTO late SELECT generate_series(1, 10)`)
	b.kafka.WaitCommitted(t, b.topic("late"), 10)
	holder.Kill()
	stop := make(chan struct{})
	done := make(chan int)
	go func() { // writes during the whole takeover
		n := 10
		for {
			select {
			case <-stop:
				done <- n
				return
			case <-time.After(5 * time.Millisecond):
				n++
				b.pg.Exec(`INSERT INTO late VALUES ($1)`, n)
			}
		}
	}()
	standby.WaitLog(longTimeout, exactMessage(logmsg.Streaming))
	b.kafka.WaitCommitted(t, b.topic("late"), 20)
	close(stop)
	n := <-done
	want := make([]int, n)
	for i := range want {
		want[i] = i + 1
	}
	b.wantIDs("late", want)
	for _, line := range standby.Lines() {
		if line.Message() == logmsg.TableRemoved {
			t.Errorf("the standby took a table out: %s", line.Raw)
		}
	}
	b.stop(standby)
}

func TestASlotWithoutACheckpointIsAdopted(t *testing.T) {
	t.Parallel()
	b := newFixture(t, faultTable)
	late := b.session()
	b.pg.Exec(`CREATE PUBLICATION ` + b.slot() + ` FOR TABLE t`)
	b.pg.Exec(`SELECT pg_create_logical_replication_slot($1, 'pgoutput')`, b.slot())
	b.pg.Exec(`INSERT INTO t VALUES (1)`)
	// Written before the second publication is made, committed after.
	b.exec(late, `BEGIN; INSERT INTO t VALUES (2)`)
	from := b.confirmed()
	p := b.streamUnsettled(readWaitsForTxn)
	if line := p.WaitLog(longTimeout, harness.Message(logmsg.SlotAdopted)); line.Field("lsn") != from.String() {
		t.Errorf("adopted from %s: %s", from, line.Raw)
	}
	b.wantIDs("t", []int{1})
	named := func(p *harness.Proc) string {
		return fmt.Sprint(p.WaitLog(longTimeout, exactMessage(logmsg.SlotHeld)).Fields["publications"])
	}
	if got := named(p); got != "["+b.slot()+"]" {
		t.Errorf("START_REPLICATION names %s", got)
	}
	b.stop(p)
	p = b.streamUnsettled(readWaitsForTxn)
	if got := named(p); got != "["+b.slot()+"]" {
		t.Errorf("after a restart START_REPLICATION names %s", got)
	}
	b.exec(late, `COMMIT`)
	b.wantIDs("t", []int{1, 2})
	both := "[" + b.slot() + " " + b.slot() + "_insert]"
	harness.WaitFor(t, "the second publication to be named", longTimeout, func() (bool, error) {
		b.pg.Exec(`SELECT pg_logical_emit_message(true, 'wake', 'x')`)
		for _, line := range p.Lines() {
			if line.Message() == logmsg.SlotHeld && fmt.Sprint(line.Fields["publications"]) == both {
				return true, nil
			}
		}
		return false, nil
	})
	b.pg.Exec(`INSERT INTO t VALUES (3)`)
	b.wantIDs("t", []int{1, 2, 3})
	if op := decodeValue(t, b.kafka.Committed(t, b.topic("t"))[0]).Op; op != "c" {
		t.Errorf("op %s", op)
	}
	b.stop(p)
}

//test:real-kafka
func TestASlotIsNotAdoptedWhereTheConnectorRanBefore(t *testing.T) {
	t.Parallel()
	b := newFixture(t, faultTable+`; CREATE PUBLICATION mine FOR TABLE t`)
	b.set("source.publication", "mine")
	b.pg.Exec(`SELECT pg_create_logical_replication_slot($1, 'pgoutput')`, b.slot())
	b.kafka.CreateTopic(t, b.checkpointTopic(), 1, "cleanup.policy", "compact")
	other := b.kafka.Client(t)
	if err := other.ProduceSync(t.Context(), &kgo.Record{Topic: b.checkpointTopic(), Key: []byte("foreign"), Value: []byte("x")}).FirstErr(); err != nil {
		t.Fatal(err)
	}
	b.expectRefusal(b.start(), "no checkpoint", b.checkpointTopic(), "ran before")
}

func TestACheckpointOfAnotherClusterIsRefused(t *testing.T) {
	t.Parallel()
	b := newFixture(t, faultTable)
	p := b.stream()
	b.pg.Exec(`INSERT INTO t VALUES (1)`)
	b.wantIDs("t", []int{1})
	b.stop(p)
	first := b.positionRecord()

	other := harness.Postgres(t, harness.Dedicated())
	if other.Server == b.pg.Server {
		t.Fatal("one cluster for both")
	}
	other.Exec(`CREATE DATABASE ` + b.pg.Name)
	twin := &fixture{b.testConnector}
	twin.pg = other
	dsn := other.Server.Database(b.pg.Name)
	conn := openSession(t, dsn)
	twin.exec(conn, faultTable)
	twin.exec(conn, `CREATE PUBLICATION `+b.slot()+` FOR TABLE t`)
	twin.exec(conn, `SELECT pg_create_logical_replication_slot('`+b.slot()+`', 'pgoutput')`)
	twin.set("source.dsn", dsn)
	id := other.Value(`SELECT system_identifier FROM pg_control_system()`)
	b.expectRefusal(twin.start(), id, first.Source.SystemID, "another cluster", "--accept-source")
	if now := b.positionRecord(); now.Source != first.Source || now.Position != first.Position {
		t.Errorf("the checkpoint went from %v to %v", first, now)
	}
}

func TestAFailoverThatLostCommitsIsRefused(t *testing.T) {
	t.Parallel()
	source := checkpoint.Source{SystemID: "7", Database: "shop", Timeline: 1}
	facts := func(end, confirmed checkpoint.LSN) replication.Facts {
		return replication.Facts{
			Managed:  true,
			Database: replication.Database{Version: 180000, SystemID: "7", Name: "shop", Timeline: 2, WALEnd: end, WALLevel: "logical", MaxSlots: 10},
			SlotName: "walrelay_shop", SlotFound: true,
			Slot:        replication.Slot{Name: "walrelay_shop", Plugin: replication.Plugin, Type: "logical", Database: "shop", ConfirmedFlush: confirmed},
			Publication: "walrelay_shop", PublicationFound: true,
			Checkpoint: checkpoint.Checkpoint{Source: source, Position: checkpoint.Position{LSN: 0x3000, CommitLSN: 0x2F00}},
			History:    []replication.TimelineSwitch{{Timeline: 1, At: 0x2000}},
		}
	}
	for name, end := range map[string]checkpoint.LSN{"while its WAL is behind the checkpoint": 0x2800, "after its WAL has grown past the checkpoint": 0x9000} {
		t.Run(name, func(t *testing.T) {
			err := replication.VerifyResume(facts(end, 0x1F00))
			if !checkpoint.IsRefusal(err) {
				t.Fatalf("not refused: %v", err)
			}
			for _, text := range []string{"timeline", "0/3000", "0/2000"} {
				if !strings.Contains(err.Error(), text) {
					t.Errorf("the refusal does not say %q: %v", text, err)
				}
			}
		})
	}
	t.Run("but not where the new timeline took the checkpoint with it", func(t *testing.T) {
		f := facts(0x9000, 0x2000)
		f.History[0].At = 0x4000
		if err := replication.VerifyResume(f); err != nil {
			t.Error(err)
		}
	})
}
