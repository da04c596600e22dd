//go:build moves

package e2e

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/dev/debeziumserver"
	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/internal/dev/kafkaserver"
)

// The blocks of docs/how-to/move-postgres.md, in order.
const (
	stepRecover = iota
	stepVerify
	_ // the statements that add a time, which another test runs
	stepDropSlots
	stepUpgrade
	stepDump
	stepSubscribe
	stepUnsubscribe
	stepDrain
	stepRaiseLSN
	stepResetStaging
	stepRestoreStaging
	stepCount
)

// moveWay is how a team moves.
type moveWay struct {
	after    string // of the outbox; init writes keep
	drained  bool
	mirrored bool // MirrorMaker reads its Kafka
}

// Each drill runs the commands of docs/how-to/move-postgres.md.
func TestMoveDrill(t *testing.T) {
	t.Parallel()
	run := func(name string, way moveWay, drill func(*move)) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			drill(startMove(t, way))
		})
	}
	keep, mark, drained := moveWay{after: "keep"}, moveWay{after: "mark"}, moveWay{after: "mark", drained: true}
	for name, drill := range map[string]func(*move){
		"pg_upgrade": (*move).upgrade, "dump": (*move).restoreDump, "blue-green": (*move).blueGreen,
	} {
		run(name+"-recover-keep", keep, drill)
		run(name+"-recover-mark", mark, drill)
		run(name+"-drained", drained, drill)
	}
	run("purged-drained", moveWay{after: "keep", drained: true}, (*move).upgradeWithPurgedOutbox)
	run("subscription", mark, (*move).subscribe)
	run("generated", mark, (*move).upgradeWithGeneratedColumn)
	run("same-server", keep, (*move).abandonUpgrade)
	run("own-slots", drained, (*move).upgradeWithOwnSlots)
	run("staging", keep, (*move).refreshStaging)
	run("empty-kafka", mark, (*move).loseKafka)
	run("mirror", moveWay{after: "mark", mirrored: true}, (*move).loseKafka)
}

func (m *move) upgrade() {
	m.leave()
	m.runUpgrade()
	m.recover(positionsGrow)
	m.prove()
}

// restoreDump does not raise the new server's LSNs.
func (m *move) restoreDump() {
	m.startNewServer()
	m.leave()
	m.stopApplication()
	m.step(stepDump)
	m.use(m.next)
	m.recover(positionsGoBack)
	m.prove()
}

// blueGreen has no slot of walrelay while the subscription is created, and none at the switch.
func (m *move) blueGreen() {
	m.asOwner(m.variables() + m.page[stepRaiseLSN].text)
	m.startNewServer()
	m.leave()
	m.dropSlots()
	m.step(stepSubscribe)
	m.recover(positionsGrow)

	m.leave()
	m.dropSlots()
	m.switchOver()
	m.recover(positionsGrow)
	m.prove()
}

// subscribe lets the connectors run during the copy.
func (m *move) subscribe() {
	m.startNewServer()
	m.step(stepSubscribe)
	m.awaitDelivery()
	m.leave()
	m.switchOver()
	m.recover(positionsGoBack)
	m.dropSlots()
	m.prove()
}

// upgradeWithGeneratedColumn updates a table that PostgreSQL 18 would not let the old publication send.
func (m *move) upgradeWithGeneratedColumn() {
	m.query(`CREATE TABLE prices (id int PRIMARY KEY, net int, gross int GENERATED ALWAYS AS (2 * net) STORED);
ALTER TABLE prices REPLICA IDENTITY FULL; INSERT INTO prices VALUES (1, 1), (2, 2)`)
	m.grant()
	m.kafka.WaitCommitted(m.t, "shop.public.prices", 2)
	m.leave()
	m.runUpgrade()
	m.recover(positionsGrow)
	m.query("UPDATE prices SET net = 3 WHERE id = 1")
	m.prove()
	m.wantRecords("prices", 5)
}

const purgeWarning = "events of outbox public.outbox may be missing for good"

// upgradeWithPurgedOutbox has events that only the WAL shows. recover cannot know that the drain has sent them all.
func (m *move) upgradeWithPurgedOutbox() {
	m.stopApplication()
	m.purges = true
	m.startApplication()
	m.awaitDelivery()
	m.leave()
	m.runUpgrade()
	if !strings.Contains(m.step(stepRecover), purgeWarning) {
		m.t.Error("recover does not warn about the deleted rows")
	}
	m.sh(0, "walrelay dismiss -c shop-events.yaml recovery-loss --table public.outbox --yes")
	m.resume()
	m.prove()
}

func (m *move) abandonUpgrade() {
	m.leave()
	m.dropSlots()
	m.stopApplication()
	m.control(m.old, "restart")
	m.recover(positionsGrow)
	m.prove()
}

// upgradeWithOwnSlots has an operator who creates the new slots before recover runs.
func (m *move) upgradeWithOwnSlots() {
	m.leave()
	m.runUpgrade()
	for file, slot := range map[string]string{shopEventsFile: "walrelay_shop_events", shopTablesFile: "walrelay_shop"} {
		m.query("SELECT pg_create_logical_replication_slot('" + slot + "', 'pgoutput')")
		m.sh(0, "walrelay recover --accept-source --dry-run -c "+file, "continues where that slot begins")
	}
	m.recover(positionsGrow)
	m.prove()
}

// refreshStaging replaces the database with an earlier dump, which has publications, a guard and outbox rows.
func (m *move) refreshStaging() {
	m.tools = "OLD_BIN" // a newer pg_restore sets parameters that this server does not know
	m.sh(0, m.variables()+`pg_dump -Fc -f shop.dump "$OLD"`)
	m.editNotes()
	m.awaitDelivery()
	m.finish()
	events := m.count("outbox")

	m.step(stepResetStaging)
	m.sql(m.old, "postgres", "DROP DATABASE shop WITH (FORCE); CREATE DATABASE shop")
	m.step(stepRestoreStaging)
	m.catchUp()
	m.startInstances(logmsg.Streaming)
	m.sh(0, "walrelay snapshot -c shop.yaml --table public.payments --approve") // it is partitioned
	m.startApplication()
	m.awaitDelivery()
	m.finish()
	m.proveTablesEqual()
	events += m.count("outbox")
	if got := len(m.kafka.WaitCommitted(m.t, shopEventsTopic, events)); got != events {
		m.t.Errorf("the topic has %d events, want %d", got, events)
	}
}

// loseKafka replaces the cluster while the application writes.
func (m *move) loseKafka() {
	lost, next := m.kafka, kafkaForJava(m.t)
	if m.mirrored {
		m.mirrorTo(next)
	}
	for _, p := range m.connectors {
		p.Kill()
	}
	m.connectors = nil
	m.editNotes()
	m.kafka = next
	m.editBoth(lost.Brokers()[0], next.Brokers()[0])
	for _, file := range []string{shopEventsFile, shopTablesFile} {
		m.sh(4, "walrelay run -c "+file, "--accept-kafka")
	}
	plan := m.sh(0, "yes yes | walrelay recover --accept-kafka"+bothFiles+" 2>&1")
	m.catchUp() // waits for the snapshot
	m.startInstances(logmsg.Streaming)
	if !m.mirrored { // without the checkpoint, nothing shows that the WAL has every event
		if !strings.Contains(plan, "events of outbox public.outbox may be missing") {
			m.t.Error("recover does not warn about the events from before the WAL")
		}
		m.sh(0, "walrelay dismiss -c shop-events.yaml kafka-not-restored --table public.outbox --yes")
	}
	m.awaitDelivery()
	m.finish()
	m.proveTablesEqual()
	m.proveEventsOnce()
	m.proveConsumer()
}

func kafkaForJava(t *testing.T) *harness.Cluster {
	return harness.Kafka(t, harness.OwnKafka(), harness.FakeOption(debeziumserver.FakeOption()))
}

// mirrorTo runs MirrorMaker 2 until each topic has records. The checkpoints are then copied for longer than the others.
func (m *move) mirrorTo(next *harness.Cluster) {
	w := debeziumserver.Start(m.t, debeziumserver.Options{
		Brokers: next.Brokers(), Artifacts: []string{"org.apache.kafka:connect-mirror:" + kafkaserver.Version},
	})
	defer w.Kill()
	const raw = "org.apache.kafka.connect.converters.ByteArrayConverter"
	mirror := func(name string, topics ...string) {
		w.Add(name, map[string]string{
			"connector.class": "org.apache.kafka.connect.mirror.MirrorSourceConnector", "topics": strings.Join(topics, ","),
			"source.cluster.alias": name, "source.cluster.bootstrap.servers": strings.Join(m.kafka.Brokers(), ","),
			"target.cluster.alias": "next", "target.cluster.bootstrap.servers": strings.Join(next.Brokers(), ","),
			"replication.policy.class":        "org.apache.kafka.connect.mirror.IdentityReplicationPolicy",
			"source.consumer.isolation.level": "read_committed", "emit.offset-syncs.enabled": "false",
			"key.converter": raw, "value.converter": raw, "header.converter": raw,
			"replication.factor": "1", "sync.topic.acls.enabled": "false",
		})
		w.Wait("the mirror of the "+name, func() bool {
			isEmpty := func(topic string) bool { return len(next.Committed(m.t, topic)) == 0 }
			return w.Running(name) && !slices.ContainsFunc(topics, isEmpty)
		})
	}
	mirror("records", "shop.public.notes", "shop.public.accounts", "shop.public.payments", shopEventsTopic)
	mirror("checkpoints", "_walrelay.shop", "_walrelay.shop-events")
	if status, answer := w.Request(http.MethodDelete, "/connectors/records", nil); status != http.StatusNoContent {
		m.t.Fatalf("stop the mirror: %d %s", status, answer)
	}
	w.Wait("the mirror to lag", func() bool {
		return len(next.Committed(m.t, shopEventsTopic))+100 < len(m.kafka.Committed(m.t, shopEventsTopic))
	})
}

// move is a shop, and the servers before and after its move.
type move struct {
	*drillShop
	moveWay
	page      []docBlock
	old, next installation
	writing   bool
	tools     string // the variable with the folder of pg_dump and pg_restore, if that is not NEW_BIN
}

func startMove(t *testing.T, way moveWay) *move {
	m := &move{drillShop: newDrillShop(t), moveWay: way, page: docBlocks(t, "docs/how-to/move-postgres.md")}
	if len(m.page) != stepCount {
		t.Fatalf("docs/how-to/move-postgres.md has %d blocks, and the drill knows %d", len(m.page), stepCount)
	}
	if way.mirrored {
		m.kafka = kafkaForJava(t)
	}
	m.old, m.next = m.initdb("OLD_BIN"), m.initdb("NEW_BIN")
	m.asOwner(`"$OLD_BIN/pg_resetwal" -l 000000010000000500000000 "$1"`, m.old.data) // a server with some history
	m.control(m.old, "start")
	m.sql(m.old, "postgres", "CREATE DATABASE neighbour")
	m.addNeighbour(m.old)
	m.primary = m.old
	m.create(m.old.addr())
	m.edit(shopEventsFile, "after: keep", "after: "+way.after)
	if way.drained { // for examples/transactions
		m.edit(shopTablesFile, "\ntopics:\n", "\ntopics:\n  transactions: shop.transactions\n")
	}
	m.grant()
	m.catchUp() // the snapshot
	m.startInstances(logmsg.Streaming)
	m.until(m.old, "shop", "SELECT count(*) = 4 FROM pg_replication_slots WHERE NOT temporary AND database = 'shop'")
	m.startApplication()
	m.awaitDelivery()
	return m
}

func (m *move) initdb(variable string) installation {
	i := m.install(variable, variable)
	m.asOwner(fmt.Sprintf(`echo "$PGPASSWORD" > password
'%s/initdb' -D '%s' -U postgres --pwfile password -A scram-sha-256 -E UTF8 --locale C --data-checksums --no-sync
printf '%%s\n' wal_level=logical fsync=off port=%d "unix_socket_directories=''" >> '%[2]s/postgresql.conf'`,
		i.bin, i.data, i.port))
	return i
}

// addNeighbour creates the slot of another team, which nobody reads. Its catalog_xmin precedes whatever follows.
func (m *move) addNeighbour(i installation) {
	m.sql(i, "neighbour", "SELECT pg_create_logical_replication_slot('walrelay_shop_neighbour', 'pgoutput')")
}

// startNewServer is for a dump or a subscription.
func (m *move) startNewServer() {
	m.control(m.next, "start")
	m.sql(m.next, "postgres", "CREATE DATABASE neighbour; CREATE DATABASE shop")
	m.addNeighbour(m.next)
}

// variables defines those of docs/how-to/move-postgres.md.
func (m *move) variables() string {
	return fmt.Sprintf(`export OLD=%s STAGING=%[1]s NEW=%s OLD_DATA='%s' NEW_DATA='%s' PATH="$%s:$PATH"`+"\n",
		m.adminDSN(m.old, "shop"), m.adminDSN(m.next, "shop"), m.old.data, m.next.data, cmp.Or(m.tools, "NEW_BIN"))
}

func (m *move) step(block int) string {
	m.t.Helper()
	return m.sh(0, m.variables()+"yes yes | {\n"+m.page[block].text+"} 2>&1")
}

func (m *move) startApplication() {
	if !m.writing {
		m.startWriters(m.adminDSN(m.primary, "shop"))
	}
	m.writing = true
	m.awaitPayments()
}

func (m *move) stopApplication() {
	m.stopWriters()
	m.writing = false
}

// leave stops the connectors before the application, so that there is something to drain, or else to recover.
func (m *move) leave() {
	m.stopInstances()
	m.editNotes()
	m.awaitPayments()
	if m.drained {
		m.stopApplication()
		m.step(stepDrain)
	}
}

func (m *move) dropSlots() {
	m.step(stepDropSlots)
	const others = "SELECT slot_name FROM pg_replication_slots WHERE slot_name LIKE 'walrelay%'"
	if left := m.sql(m.old, "shop", others); left != "walrelay_shop_neighbour" {
		m.t.Fatalf("the slots %q are left, want only the neighbour's", left)
	}
}

// runUpgrade lets the neighbour be the first to create its slot again.
func (m *move) runUpgrade() {
	m.dropSlots()
	m.stopApplication()
	m.sql(m.old, "neighbour", "SELECT pg_drop_replication_slot('walrelay_shop_neighbour')")
	m.control(m.old, "stop")
	m.asOwner(m.variables() + m.page[stepUpgrade].text)
	m.control(m.next, "start")
	m.addNeighbour(m.next)
	m.use(m.next)
}

func (m *move) switchOver() {
	m.stopApplication()
	m.step(stepUnsubscribe)
	m.use(m.next)
}

// use points the application and both files to a server.
func (m *move) use(i installation) {
	m.editBoth(m.primary.addr(), i.addr())
	m.primary = i
}

const positionsGrow, positionsGoBack = false, true

// recover runs while the application writes, unless the move is drained.
func (m *move) recover(backwards bool) {
	if !m.drained {
		m.startApplication()
		m.editNotes()
	}
	out := m.step(stepRecover)
	if strings.Contains(out, "cannot be repaired") || strings.Contains(out, "warning") {
		m.t.Error("recover reports a loss")
	}
	if hasGap := !strings.Contains(out, "begins again: 0 rows"); hasGap == m.drained {
		m.t.Errorf("recover finds unsent events: %t, after a drain: %t", hasGap, m.drained)
	}
	if said := strings.Contains(out, "Positions go backwards"); said != backwards {
		m.t.Errorf("recover says that positions go backwards: %t, want %t", said, backwards)
	}
	m.resume()
	if backwards {
		m.sh(0, "walrelay verify --accept-duplicates"+bothFiles)
		m.awaitDelivery()
	}
}

// resume lets the application write before the connectors run.
func (m *move) resume() {
	m.startApplication()
	m.startInstances(logmsg.Streaming)
	m.awaitDelivery()
}

// finish delivers the rest, and returns what the last instances have logged.
func (m *move) finish() []harness.Line {
	m.stopApplication()
	lines := m.stopInstances()
	m.catchUp()
	if n := m.failures.Load(); n > 0 {
		m.t.Errorf("%d statements of the application have failed", n)
	}
	if n := m.count("outbox WHERE published_at IS NULL"); m.after == "mark" && n > 0 {
		m.t.Errorf("%d outbox rows are not marked", n)
	}
	return lines
}

// prove requires each event once and in order, and equal tables. After a drain, it requires each change once.
func (m *move) prove() {
	m.step(stepVerify)
	for _, line := range m.finish() {
		if line.Message() == "duplicates accepted" { // the operator has asked for that
			continue
		}
		if m.purges && strings.Contains(line.Raw, purgeWarning) { // the start logs it before it reads the dismissal
			continue
		}
		if line.Level() == "warn" || line.Level() == "error" {
			m.t.Errorf("after the move: %s", line.Raw)
		}
	}
	m.proveEventsOnce()
	m.proveTablesEqual()
	m.proveOnlyEditsAreSent()
	if m.drained {
		m.proveEveryChange()
		m.proveConsumer()
	}
}

// proveEveryChange counts the records, which a second snapshot would add to. examples/transactions must then rebuild
// the tables from the start of the topics.
func (m *move) proveEveryChange() {
	n := m.count("payments")
	rows := n + shopAccounts
	m.wantRecords("payments", n)
	m.wantRecords("accounts", rows)
	m.startExample("transactions", "copy", "TRANSACTIONS=shop.transactions", "TOPICS=shop.public.accounts,shop.public.payments")
	m.awaitCount("SELECT count(*) FROM copy", rows)
	m.until(m.primary, "postgres", fmt.Sprintf(`SELECT count(*) = %d AND sum(("row"->'n')::int) = %d FROM copy`, rows, n))
}

// proveConsumer requires that examples/consumer applies each event once.
func (m *move) proveConsumer() {
	m.startExample("consumer", "aggregates", "TOPIC="+shopEventsTopic, "GROUP=balances")
	m.awaitCount("SELECT sum(balance) FROM aggregates", m.count("payments"))
}

// awaitCount waits until an example's result is want. The time limit applies to each 500, because a slower machine also
// gives the application longer to write.
func (m *move) awaitCount(sql string, want int) {
	for n := 500; n < want; n += 500 {
		m.until(m.primary, "postgres", fmt.Sprintf("SELECT (%s) >= %d", sql, n))
	}
	m.until(m.primary, "postgres", fmt.Sprintf("SELECT (%s) = %d", sql, want))
}

// startExample returns when the example has created a table.
func (m *move) startExample(name, table string, env ...string) {
	harness.StartProgram(m.t, "env", nil, append(env, "DSN="+m.adminDSN(m.primary, "postgres"),
		"BROKERS="+m.kafka.Brokers()[0], harness.Build(m.t, "./examples/"+name))...)
	m.until(m.primary, "postgres", "SELECT to_regclass('"+table+"') IS NOT NULL")
}
