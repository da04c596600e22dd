package e2e

import (
	"fmt"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/internal/dev/hosting"
)

func TestPartitionsArriveOnAurora(t *testing.T) {
	t.Parallel()
	// The connector must not need a second walsender to learn the timeline.
	c := newScenario(t, harness.Setting("max_wal_senders", "1")).set(yamlMap{"snapshot": yamlMap{"mode": "initial"}})
	c.pg.LikeAurora().Exec(`CREATE TABLE t (id int PRIMARY KEY) PARTITION BY RANGE (id);
CREATE TABLE t1 PARTITION OF t FOR VALUES FROM (0) TO (10); INSERT INTO t VALUES (1)`)
	if _, err := c.pg.TryQuery("SELECT pg_last_wal_replay_lsn()"); !strings.Contains(fmt.Sprint(err), hosting.Refused) {
		t.Fatalf("the server does not refuse: %v", err)
	}
	c.catchUp()
	c.pg.Exec(`INSERT INTO t VALUES (2); CREATE TABLE t2 (id int PRIMARY KEY); INSERT INTO t2 VALUES (11);
ALTER TABLE t ATTACH PARTITION t2 FOR VALUES FROM (10) TO (20)`)
	c.catchUp()
	c.expectCommand(0, `"rows": ?3|equal: 3 rows`, "verify")
	c.expectNoWarnings()
}

func TestALostSlotIsRecoveredOnAurora(t *testing.T) {
	t.Parallel()
	b := newBank(t)
	b.PG.LikeAurora()
	b.SetUp(b.initFile(harness.Binary(t), "events", "walrelay.yaml", nil))
	const catchUp = "walrelay run --until-caught-up"
	b.sh(0, catchUp)
	b.pay(1)
	b.sh(0, catchUp)
	b.sh(0, "walrelay verify", "public.outbox: equal: 4 rows")

	b.PG.CleanupSlots()
	b.pay(1)
	b.sh(0, "walrelay recover --yes", "4 rows are sent")
	b.sh(0, catchUp)
	b.sh(0, "walrelay checkpoint set --yes --lsn "+b.PG.Value("SELECT pg_current_wal_lsn()"))
	b.sh(0, catchUp)
	b.wantEvents("1 2")
}

//test:extended
func TestAPromotedServerThatRefusesLikeAuroraIsRecoveredWithoutAPerson(t *testing.T) {
	t.Parallel()
	b := newBank(t, harness.Dedicated())
	b.PG.LikeAurora()
	edits := []string{"\nsource:\n", "\nsource:\n  on-lost-slot: recover\n"}
	b.SetUp(b.initFile(harness.Binary(t), "events", "walrelay.yaml", edits))
	standby := b.PG.Standby(nil)
	address := harness.StartProxy(t, b.PG.Server.Addr())
	waitStreaming(harness.Start(t, strings.Replace(b.read("walrelay.yaml"), b.PG.Server.Addr(), address.Addr(), 1)))
	b.pay(1)
	b.wantEvents("1")

	address.Refuse()
	address.Cut()
	b.pay(1)
	standby.WaitValue("t", "SELECT pg_last_wal_replay_lsn() >= $1", b.PG.Value("SELECT pg_current_wal_lsn()"))
	standby.Exec("SELECT pg_promote()")
	standby.CleanupSlots()
	address.SetTarget(standby.Server.Addr())
	address.Accept()
	b.wantEvents("1 2")
}

// Without an anchor slot or the end of a recovery, nothing shows that the slot was restored with the disk. It has events
// that are delivered already, so recover must not continue there.
//
//test:extended
func TestARestoredSlotRepeatsNoEventOnAurora(t *testing.T) {
	t.Parallel()
	b := newBank(t, harness.Dedicated())
	b.PG.LikeAurora()
	b.SetUp(b.initFile(harness.Binary(t), "events", "walrelay.yaml", []string{"\nsource:\n", "\nreplay: {retain-wal: 0}\nsource:\n"}))
	const catchUp = "walrelay run --until-caught-up"
	server := b.PG.Server
	whileDown := func(script string) {
		b.PG.Exec("CHECKPOINT")
		b.must(server.Quit())
		b.sh(0, "cd "+server.Dir()+" && "+script)
		b.must(server.Restart(t.Context(), nil))
		waitReconnected(t, b.PG)
	}
	b.sh(0, catchUp)
	b.pay(1)
	whileDown("cp -a data backup")
	b.PG.Exec("CREATE TABLE padding AS SELECT generate_series(1, 50000)") // so that the restored WAL ends earlier
	b.sh(0, catchUp)
	b.wantEvents("1")

	whileDown("rm -r data && mv backup data")
	b.pay(1)
	b.sh(4, catchUp+" 2>&1", "the server was restored", "walrelay recover")
	b.sh(0, "walrelay recover --yes")
	b.sh(0, catchUp)
	b.wantEvents("1 2")
}

// waitReconnected replaces the test's connection after a restart of the server.
func waitReconnected(t *testing.T, pg *harness.PG) {
	t.Helper()
	harness.WaitFor(t, "the server to answer again", harness.DefaultTimeout, func() (bool, error) {
		_, err := pg.TryQuery("SELECT 1")
		return err == nil, nil
	})
}

func TestInitAndCheckNameTheMissingSettingOnAurora(t *testing.T) {
	t.Parallel()
	r := startRenter(t, harness.Setting("wal_level", "replica"))
	r.PG.LikeAurora()
	r.asApp("CREATE TYPE mood AS ENUM ('ok'); ALTER TABLE orders ADD mood mood; ALTER TABLE outbox ADD mood mood")
	b := &bank{r, t}
	for job, file := range bankFiles {
		b.initFile(harness.Binary(t), job, file, nil)
		if said := r.sh(3, "walrelay check 2>&1 -c "+file, "wal_level is replica"); strings.Contains(said, hosting.Refused) {
			t.Errorf("check of %s reports a refused function:\n%s", job, said)
		}
	}
}

// The server then shows no end of its WAL, which must not pass for a restore.
func TestAStartNamesLogicalDecodingThatWasTurnedOffOnAurora(t *testing.T) {
	t.Parallel()
	c := newScenario(t, harness.Dedicated())
	c.pg.Exec("CREATE TABLE t (id int PRIMARY KEY)")
	c.start()
	c.stop()
	c.pg.CleanupSlots()
	if err := c.pg.Server.Restart(t.Context(), map[string]string{"wal_level": "replica"}); err != nil {
		t.Fatal(err)
	}
	waitReconnected(t, c.pg)
	c.pg.LikeAurora()
	p := c.launch()
	if code := p.Wait(harness.DefaultTimeout); code != 4 || !strings.Contains(p.Stderr(), "wal_level is replica") {
		t.Errorf("the start exits with %d, and does not name wal_level", code)
	}
}

// The role has no right to a replication connection, and the server shows no WAL position.
func TestPollingWorksOnAuroraWithoutLogicalDecoding(t *testing.T) {
	t.Parallel()
	r := startRenter(t, harness.Setting("wal_level", "replica"))
	r.PG.LikeAurora()
	r.asApp("CREATE TYPE mood AS ENUM ('ok'); ALTER TABLE outbox ADD mood mood DEFAULT 'ok'")
	config := r.use(r.Config("  mode: polling\n" + markedOutbox))
	r.SetUp(config)
	r.PG.Exec("ALTER ROLE " + r.Role + " NOREPLICATION")
	harness.Start(t, config)
	r.Kafka.WaitCommitted(t, r.Name+".events", 1)
	r.PG.WaitValue("1", "SELECT count(published_at) FROM outbox")
}
