package e2e

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/internal/dev/harness"
)

// TestTablesAreReadOnAReplica reads beside writes, on a replica that lags, pauses, crashes and is promoted.
func TestTablesAreReadOnAReplica(t *testing.T) {
	t.Parallel()
	b := newSnapshotFixture(t, `CREATE TABLE t (id int PRIMARY KEY, v int, big text) PARTITION BY HASH (id);
		CREATE TABLE t0 PARTITION OF t FOR VALUES WITH (MODULUS 2, REMAINDER 0);
		CREATE TABLE t1 PARTITION OF t FOR VALUES WITH (MODULUS 2, REMAINDER 1);
		ALTER TABLE t ALTER big SET STORAGE EXTERNAL;
		INSERT INTO t SELECT g, 0, repeat('x', 3000) FROM generate_series(0, 999) g;
		CREATE TABLE n (a int); ALTER TABLE n REPLICA IDENTITY FULL; INSERT INTO n SELECT generate_series(1, 100);
		CREATE TABLE cards (id int PRIMARY KEY, former text); INSERT INTO cards VALUES (1, 'hidden-value')`,
		harness.Dedicated())
	b.disableAudit()
	replica := b.pg.Standby(map[string]string{"recovery_min_apply_delay": "100ms", "hot_standby_feedback": "on"})
	b.set("snapshot.order", "physical")
	b.set("snapshot.chunk-rows", 50)
	b.set("snapshot.max-rate", 400)
	b.set("snapshot.priority", "snapshot")
	b.set("source.columns", map[string]any{"public.cards": map[string]any{"exclude": []string{"secret"}}})

	check := func(passes bool, text string) {
		t.Helper()
		p := harness.StartProgram(t, harness.Binary(t), b.config, "check")
		if code := p.Wait(longTimeout); (code == 0) != passes || !strings.Contains(p.Stdout(), text) {
			t.Errorf("check exits with %d, and should say %q:\n%s%s", code, text, p.Stdout(), p.Stderr())
		}
	}
	b.set("snapshot.dsn", harness.Postgres(t).DSN())
	check(false, "snapshot.dsn leads to database")
	b.expectRefusal(b.start(), "snapshot.dsn leads to database")
	b.set("snapshot.dsn", replica.DSN())

	// The replica has the hidden column under a name that the configuration does not know.
	replica.Exec("SELECT pg_wal_replay_pause()")
	replica.WaitValue("paused", "SELECT pg_get_wal_replay_pause_state()")
	b.pg.Exec("ALTER TABLE cards RENAME former TO secret")
	check(true, "replay is paused at snapshot.dsn")
	b.set("snapshot.readers", 64)
	check(true, "each of the 64 readers needs one")
	b.set("snapshot.readers", 2)
	p := b.streamUnsettled("the read waits for the replica")
	waits := func(from int, why string) {
		t.Helper()
		wantLine(t, p.WaitLogAfter(from, longTimeout, mentions("snapshot.dsn")), harness.Text(why))
		var status string
		harness.WaitFor(t, "the status to name snapshot.dsn", harness.DefaultTimeout, func() (bool, error) {
			_, status = p.Admin().Get("/status")
			return strings.Contains(status, "snapshot.dsn"), nil
		})
		if !strings.Contains(status, why) {
			t.Fatalf("the status does not say %q: %s", why, status)
		}
	}
	w := b.write(2, 20*time.Millisecond, func(ctx context.Context, conn *pgx.Conn, session, i int) error {
		_, err := conn.Exec(ctx, fmt.Sprintf("UPDATE t SET v = v + 1 WHERE id = %d; INSERT INTO n VALUES (%d)",
			(i*74+session)%1000, i))
		return err
	})
	waits(0, "has not replayed the WAL")
	replica.Exec("SELECT pg_wal_replay_resume()")
	b.waitTable(p, "public.t", 100)
	if err := replica.Server.Quit(); err != nil {
		t.Fatal(err)
	}
	p.Kill()
	p = b.streamUnsettled("the read waits for the replica")
	waits(0, "snapshot.dsn: ")
	if err := replica.Server.Restart(t.Context(), nil); err != nil {
		t.Fatal(err)
	}
	for _, table := range []string{"public.n", "public.cards", "public.t"} {
		b.waitTable(p, table, allRows)
	}
	w.end()
	log := b.deliveredLog(p)
	b.expectTopicMatches(log, "v", snapTable("t", "id:int4:key v:int4 big:text:big"))
	b.expectTopicMatches(log, "", snapTable("n", "a:int4"))
	b.expectTopicMatches(log, "", snapTable("cards", "id:int4:key"))
	for _, r := range b.wantIDs("cards", []int{1}) {
		if strings.Contains(string(r.Value), "hidden-value") {
			t.Errorf("the hidden column was sent: %s", r.Value)
		}
	}
	if _, status := p.Admin().Get("/status"); strings.Contains(status, "snapshot waits") {
		t.Errorf("the warning stays: %s", status)
	}

	from := len(p.Lines())
	promoted := openSession(t, replica.DSN())
	b.exec(promoted, "SELECT pg_promote()")
	b.exec(promoted, "INSERT INTO cards VALUES (2, 'only on the replica')")
	b.mustRequestSnapshot(p, "--table", "public.cards")
	waits(from, "was promoted; set snapshot.dsn to a replica or remove it")
	b.waitCaughtUp(p)
	if locks := b.gate.seen(func(sql string) bool { return lockOf("t")(sql) || lockOf("cards")(sql) }); len(locks) > 0 {
		t.Errorf("the primary was read: %s", locks[0])
	}
	b.stop(p)
	b.set("snapshot.dsn", "")
	b.untilCaughtUp()
	b.wantIDs("cards", []int{1, 1})
}
