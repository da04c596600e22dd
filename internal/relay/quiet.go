// Package quiet skips the queries of a catalog poll while they would find nothing new. DESIGN.md has the argument.
package relay

import (
	"context"
	"slices"

	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
)

// maxSkipped is how many polls in a row are skipped at most. Only a full poll forgets the dropped partitions that no
// slot can send any more.
const maxSkipped = 60

// QuietGate decides which catalog polls of one session run their queries. It is not safe for concurrent use.
type QuietGate struct {
	Logger zerolog.Logger

	before    fingerprint // read before the latest full poll
	findings  []string    // of the last full poll that has finished, with its fingerprint of the definitions
	stable    bool        // the latest full poll has finished and found nothing new
	estimates estimates
	skipped   int
	denied    bool // the role may not read one of the catalogs
}

// Skip begins a catalog poll, and reports whether the result of the previous one still holds. It does so up to horizon,
// and up to any end of WAL that was read before the call. due reports whether something outside the catalog has
// changed. It is only called after a full poll has finished. captured holds the tables of that poll.
//
// If skip is false, the caller must run a full poll, and call Finished if that succeeds.
func (g *QuietGate) Skip(
	ctx context.Context, conn *replication.Conn, captured []uint32, due func() bool,
) (horizon checkpoint.XID, skip bool, err error) {
	if g.denied {
		return 0, false, nil
	}
	now, horizon, err := readFingerprint(ctx, conn)
	g.denied = replication.HasCode(err, replication.CodeInsufficientPrivilege)
	if g.denied {
		g.Logger.Warn().Err(err).Msg("cannot tell whether the catalog has changed; every catalog poll reads all tables")
		return 0, false, nil
	}
	if err != nil {
		return 0, false, err
	}
	if now.estimates, err = g.estimates.narrow(ctx, conn, now.estimates, captured); err != nil {
		return 0, false, err
	}
	if g.stable && now == g.before && g.skipped < maxSkipped && !due() {
		g.skipped++
		return horizon, true, nil
	}
	g.before, g.stable, g.skipped = now, false, 0
	return 0, false, nil
}

// Finished ends a full poll. settled means that it has changed nothing and left nothing to retry. findings are its other
// results, in a fixed order.
func (g *QuietGate) Finished(settled bool, findings []string) {
	findings = append([]string{g.before.definitions}, findings...)
	g.stable, g.findings = settled && slices.Equal(findings, g.findings), findings
}
