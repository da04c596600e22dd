package request

import (
	"context"
	"fmt"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/kafka/fold"
	"github.com/walrelay/walrelay/internal/outbox/undelivered"
	"github.com/walrelay/walrelay/replication"
)

// letterMemory sizes the fetches of dead letters.
const letterMemory = 64 << 20

// Undelivered returns the outboxes that have undelivered events. The Until of each is the time of its last letter.
func Undelivered(ctx context.Context, spec connector.Spec, hasCheckpoint bool) (undelivered.Ledger, error) {
	k, err := spec.OpenKafka(ctx)
	if err != nil {
		return nil, err
	}
	defer k.Close()
	var cp checkpoint.Checkpoint
	if hasCheckpoint {
		if cp, _, err = k.Store.Peek(ctx); err != nil {
			return nil, fmt.Errorf("read the checkpoint: %w", err)
		}
	}
	letters, err := undelivered.NewLetters(fold.NewReader(k.Client, letterMemory), spec.Router, cp)
	if err != nil {
		return nil, err
	}
	found, err := letters.Find(ctx)
	if err != nil {
		return nil, err
	}
	all := undelivered.Ledger{}
	for name, f := range found {
		e := letters.Ledger[name]
		if e.Count, e.Until = max(e.Count, f.Open()), f.Newest(); e.Count > 0 {
			all[name] = e
		}
	}
	return all, nil
}

// Settle has the running connector send or dismiss the undelivered events of outboxes, and waits like Repair.
func Settle(
	ctx context.Context, spec connector.Spec, outboxes []string, o undelivered.Order, timeout time.Duration,
) error {
	r := checkpoint.NewControl(o.Action, outboxes, time.Now())
	r.At = o.Until
	return sendAndWait(ctx, spec, r, timeout)
}

// ordersDone reports whether none of the outboxes has an unfinished order.
func ordersDone(cp checkpoint.Checkpoint, outboxes []string) (bool, error) {
	ledger, err := undelivered.LedgerOf(cp)
	for _, name := range outboxes {
		if ledger[name].Action != "" {
			return false, nil
		}
	}
	return err == nil, err
}

// SkipEvent lets a streaming connector make a waiting event a dead letter. It sets skip.Until to the end of the WAL.
func SkipEvent(ctx context.Context, o connector.Spec, skip undelivered.Skip) error {
	k, err := o.OpenKafka(ctx)
	if err != nil {
		return err
	}
	defer k.Close()
	notStarted := func(reason string) error { return fmt.Errorf("the connector has not run yet: %s", reason) }
	if _, err := k.RequireCheckpoint(ctx, notStarted); err != nil {
		return err
	}
	if skip.All {
		conn, err := o.Connect(ctx)
		if err != nil {
			return err
		}
		defer func() { _ = conn.Close(ctx) }() // nothing was written
		wal, err := replication.ReadWAL(ctx, conn, o.Slot)
		if err != nil {
			return err
		}
		skip.Until = uint64(wal.End - 1) // the next commit record may begin at the end
	}
	return undelivered.AddSkip(ctx, k.Store, skip)
}
