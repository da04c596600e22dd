//go:build failover

package e2e

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/command/demo/pgserver"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

// The real Patroni runs PostgreSQL 16, and copies no slot. Both connectors have two instances, and recover by
// themselves.
func TestFailoverDrillWithoutSlotCopying(t *testing.T) {
	t.Parallel()
	for _, after := range []string{"keep", "mark"} {
		t.Run("slotless-"+after, func(t *testing.T) {
			c := startPatroniShop(t, after)
			db1, db2 := c.members[0], c.members[1]

			c.wantSlots(db2, 0)
			c.switchOver(db2)
			c.recoversOn(db2)

			c.awaitReplica(db1)
			c.wantSlots(db1, 4) // nobody has dropped them
			c.switchOver(db1)
			c.resumesOn(db1)

			c.awaitReplica(db2)
			c.sql(db2.installation, "shop", strings.Replace(drillBlocks(t, "standby")[5].text, "AND NOT synced", "", 1))
			c.wantSlots(db2, 0)
			c.crash(db1, db2)
			c.recoversOn(db2)

			c.killLeadingInstances()
			c.prove(after)
		})
	}
}

// patroniShop is a shop on two members of a Patroni cluster.
type patroniShop struct {
	*drillShop
	members []*patroniMember
	began   time.Time
	losses  int // how often a new leader had no slots
}

type patroniMember struct {
	installation
	name, file string
	patroni    *pgserver.Child
	network    *harness.Proxy // between walrelay and the server
}

func startPatroniShop(t *testing.T, after string) *patroniShop {
	requirePatroni(t)
	c := &patroniShop{drillShop: newDrillShop(t), began: time.Now()}
	etcd := c.reserveAddress()
	db1, db2 := c.addMember("db1", etcd), c.addMember("db2", etcd)
	startDaemon(t, c.home, "etcd", "--listen-client-urls=http://"+etcd, "--advertise-client-urls=http://"+etcd,
		"--listen-peer-urls=http://"+c.reserveAddress(), "--unsafe-no-fsync")
	c.startPatroni(db1)
	c.awaitLeader(db1)
	if version := c.sql(db1.installation, "postgres", "SHOW server_version"); !strings.HasPrefix(version, "16.") {
		t.Fatalf("PG16_BIN has PostgreSQL %s", version)
	}
	c.startPatroni(db2)
	c.create(db1.network.Addr() + "," + db2.network.Addr())
	c.editBoth("# on-lost-slot: recover", "on-lost-slot: recover")
	for _, file := range []string{shopEventsFile, shopTablesFile} { // the cluster has the page's ignore_slots
		c.write(file, c.read(file)+"accept: [patroni-drops-slots]\n")
	}
	c.edit(shopEventsFile, "after: keep", "after: "+after)
	c.grant()
	c.catchUp() // the snapshot
	c.startInstances(logmsg.Streaming)
	c.startInstances(logmsg.SlotStandby)
	c.awaitReplica(db2)
	c.startWriters(fmt.Sprintf("postgres://postgres:%s@%s,%s/shop?target_session_attrs=read-write",
		c.password, db1.addr(), db2.addr()))
	c.resumesOn(db1)
	return c
}

func (c *patroniShop) reserveAddress() string { return fmt.Sprint("127.0.0.1:", c.reservePort()) }

// addMember writes a patroni.yml, whose cluster settings are those of the page.
func (c *patroniShop) addMember(name, etcd string) *patroniMember {
	m := &patroniMember{installation: c.install("PG16_BIN", name), name: name}
	m.file, m.network = m.data+".yml", harness.StartProxy(c.t, m.addr())
	text := fmt.Sprintf(`scope: shop
name: %s
etcd3: {host: %q}
restapi: {listen: %q, connect_address: %[3]q}
watchdog: {mode: "off"}
postgresql:
  bin_dir: %[4]q
  data_dir: %[5]s
  pgpass: %[5]s.pgpass
  listen: %[6]s
  connect_address: %[6]s
  authentication: {superuser: &login {username: postgres, password: %q}, replication: *login}
  pg_hba: [host all all 127.0.0.1/32 scram-sha-256, host replication all 127.0.0.1/32 scram-sha-256]
  parameters: {fsync: "off", unix_socket_directories: ""}
  basebackup: {checkpoint: fast}
bootstrap:
  initdb: [data-checksums, no-sync, encoding: UTF8, locale: C]
  dcs:
    ttl: 20
    loop_wait: 2
    retry_timeout: 9
    `, name, etcd, c.reserveAddress(), m.bin, m.data, m.addr(), c.password)
	settings := strings.ReplaceAll(drillBlocks(c.t, "patroni")[0].text, "\n", "\n    ")
	c.must(os.WriteFile(m.file, []byte(text+settings), 0o644))
	c.members = append(c.members, m)
	return m
}

func (c *patroniShop) startPatroni(m *patroniMember) {
	m.patroni = startDaemon(c.t, c.home, "patroni", m.file)
}

func (c *patroniShop) step(text string) { c.t.Logf("%5.1f s  %s", time.Since(c.began).Seconds(), text) }

func (c *patroniShop) awaitLeader(m *patroniMember) {
	c.until(m.installation, "postgres", "SELECT NOT pg_is_in_recovery()")
	c.primary = m.installation
	c.step(m.name + " accepts writes")
}

// awaitReplica waits until Patroni would promote a member.
func (c *patroniShop) awaitReplica(m *patroniMember) {
	c.await(m.name+" to stream", func() bool {
		return slices.ContainsFunc(strings.Split(c.asOwner(`patronictl -c "$1" list -f tsv`, m.file), "\n"),
			func(line string) bool { return strings.Contains(line, m.name) && strings.Contains(line, "streaming") })
	})
}

func (c *patroniShop) wantSlots(m *patroniMember, want int) {
	c.t.Helper()
	got := c.sql(m.installation, "shop", "SELECT slot_name FROM pg_replication_slots WHERE slot_type = 'logical'")
	if len(strings.Fields(got)) != want {
		c.t.Fatalf("%s has the logical slots %q, want %d", m.name, got, want)
	}
}

func (c *patroniShop) switchOver(to *patroniMember) {
	c.until(c.primary, "shop", "SELECT count(*) = 4 FROM pg_replication_slots WHERE database = 'shop' AND NOT temporary")
	c.step("patronictl switchover")
	c.t.Log(c.asOwner(`patronictl -c "$1" switchover --candidate "$2" --force`, to.file, to.name))
	c.awaitLeader(to)
	c.editNotes()
}

// crash first cuts walrelay off, so that it is behind the replica. If Kafka were ahead, it would take a person.
func (c *patroniShop) crash(leader, replica *patroniMember) {
	leader.network.Hold(harness.ToClient)
	c.editNotes()
	c.awaitPayments()
	c.until(replica.installation, "shop", "SELECT pg_last_wal_replay_lsn() >= '"+c.query("SELECT pg_current_wal_lsn()")+"'")
	c.step("the leader and its Patroni crash")
	c.must(leader.patroni.End(syscall.SIGKILL, time.Minute))
	c.control(leader.installation, "stop -m immediate")
	leader.network.Cut()
	leader.network.Release()
	c.awaitLeader(replica)
	c.startPatroni(leader)
}

// recoveries counts those of all instances, by connector.
func (c *patroniShop) recoveries() (events, tables int) {
	count := map[string]int{}
	for _, p := range c.connectors {
		count[c.status(p).Name] += int(p.Admin().Metrics()[`walrelay_recoveries_total{cause="missing"}`])
	}
	return count["shop-events"], count["shop"]
}

// recoversOn requires that one instance of each connector recovers.
func (c *patroniShop) recoversOn(leader *patroniMember) {
	c.losses++
	c.await("both connectors to recover", func() bool {
		events, tables := c.recoveries()
		return events >= c.losses && tables >= c.losses
	})
	c.step("both connectors have recovered")
	c.resumesOn(leader)
}

// resumesOn waits until both connectors have caught up, and each has an instance that stands by.
func (c *patroniShop) resumesOn(leader *patroniMember) {
	c.awaitDelivery()
	c.step("new commits of " + leader.name + " are in Kafka, and the status has no warning")
	c.await("two instances that stand by", func() bool { return len(c.standbys()) == 2 })
	c.awaitDelivery()
	if events, tables := c.recoveries(); events != c.losses || tables != c.losses {
		c.t.Fatalf("%d recoveries for events and %d for tables, want %d each", events, tables, c.losses)
	}
}

func (c *patroniShop) standbys() []*harness.Proc {
	return slices.DeleteFunc(slices.Clone(c.connectors), func(p *harness.Proc) bool { return c.status(p).Phase != "standby" })
}

func (c *patroniShop) killLeadingInstances() {
	c.step("SIGKILL for the instances that stream")
	standbys := c.standbys()
	for _, p := range c.connectors {
		if !slices.Contains(standbys, p) {
			p.Kill()
			c.logLines(p.Lines())
		}
	}
	c.connectors = standbys
	c.awaitDelivery()
}

func (c *patroniShop) logLines(lines []harness.Line) {
	for _, line := range lines {
		c.t.Log(line.Field("time"), line.Level(), line.Message(), line.Field("steps"), line.Field("error"))
	}
}

func (c *patroniShop) prove(after string) {
	c.sh(0, "walrelay verify"+bothFiles)
	c.stopWriters()
	c.logLines(c.stopInstances())
	c.catchUp()
	if n := c.count("outbox WHERE published_at IS NULL"); after == "mark" && n > 0 {
		c.t.Errorf("%d outbox rows are not marked", n)
	}
	c.proveEventsOnce()
	c.proveTablesEqual()
	c.proveOnlyEditsAreSent()
}
