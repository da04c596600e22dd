package request

import (
	"context"
	"fmt"

	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/outbox/undelivered"
	"github.com/walrelay/walrelay/replication"
)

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
