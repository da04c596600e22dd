package e2e

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/config"
	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/replication"
)

// settleTimeout allows for a first read of many rows on a busy machine.
const settleTimeout = snapshotTimeout

// The usual reasons for startUnsettled and streamUnsettled.
const (
	readIsHeld        = "the test holds the first read"
	readWaitsForTxn   = "the read waits for a transaction that the test keeps open"
	readIsInterrupted = "the test interrupts the first read"
	startIsMeasured   = "the test measures the requests of a start"
)

// waitBegun waits until an instance streams or polls. Not every instance has an admin server, so this uses the log.
func (c *testConnector) waitBegun(p *harness.Proc) {
	c.t.Helper()
	want := logmsg.Streaming
	if c.isPolling() {
		want = logmsg.PollingStarted
	}
	// A busy broker may write the transaction marker of a killed instance late, up to the transaction timeout of a
	// minute.
	p.WaitLog(3*harness.DefaultTimeout, exactMessage(want))
}

// waitSettled waits until an instance has done what follows every start, so that the test does not race with it.
// unsettled lists the conditions. An instance that exits ends the wait, because a test that expects a kill or a stop
// judges the exit itself.
func (c *testConnector) waitSettled(p *harness.Proc) {
	c.t.Helper()
	c.waitBegun(p)
	if err := c.awaitSettled(p, settleTimeout); err != nil {
		c.t.Fatal(err)
	}
}

// awaitSettled returns an error that names the missing conditions if the timeout passes.
func (c *testConnector) awaitSettled(p *harness.Proc, timeout time.Duration) error {
	c.t.Helper()
	client := c.kafka.Client(c.t)
	defer client.Close() // or its requests would reach the gates of the test
	store := kafka.NewStore(client, kafka.StoreOptions{
		Topic: cmp.Or(c.setting("kafka", "checkpoint-topic"), c.checkpointTopic()),
	})
	var missing []string
	deadline := time.Now().Add(timeout)
	harness.WaitFor(c.t, "the connector to settle", timeout+longTimeout, func() (bool, error) {
		isLastAttempt := time.Now().After(deadline)
		if missing = c.unsettled(p, store); !p.Running() {
			missing = nil
		}
		return len(missing) == 0 || isLastAttempt, nil
	})
	if len(missing) == 0 {
		return nil
	}
	return fmt.Errorf("the connector has not settled after %s: %s; if the test is about that moment, "+
		"use startUnsettled or streamUnsettled", timeout, strings.Join(missing, "; "))
}

// unsettled returns the conditions of a settled instance that do not hold yet:
//
//   - The anchor slot exists, unless the file turns replay off.
//   - A checkpoint with the result of a catalog poll is committed.
//   - In that checkpoint, the first read of each table is done or paused. Repairs and requests do not count.
//   - The first catalog poll beside the stream has finished, unless the test holds polls.
//
// With source.mode: polling, none of these exists.
func (c *testConnector) unsettled(p *harness.Proc, store *kafka.Store) (missing []string) {
	if c.isPolling() {
		return nil
	}
	// A poll creates its file just before it locks it. The other checks come in between, which gives it the time.
	_, notBegun := os.Stat(string(c.pollHold))
	var problems []error
	if c.hasAnchor() {
		problems = append(problems, checkAnchorSlot(c.pg, cmp.Or(c.setting("source", "slot"), c.slot())))
	}
	problems = append(problems, checkCheckpoint(c.t.Context(), store))
	if c.polls.canSee(p) {
		problems = append(problems, c.checkPoll(notBegun))
	}
	for _, err := range problems {
		if err != nil {
			missing = append(missing, err.Error())
		}
	}
	return missing
}

// checkAnchorSlot returns an error unless the anchor of a slot is complete and free.
func checkAnchorSlot(pg *harness.PG, slot string) error {
	name := replication.AnchorName(slot)
	rows, err := pg.TryQuery(`SELECT 1 FROM pg_replication_slots
		WHERE slot_name = $1 AND confirmed_flush_lsn IS NOT NULL AND NOT active AND wal_status <> 'lost'`, name)
	switch {
	case err != nil:
		return fmt.Errorf("cannot look for the anchor slot %s: %w", name, err)
	case len(rows) == 0:
		return fmt.Errorf("the anchor slot %s is missing or in use", name)
	}
	return nil
}

// waitAnchorSlot waits for the anchor of a slot, for an instance that is not settled.
func waitAnchorSlot(t *testing.T, pg *harness.PG, slot string) {
	t.Helper()
	harness.WaitFor(t, "the anchor slot of "+slot, harness.DefaultTimeout, func() (bool, error) {
		return checkAnchorSlot(pg, slot) == nil, nil
	})
}

// checkCheckpoint returns an error unless the committed checkpoint lists the tables, and their first reads are over.
func checkCheckpoint(ctx context.Context, store *kafka.Store) error {
	ctx, cancel := context.WithTimeout(ctx, longTimeout/2)
	defer cancel()
	cp, found, err := store.Peek(ctx)
	switch {
	case err != nil:
		return fmt.Errorf("cannot read the checkpoint: %w", err)
	case !found || cp.LastPoll.IsZero(): // the very first checkpoint precedes the poll, and lists no tables
		return errors.New("no checkpoint with a catalog poll is committed")
	}
	var unread []string
	for _, table := range cp.Tables {
		if isFirst := table.Request == nil; isFirst && !table.Paused && table.State != checkpoint.TableDone {
			unread = append(unread, fmt.Sprintf("%s (%s)", table.Table, table.State))
		}
	}
	if len(unread) > 0 {
		slices.Sort(unread)
		return fmt.Errorf("the first read is not done: %s", strings.Join(unread, ", "))
	}
	return nil
}

// checkPoll returns an error unless a catalog poll has begun and none is running. notBegun is the result of looking
// for the file of holdPolls, which startInstance removes. Each poll creates that file, and locks it while it runs.
func (c *testConnector) checkPoll(notBegun error) error {
	if notBegun != nil {
		return fmt.Errorf("no catalog poll has begun: %w", notBegun)
	}
	file, err := os.Open(string(c.pollHold))
	if err != nil {
		return fmt.Errorf("cannot look for a catalog poll: %w", err)
	}
	defer file.Close()
	if err := syscall.Flock(int(file.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		return fmt.Errorf("the catalog poll has not finished: %w", err)
	}
	return nil
}

// setting returns a key of the file as text, or "" if the file does not set it.
func (c *testConnector) setting(section, key string) string {
	keys, _ := c.config[section].(yamlMap)
	if keys[key] == nil {
		return ""
	}
	return fmt.Sprint(keys[key])
}

func (c *testConnector) isPolling() bool { return c.setting("source", "mode") == config.ModePolling }

// hasAnchor reports whether the file leaves replay on. An instance that runs has accepted the values.
func (c *testConnector) hasAnchor() bool {
	if size, err := config.ParseSize(c.setting("replay", "retain-wal")); err == nil && size == 0 {
		return false
	}
	duration, err := config.ParseDuration(c.setting("replay", "retain-time"))
	return err != nil || duration != 0
}
