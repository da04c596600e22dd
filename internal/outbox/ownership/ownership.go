package ownership

import (
	"context"
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/replication"
)

// Others returns the checkpoints of the other connectors that can resume from a slot of this database. claims must
// have been read before. See kafka.Store.PeekOthers for the connectors that it cannot find.
func Others(
	ctx context.Context, store *kafka.Store, claims replication.Claims, db replication.Database,
) []checkpoint.Checkpoint {
	return slices.DeleteFunc(store.PeekOthers(ctx), func(cp checkpoint.Checkpoint) bool {
		return replication.OwnerOf(cp) == claims.Self || cp.Replay != nil || !streamsHere(cp, claims, db)
	})
}

// streamsHere reports whether a checkpoint can resume from a slot of this database. A slot that is ahead of the
// checkpoint has been recreated for somebody else.
func streamsHere(cp checkpoint.Checkpoint, claims replication.Claims, db replication.Database) bool {
	slot, found := claims.Slots[replication.OwnerOf(cp).Slot]
	return found && slot.ConfirmedFlush <= cp.Position.LSN && replication.CheckSource(cp.Source, db) == nil
}

// VerifySlot refuses the configured slot if another connector's checkpoint depends on it. cp is this connector's
// checkpoint. If it records the slot, nothing is read.
func VerifySlot(
	ctx context.Context, store *kafka.Store, claims replication.Claims, db replication.Database,
	cp checkpoint.Checkpoint,
) error {
	slot := claims.Self.Slot
	_, found := claims.Slots[slot]
	_, anchorFound := claims.Slots[replication.AnchorName(slot)]
	if !found && !anchorFound || replication.OwnerOf(cp).Slot == slot || claims.OwnsSlot(slot) {
		return nil
	}
	for _, other := range Others(ctx, store, claims, db) {
		if owner := replication.OwnerOf(other); owner.Uses(slot) {
			return claims.RefuseSlot(slot, owner)
		}
	}
	return ctx.Err()
}
