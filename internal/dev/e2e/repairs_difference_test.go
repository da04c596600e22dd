package e2e

import (
	"fmt"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/internal/tables/stale"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
)

func TestARepairSendsOnlyWhatDiffers(t *testing.T) {
	t.Parallel()
	b := newMembersFixture(t, `CREATE TYPE state AS ENUM ('new', 'rare');
		CREATE TABLE t (id int PRIMARY KEY, n int, s state DEFAULT 'new', big text);
		ALTER TABLE t ALTER big SET STORAGE EXTERNAL;
		INSERT INTO t SELECT g, g FROM generate_series(1, 5000) g;
		UPDATE t SET s = 'rare', big = repeat('x', 3000) WHERE id <= 3`)
	b.disableLookups()
	p := b.stream()
	b.pg.Exec("UPDATE t SET n = 0 WHERE id <= 3") // these records omit the large value
	sends := func(sql, rows, deletes string) {
		t.Helper()
		from := len(p.Lines())
		b.pg.Exec(sql)
		line := p.WaitLogAfter(from, snapshotTimeout, exactMessage(logmsg.DifferenceSent))
		if line.Field("rows") != rows || line.Field("deletes") != deletes {
			t.Fatalf("%s has sent %s rows and %s deletes", sql, line.Field("rows"), line.Field("deletes"))
		}
	}
	publication := "ALTER PUBLICATION " + b.slot()
	sends("ALTER TABLE t ALTER big TYPE text USING CASE WHEN id <> 1 THEN big END", "1", "0")
	sends("ALTER TYPE state RENAME VALUE 'rare' TO 'odd'", "3", "0")
	sends(publication+" DROP TABLE t; DELETE FROM t WHERE id > 4990; UPDATE t SET n = -1 WHERE id <= 2100;"+
		publication+" ADD TABLE t", "2100", "10")
	b.expectVerified(p)
	sends("ALTER TABLE t ADD gift bool; ALTER TABLE t ALTER n TYPE bigint USING nullif(n, 3000)", "1", "0")
	if n := b.reads(b.deliveredLog(p), "t"); n != 5000+2105 {
		t.Errorf("the topic has %d snapshot rows", n)
	}
}

func TestRowsWhoseRecordsHaveExpiredAreSentOnlyWithApproval(t *testing.T) {
	t.Parallel()
	b := newMembersFixture(t,
		"CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t SELECT g, g FROM generate_series(1, 20) g")
	p := b.stream()
	b.waitCaughtUp(p)
	b.expire(b.topic("t"))
	b.pg.Exec("ALTER TABLE t ALTER n TYPE bigint")
	p.WaitLog(snapshotTimeout, exactMessage(logmsg.RepairUndecided))
	if _, code, said := b.verify(p); code == 0 || len(b.loggedValues(p, membersRead, "public.t", "why")) > 0 {
		t.Fatalf("the table was sent unasked: %s", said)
	}
	b.mustRequestSnapshot(p, "--approve", "--table", "t")
	p.WaitLog(snapshotTimeout, exactMessage(logmsg.TableSwept))
}

func TestAComparisonObeysTheLimitAndTheOperatorAndOutlivesAReconnect(t *testing.T) {
	t.Parallel()
	c := newScenario(t).set(yamlMap{"snapshot": yamlMap{"mode": "initial", "reread-limit": 1, "max-rate": 1}})
	c.disableAudit()
	c.set(yamlMap{"admin": yamlMap{"listen": "127.0.0.1:0"}})
	// The table is above the limit from the start, because a poll may pair the rewrite with the estimate before it.
	c.pg.Exec("CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t VALUES (1, 0), (2, 0)")
	c.start()
	c.pg.Exec("DO $$ BEGIN FOR i IN 1..600 LOOP UPDATE t SET n = i WHERE id = 1; END LOOP; END $$")
	c.pg.Exec("ALTER TABLE t ALTER n TYPE bigint")
	control := func(command string, once func(checkpoint.Member) bool) {
		t.Helper()
		harness.WaitFor(t, "the state for "+command, snapshotTimeout, func() (bool, error) {
			return once(c.checkpoint().Members["public.t"]), nil
		})
		c.expectOutput(command+" --table t", 0)
	}
	shows := func(text string) {
		t.Helper()
		harness.WaitFor(t, "the status to show "+text, snapshotTimeout, func() (bool, error) {
			_, body := c.proc.Admin().Get("/status")
			return strings.Contains(strings.ReplaceAll(body, " ", ""), text), nil
		})
	}
	control("snapshot --approve", stale.Mark{Kind: stale.ReadWaits, Cause: stale.LargeTable}.In)
	shows(`"scanned":256`) // the rate holds it there
	control("snapshot --pause", tablestate.Scans)
	shows(`"state":"paused"`)

	const backends = "SELECT min(pid) FROM pg_stat_activity " +
		"WHERE datname = current_database() AND application_name LIKE '%audit'"
	c.pg.Exec("CREATE SCHEMA aside; CREATE TABLE aside.before AS " + backends)
	c.waitDelivered()
	from := len(c.proc.Lines())
	c.pg.Exec("SELECT pg_terminate_backend(active_pid) FROM pg_replication_slots WHERE database = current_database()")
	c.proc.WaitLogAfter(from, snapshotTimeout, exactMessage(logmsg.Streaming))
	control("snapshot --resume", stale.Paused.IsPending)
	shows(`"state":"comparing"`)
	c.pg.WaitValue("1", "SELECT count(*) FROM aside.before WHERE min = ("+backends+")")

	control("snapshot --cancel", tablestate.Scans)
	c.pg.WaitValue("0", "SELECT count(min) FROM ("+backends+") b")
	control("dismiss repair-pending --yes", stale.Undecided.IsPending)
}

// The topic is read beside the table. So the first read of the topic lacks the changes that the later ranges see.
func TestChangesDuringTheComparisonOfALargeTableAreNoDifference(t *testing.T) {
	t.Parallel()
	b := newMembersFixture(t,
		"CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t SELECT g, g FROM generate_series(1, 30000) g")
	b.set("snapshot.max-rate", 30000)
	p := b.stream()
	b.waitCaughtUp(p)
	publication := "ALTER PUBLICATION " + b.slot()
	b.pg.Exec(publication + " DROP TABLE t; DELETE FROM t WHERE id % 4000 = 0; UPDATE t SET n = 0 WHERE id % 4000 = 1;" +
		publication + " ADD TABLE t")
	changes := 0
	harness.WaitFor(t, "the repair", snapshotTimeout, func() (bool, error) {
		changes++
		b.pg.Exec(fmt.Sprintf(`UPDATE t SET n = -n WHERE id = 29000 + %[1]d; DELETE FROM t WHERE id = 25000 + %[1]d;
			INSERT INTO t VALUES (30000 + %[1]d, 0)`, changes))
		return len(b.loggedValues(p, logmsg.DifferenceSent, "public.t", "rows")) > 0, nil
	})
	line := p.WaitLog(snapshotTimeout, exactMessage(logmsg.DifferenceSent))
	if line.Field("rows") != "8" || line.Field("deletes") != "7" {
		t.Errorf("the repair has sent %s rows and %s deletes", line.Field("rows"), line.Field("deletes"))
	}
	b.expectVerified(p)
}
