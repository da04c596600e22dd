package anchor

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/replication"
)

// Status is how far back replay reaches.
type Status struct {
	Slot string `json:"slot"`
	// OldestLSN is the lowest valid --from-lsn. OldestTime is the time of the first commit after it, or when the
	// stream was there. It is null while unknown.
	OldestLSN  string     `json:"oldest_lsn"`
	OldestTime *time.Time `json:"oldest_time"`
	Retained   int64      `json:"retained_wal_bytes"`
	// Reach is nil while the rate of WAL is unknown.
	Reach *Reach `json:"reach,omitempty"`

	age   time.Duration // of OldestTime, by the server's clock
	bloat Bloat
}

// Problems returns the warnings about the anchor slot. s may be nil.
func (s *Status) Problems() []problem.Problem {
	if s == nil {
		return nil
	}
	return s.bloat.Problems()
}

// Status returns how far back replay reaches, or nil if there is no anchor slot. It is safe for concurrent use.
func (k *Keeper) Status() *Status { return k.status.Load() }

// report publishes the anchor slot's state.
func (k *Keeper) report(wal replication.WALRetention, bloat Bloat) {
	position := checkpoint.Anchor{LSN: k.oldest.lsn, At: k.oldest.at}
	s := &Status{
		Slot: k.name, OldestLSN: position.LSN.String(), OldestTime: &position.At,
		Retained: max(int64(wal.WALEnd-k.oldest.restart), 0), age: wal.Now.Sub(position.At), bloat: bloat,
	}
	if rate, known := RateSince(position, wal); known {
		s.Reach = new(k.o.Reach(wal, rate))
	}
	k.status.Store(s)
	k.SetPosition(position)
}

// register adds the metrics. They are 0 without an anchor slot.
func (k *Keeper) register(reg prometheus.Registerer) {
	gauge := func(name, help string, value func(*Status) float64) {
		reg.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help}, func() float64 {
			if s := k.Status(); s != nil {
				return value(s)
			}
			return 0
		}))
	}
	gauge("walrelay_anchor_retained_wal_bytes", "WAL that the anchor slot keeps from being removed.",
		func(s *Status) float64 { return float64(s.Retained) })
	gauge("walrelay_anchor_age_seconds", "How far back a replay can start.",
		func(s *Status) float64 { return s.age.Seconds() })
	gauge("walrelay_anchor_dead_catalog_rows", "Dead rows of the system catalogs, while there is an anchor slot.",
		func(s *Status) float64 { return float64(s.bloat.Dead) })
}
