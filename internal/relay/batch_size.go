package relay

import (
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/router"
)

// smallBatch is a size that no working network needs a transaction timeout for. If such a batch times out without
// being throttled, Kafka was down, and a smaller one would only cut source transactions.
const smallBatch = 64 << 10

// A Kafka transaction takes several round trips, whatever its size. From distantBroker on, they would limit a snapshot,
// so its batches are distantFactor times as large.
const distantBroker, distantFactor = 15 * time.Millisecond, 3

// batchSizer lowers batch.max-bytes while Kafka cannot take that much within one transaction, as under a quota. The
// same batch would otherwise be aborted and sent again forever. It raises the default limits for a snapshot if the
// brokers are distant, and for a backlog over many partitions (batch_spread.go). It outlives the sessions.
type batchSizer struct {
	configured router.Limits
	mayGrow    bool          // the file sets no size under batch
	timeout    time.Duration // of a Kafka transaction
	throttled  func(since time.Time) bool
	log        zerolog.Logger

	bytes        atomic.Int64 // the lowered limit, or 0; only the deliverer writes it
	distant      atomic.Bool  // likewise
	spreadFactor atomic.Int64 // likewise; 0 means 1

	spreadPausedUntil time.Time // only the deliverer uses it
	lastWide          time.Time // likewise: the last delivery of a backlog over many partitions
}

// limits returns the limits for a new batch.
func (s *batchSizer) limits() router.Limits {
	l := s.configured
	if n := s.bytes.Load(); n > 0 {
		l.Bytes = int(n)
	} else if factor := int(s.spreadFactor.Load()); factor > 1 {
		l.Bytes, l.Records = factor*l.Bytes, min(factor, spreadRecordFactor)*l.Records
	}
	return l
}

// snapshotLimits returns the limits for a new batch while tables are read.
func (s *batchSizer) snapshotLimits() router.Limits {
	l := s.limits()
	if s.mayGrow && s.distant.Load() && l == s.configured {
		l.Bytes, l.Records = distantFactor*l.Bytes, distantFactor*l.Records
	}
	return l
}

// observeDistance decides whether larger batches would help. They do not if the bandwidth is the limit, and a delivery
// must stay far from the timeout.
func (s *batchSizer) observeDistance(roundTrip, took time.Duration) {
	s.distant.Store(roundTrip >= distantBroker && took < s.timeout/(8*distantFactor))
}

// observe adapts the limit to the outcome of a delivery. It shrinks fast, because each failure costs a timeout. It
// grows only if twice the size would still be far from the timeout.
func (s *batchSizer) observe(size int, began, ended time.Time, err error) {
	limit, took := s.limits().Bytes, ended.Sub(began)
	switch {
	case err != nil && took >= s.timeout && (size > smallBatch || s.throttled(began)):
		limit = max(min(size, limit, s.configured.Bytes)/4, 1)
		s.bytes.Store(int64(limit))
		s.log.Warn().Int("bytes", size).Int("max_bytes", limit).Bool("throttled", s.throttled(began)).
			Msg("Kafka did not accept a batch within the transaction's timeout; sending smaller batches")
	case err != nil || s.bytes.Load() == 0 || took > s.timeout/8 || s.throttled(ended.Add(-s.timeout)):
	case 2*limit < s.configured.Bytes:
		s.bytes.Store(int64(2 * limit))
	default:
		s.bytes.Store(0)
		s.log.Info().Msg("batches have their configured size again")
	}
}

// resize replaces the spare batch if the limits have changed since it was created.
func (b *batches) resize(limits router.Limits) {
	if limits != b.wanted {
		b.wanted, b.outdated = limits, 2
	}
	if b.outdated > 0 { // the two batches take turns as the spare one
		b.spare = router.NewBatch(limits)
		b.outdated--
	}
}
