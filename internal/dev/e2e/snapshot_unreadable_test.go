package e2e

import (
	"fmt"
	"slices"
	"testing"

	"github.com/walrelay/walrelay/internal/dev/harness"
)

// TestATableThatBecomesUnreadableWaitsAlone revokes read access to a keyless table during its read. The table is
// reported and waits while the others continue. It recovers automatically.
func TestATableThatBecomesUnreadableWaitsAlone(t *testing.T) {
	t.Parallel()
	pg := harness.Postgres(t)
	b := newSnapshotFixtureOn(t, pg, harness.Kafka(t), `CREATE TABLE n (a int); ALTER TABLE n REPLICA IDENTITY FULL;
		INSERT INTO n SELECT generate_series(1, 20); CREATE TABLE other (id int PRIMARY KEY)`)
	b.disableAudit()
	role := "reader_" + b.name
	pg.Exec(fmt.Sprintf(`CREATE ROLE %[1]s LOGIN REPLICATION PASSWORD 'x'; GRANT SELECT ON n, other TO %[1]s;
		CREATE PUBLICATION %[2]s FOR TABLE n, other`, role, b.slot()))
	t.Cleanup(func() {
		pg.CleanupSlots()
		pg.Exec(fmt.Sprintf("DROP OWNED BY %[1]s; DROP ROLE %[1]s", role))
	})
	b.set("source.publication-mode", "existing")
	b.set("source.dsn", fmt.Sprintf("postgres://%s:x@%s/%s?sslmode=disable", role, b.gate.addr(), pg.Name))
	b.gate.on(gateOnce(gateHold, rowsOf("n")))
	p := b.start()
	b.gate.waitHeld(t)
	pg.Exec("REVOKE SELECT ON n FROM " + role)
	pg.Exec("INSERT INTO n VALUES (21); UPDATE n SET a = 100 WHERE a = 1")
	b.gate.release()
	setAside := func() bool { return b.status(p).isSetAside("public.n") }
	harness.WaitFor(t, "public.n to be set aside", snapshotTimeout, func() (bool, error) { return setAside(), nil })
	pg.Exec("INSERT INTO other VALUES (1); DELETE FROM n WHERE a = 2")
	b.wantOps(b.deliveredLog(p), "other", 1, 1, "c")
	pg.Exec("GRANT SELECT ON n TO " + role)
	harness.WaitFor(t, "public.n to be read again, beginning with a truncate", snapshotTimeout, func() (bool, error) {
		return slices.ContainsFunc(b.records(b.log(), "n"), func(r snapRecord) bool { return r.Op == "t" }), nil
	})
	b.waitTable(p, "public.n", allRows)
	b.expectTopicMatches(b.deliveredLog(p), "", snapTable("n", "a:int4"))
	b.stop(p)
}
