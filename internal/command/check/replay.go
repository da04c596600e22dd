package check

import (
	"context"
	"fmt"

	"github.com/walrelay/walrelay/internal/base/wording"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/internal/relay/anchor"
	"github.com/walrelay/walrelay/replication"
)

// checkReplay reports how far back replay reaches, and whether the anchor slot bloats the catalogs.
func (d *database) checkReplay(ctx context.Context, wal replication.WALRetention) error {
	retention, position := d.o.Anchor, d.facts.Checkpoint.Anchor
	if !retention.Enabled() {
		return nil
	}
	var rate *float64
	if recent, known := anchor.RateSince(position, wal); known {
		rate = &recent
	} else if _, err := postgres.Optional(ctx, d.conn, walRateSQL, nil, &rate); err != nil {
		return fmt.Errorf("read the rate of WAL: %w", err)
	}
	if rate != nil {
		d.add("replay-reach", OK, "replay reaches back %s", retention.Reach(wal, *rate))
	} else {
		n, limitedBy := retention.Bytes(wal)
		d.add("replay-reach", OK,
			"replay reaches back at most %s (replay.retain-time) and %s of WAL (%s); the rate of WAL is not known yet",
			wording.Duration(retention.Time), wording.Bytes(n), limitedBy)
	}
	bloat, err := anchor.ReadBloat(ctx, d.conn, d.o.Slot, position.At)
	for _, p := range bloat.Problems() {
		d.add("anchor-bloats-catalogs", Warning, "%s", p.Text).Remedy = p.Remedy
	}
	return err
}
