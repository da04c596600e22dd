package e2e

import (
	"fmt"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/base/testhook"
	"github.com/walrelay/walrelay/internal/connector/pastwal"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

const (
	eagerPasses = pastwal.CatchUpTestEnv + "=1048576"
	// passRows are more than the stream and its socket hold.
	passRows = 12_000
)

// stoppedBeforePass returns a stopped connector, and the end of its backlog. That has a migration in its middle.
func stoppedBeforePass(t *testing.T) (*scenario, checkpoint.LSN) {
	c := newScenario(t, harness.Dedicated())
	c.set(yamlMap{"snapshot": yamlMap{"mode": "never"}, "batch": yamlMap{"max-records": 500}})
	c.pg.Exec(`CREATE TABLE t (id int PRIMARY KEY, v text)`)
	c.catchUp()
	c.pg.Exec(`SET synchronous_commit = on`)
	for first := 1; first < passRows; first += 100 {
		c.pg.Exec(fmt.Sprintf(`INSERT INTO t SELECT %d + i, repeat('x', 1500) FROM generate_series(0, 99) i`, first))
		if first == passRows/2+1 {
			c.pg.Exec(`ALTER TABLE t ADD added int`)
		}
	}
	return c, c.lsn(`SELECT pg_current_wal_flush_lsn()`)
}

func TestTheRunAfterABacklogDoesNotDecodeItAgain(t *testing.T) {
	t.Parallel()
	c, end := stoppedBeforePass(t)
	p := c.startInstance([]string{eagerPasses}, "--until-caught-up")
	if code := p.Wait(2 * longTimeout); code != 0 {
		t.Fatalf("exit code %d", code)
	}
	wantLogged(t, p, harness.Message("backlog read"))
	restart := c.lsn(`SELECT restart_lsn FROM pg_replication_slots WHERE slot_name = 'walrelay_` + c.name + `'`)
	if restart < end {
		t.Errorf("restart_lsn is %s; the backlog ends at %s", restart, end)
	}
}

//test:extended
func TestAStandbyInstanceTakesOverAtEachStepAfterABacklog(t *testing.T) {
	t.Parallel()
	for _, step := range []testhook.Step{testhook.BacklogClosed, testhook.RestartMoved} {
		t.Run(step.String(), func(t *testing.T) {
			c, _ := stoppedBeforePass(t)
			open, err := pgconn.Connect(t.Context(), c.pg.DSN())
			if err != nil {
				t.Fatal(err)
			}
			defer open.Close(t.Context())
			exec := func(sql string) {
				if err := open.Exec(t.Context(), sql).Close(); err != nil {
					t.Fatal(err)
				}
			}
			c.pg.Exec(`CHECKPOINT`) // restart_lsn can move here
			exec(fmt.Sprintf(`BEGIN; INSERT INTO t VALUES (%d)`, passRows+1))

			first := c.launch(eagerPasses, testhook.KillEnv+"="+testhook.KillSpec(step, 1))
			first.WaitLog(longTimeout, harness.Message(logmsg.SlotHeld))
			first.Pause()
			standby := c.startInstance(nil)
			standby.WaitLog(longTimeout, harness.Message(logmsg.SlotStandby))
			standby.Pause() // or it could take the slot before the step
			first.Resume()
			c.waitKilled()
			if cp := c.waitCheckpoint(c.confirmed()); cp.Position.LSN != c.confirmed() {
				t.Errorf("the slot is confirmed up to %s, and the checkpoint is at %s", c.confirmed(), cp.Position)
			}

			c.proc = standby
			standby.Resume()
			exec(`COMMIT`)
			c.expectIDs(c.changes(), idRange(1, passRows+1)...)
		})
	}
}
