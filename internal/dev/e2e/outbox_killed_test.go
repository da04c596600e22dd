package e2e

import (
	"context"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/walrelay/walrelay/internal/base/testhook"
)

// TestKilledBetweenDeliveryAndMark kills the process at each step of a delivery and of the
// marks, and at random moments, while the application inserts and a backlog is read.
func TestKilledBetweenDeliveryAndMark(t *testing.T) {
	t.Parallel()
	killBetweenDeliveryAndMark(t, "pending")
}

//test:extended
func TestKilledBetweenDeliveryAndMarkWithAllOrNoneOfTheBacklog(t *testing.T) {
	t.Parallel()
	killBetweenDeliveryAndMark(t, "all")
	killBetweenDeliveryAndMark(t, "none")
}

func killBetweenDeliveryAndMark(t *testing.T, backlog string) {
	for _, after := range []string{"mark", "delete"} {
		t.Run(after+" "+backlog, func(t *testing.T) {
			t.Parallel()
			c := newMarkingScenario(t, outboxSchema, yamlMap{"after": after, "snapshot": backlog})
			c.allowDeadEvents()
			c.set(yamlMap{"snapshot": yamlMap{"mode": "initial", "chunk-rows": 500}, "batch": yamlMap{"max-records": 300}})
			c.pg.Exec(fmt.Sprintf(afterBacklog, c.name))
			all := c.outboxIDs()
			ctx, end := context.WithCancel(t.Context())
			type written struct {
				dead []string
				err  error
			}
			done := make(chan written, 2)
			for w := range 2 {
				go func() {
					dead, err := c.afterWriter(ctx, fmt.Sprintf("w%d", w))
					done <- written{dead, err}
				}()
			}
			steps := []testhook.Step{testhook.BatchFilled, testhook.RecordsAcked, testhook.CheckpointAcked, testhook.Committed, testhook.Confirmed, testhook.Marking, testhook.Marked}
			rand.Shuffle(len(steps), func(i, j int) { steps[i], steps[j] = steps[j], steps[i] })
			for i, step := range steps {
				c.launch(testhook.KillEnv + "=" + testhook.KillSpec(step, 1+i%3+i/3))
				c.waitKilled()
			}
			for range 3 {
				c.startUnsettled(readIsInterrupted)
				before := c.pg.Value("SELECT count(*) FROM outbox")
				c.pg.WaitValue("t", "SELECT count(*) <> $1::int8 FROM outbox", before)
				c.proc.Kill()
			}
			c.startUnsettled(readIsInterrupted)
			c.kafka.WaitCommitted(t, c.eventTopic(), 100)
			end()
			for range 2 {
				w := <-done
				if w.err != nil {
					t.Fatal(w.err)
				}
				for _, id := range w.dead {
					all[id] = true
				}
			}
			if backlog != "none" {
				c.waitRead()
			}
			c.checkAfter(after, all)
			old := 0
			for _, r := range c.topic(c.log(), c.eventTopic()) {
				if string(r.Key) == "old" {
					old++
				}
			}
			// Of 3000 every fifth was marked, and every seventh cannot be routed.
			if want := map[string]int{"pending": 2057, "all": 2571, "none": 0}[backlog]; old != want {
				t.Errorf("%d rows of the backlog were delivered, want %d", old, want)
			}
			c.stop()
			c.waitConfirmed(c.checkpoint().Position.LSN)
		})
	}
}
