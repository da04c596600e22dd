package e2e

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"
)

const (
	unpacedSteps = 100 // every writer does these at its full rate
	paceRound    = 20  // steps between two looks at the slot
	maxSlowdown  = 8   // a writer never stops, because a read holds the slot back and must meet writes
)

// writerPace slows a writer down while the connector is behind it. Otherwise a busy machine would get more records to
// deliver and to check, and so become slower still.
type writerPace struct {
	tick            *time.Ticker
	shortest, pause time.Duration
	written         string // the end of the WAL at the last look
}

func newWriterPace(pause time.Duration) *writerPace {
	pause = max(pause, time.Microsecond)
	return &writerPace{tick: time.NewTicker(pause), shortest: pause, pause: pause, written: "0/0"}
}

func (p *writerPace) adapt(ctx context.Context, conn *pgx.Conn, step int) error {
	if step < unpacedSteps || step%paceRound != 0 {
		return nil
	}
	var delivered bool
	if err := conn.QueryRow(ctx, `SELECT coalesce(max(confirmed_flush_lsn) >= $1::text::pg_lsn, false), pg_current_wal_lsn()::text
		FROM pg_replication_slots WHERE database = current_database()`, p.written).Scan(&delivered, &p.written); err != nil {
		return err
	}
	if delivered {
		p.pause = max(p.pause/2, p.shortest)
	} else {
		p.pause = min(p.pause*2, p.shortest*maxSlowdown)
	}
	p.tick.Reset(p.pause)
	return nil
}
