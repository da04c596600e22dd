package e2e

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"go.yaml.in/yaml/v3"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/testhook"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

// TestATableWithoutKeyLosesNoRowWhenKilledAtAnyStep kills the connector at each step of a delivery while it
// reads the table beside writes. Each restart has to read the table from the beginning.
func TestATableWithoutKeyLosesNoRowWhenKilledAtAnyStep(t *testing.T) {
	t.Parallel()
	const rows, batch, deliveries = 5000, 50, 20 // killed before a quarter of the rows is delivered
	b := newSnapshotFixture(t, fmt.Sprintf(`CREATE TABLE n (a int, b text); ALTER TABLE n REPLICA IDENTITY FULL;
		INSERT INTO n SELECT g, 'x' FROM generate_series(0, %d) g`, rows-1))
	b.set("snapshot.chunk-rows", batch)
	b.set("batch.max-records", batch)
	w := b.write(2, 25*time.Millisecond, func(ctx context.Context, conn *pgx.Conn, session, i int) error {
		first := session * rows / 2 // each session has its half
		for _, sql := range []string{
			fmt.Sprintf("INSERT INTO n VALUES (%d, 'y'), (%[1]d, 'y')", rows+i),
			fmt.Sprintf("UPDATE n SET b = 'z%d' WHERE a = %d", i, first+i%1000),
			fmt.Sprintf("DELETE FROM n WHERE a = %d", first+1000+i%1000),
		} {
			if _, err := conn.Exec(ctx, sql); err != nil {
				return err
			}
		}
		return nil
	})
	for step := testhook.BatchFilled; step <= testhook.Confirmed; step++ {
		b.killedAt(step, deliveries)
		if b.progress("public.n") == checkpoint.TableDone {
			t.Fatalf("%s: the table was read before the kill", step)
		}
	}
	p := b.stream()
	b.waitTable(p, "public.n", allRows)
	w.end()
	log := b.deliveredLog(p)
	b.expectTopicMatches(log, "", snapTable("n", "a:int4 b:text"))
	truncates := 0
	for _, r := range b.records(log, "n") {
		if r.Op == "t" {
			truncates++
		}
	}
	if truncates == 0 {
		t.Error("no restart found rows delivered: nothing was killed midway")
	}
}

// killedAt runs a connector that kills itself when it reaches a step of a delivery for the nth time.
func (b *snapshotFixture) killedAt(step testhook.Step, n int) {
	b.t.Helper()
	text, err := yaml.Marshal(b.config)
	if err != nil {
		b.t.Fatal(err)
	}
	file := filepath.Join(b.t.TempDir(), "walrelay.yaml")
	if err := os.WriteFile(file, text, 0o600); err != nil {
		b.t.Fatal(err)
	}
	env := testhook.KillEnv + "=" + testhook.KillSpec(step, n)
	p := harness.StartProgram(b.t, "env", nil, env, harness.Binary(b.t), "run", "-c", file)
	if code := p.Wait(snapshotTimeout); code != -1 {
		b.t.Fatalf("exit code %d at step %s, want the connector to kill itself", code, step)
	}
}
