package e2e

import (
	"fmt"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/internal/kafka/fold"
	"github.com/walrelay/walrelay/internal/tables/audit"
)

// Each table ends with the row 2 alone, while its topic also has the row 1.
func TestASkippedTruncateExcusesOnlyTheRowsThatItMayHaveLeft(t *testing.T) {
	t.Parallel()
	b := newSnapshotFixture(t, `CREATE TABLE lost (id int PRIMARY KEY); CREATE TABLE emptied (id int PRIMARY KEY);
		CREATE TABLE replaced (id int PRIMARY KEY);
		CREATE TABLE parted (id int PRIMARY KEY) PARTITION BY LIST (id); CREATE TABLE part PARTITION OF parted DEFAULT`)
	b.set("source.skip", []string{"truncate"})
	b.set("topics.partitions", 1)
	p := b.start()
	kept := []string{"emptied", "replaced", "parted"}
	b.waitRead(p, "public.lost", "public.emptied", "public.replaced", "public.parted")
	for _, table := range kept {
		b.pg.Exec(fmt.Sprintf("INSERT INTO %s VALUES (1); TRUNCATE %[1]s; INSERT INTO %[1]s VALUES (2)", table))
	}
	b.pg.Exec("INSERT INTO lost VALUES (1), (2)")
	b.pg.Exec("DROP TABLE replaced; CREATE TABLE replaced (id int PRIMARY KEY); INSERT INTO replaced VALUES (2)")
	b.waitCaughtUp(p)
	b.stop(p)
	b.pg.Exec("DELETE FROM lost WHERE id = 1")
	b.expectExit(harness.Start(t, b.config, "checkpoint", "set", "--yes", "--lsn", b.pg.Value("SELECT pg_current_wal_lsn()")), 0)
	b.set("audit", map[string]any{"interval": "0", "budget": "50%"})
	p = b.stream()

	b.waitAudit(p, "public.lost", "a repair", func(s audit.TableStatus) bool { return s.Repaired != nil })
	b.expectRepairs(b.topic("lost"), `{"id":1}`)
	for _, table := range kept {
		if s := b.waitEqual(p, "public."+table); s.Incomplete == "" || s.Intended != 1 {
			t.Errorf("the audit of %s: %+v", table, s)
		}
		r, code, said := b.verify(p, "--repair", "--table", table)
		if code != 4 || r.Tables[0].Incomplete != string(fold.SkippedTruncate) {
			t.Errorf("verify %s: exit code %d: %s", table, code, said)
		}
		b.expectRepairs(b.topic(table))
	}

	// This is the remedy.
	b.stop(p)
	b.set("source.skip", []string{})
	b.set("audit", map[string]any{"enabled": false})
	p = b.stream()
	b.expectVerified(p, "--repair", "--table", "emptied")
	b.expectRepairs(b.topic("emptied"), `{"id":1}`)
}

//test:extended
func TestTheAuditKeepsWhatARereadHasLeftUnderSkippedTruncates(t *testing.T) {
	t.Parallel()
	b := newMembersFixture(t, "CREATE TABLE t (id int PRIMARY KEY)", harness.Major(max(15, harness.DefaultMajor(t))))
	b.set("source.skip", []string{"truncate"})
	p := b.stream()
	b.waitTable(p, "public.t", allRows)
	b.pg.Exec("INSERT INTO t VALUES (1), (2)")
	b.waitCaughtUp(p)
	b.set("audit", map[string]any{"interval": "0", "budget": "50%"})
	b.stop(p)
	b.set("source.rows", map[string]string{"public.t": "id > 1"})
	p = b.stream()
	p.WaitLog(snapshotTimeout, exactMessage(logmsg.TableUnchanged))
	if s := b.waitEqual(p, "public.t"); s.Incomplete != string(fold.SkippedTruncate) {
		t.Errorf("the audit: %+v", s)
	}
	b.expectDifferences(p, "public.t", `extra {"id":1}`)
	b.expectVerified(p, "--repair")
}

// The gap has only a delete, so the comparison finds nothing that it may send.
//
//test:extended
func TestTheAuditKeepsWhatARecoveryHasLeftUnderSkippedTruncates(t *testing.T) {
	t.Parallel()
	b := newMembersFixture(t, "CREATE TABLE t (id int PRIMARY KEY)")
	b.set("source.skip", []string{"truncate"})
	p := b.stream()
	b.waitTable(p, "public.t", allRows)
	b.pg.Exec("INSERT INTO t VALUES (1), (2)")
	b.waitCaughtUp(p)
	b.stop(p)
	b.pg.CleanupSlots()
	b.pg.Exec("DELETE FROM t WHERE id = 1")
	recovery := harness.Start(t, nil, "recover", "--yes", "-c", b.configFile())
	code := recovery.Wait(snapshotTimeout)
	if said := recovery.Stdout() + recovery.Stderr(); code != 0 || !strings.Contains(said, "no delete is sent") {
		t.Fatalf("recover: exit code %d: %s", code, said)
	}
	b.set("audit", map[string]any{"interval": "0", "budget": "50%"})
	p = b.stream()
	p.WaitLog(snapshotTimeout, exactMessage(logmsg.TableUnchanged))
	if s := b.waitEqual(p, "public.t"); s.Incomplete != string(fold.SkippedTruncate) {
		t.Errorf("the audit: %+v", s)
	}
	b.expectDifferences(p, "public.t", `extra {"id":1}`)
	b.expectVerified(p, "--repair")
}
