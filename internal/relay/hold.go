package relay

import (
	"context"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/walrelay/walrelay/internal/tables/survey"
	"github.com/walrelay/walrelay/replication"
)

// checkHeldWAL measures the slot while the stream waits for a table. Those sessions end before the monitor does so.
func (s *session) checkHeldWAL(ctx context.Context) error {
	if s.tables.SetAside.Held() == 0 {
		return nil
	}
	wal, err := replication.ReadWAL(ctx, s.conn, s.o.Slot)
	if err != nil {
		return err
	}
	s.status.setRetained(wal)
	s.tables.SetAside.ProtectSlot(wal)
	return nil
}

// registerHoldMetrics adds the metrics that page before and while changes are dropped. reg may be nil.
func registerHoldMetrics(reg prometheus.Registerer, tables *survey.SetAsideList) {
	promauto.With(reg).NewGaugeFunc(prometheus.GaugeOpts{
		Name: "walrelay_held_tables",
		Help: "Tables that the stream waits for. Their changes are dropped when source.hold ends.",
	}, func() float64 { return float64(tables.Held()) })
	promauto.With(reg).NewGaugeFunc(prometheus.GaugeOpts{
		Name: "walrelay_dropping_tables",
		Help: "Tables that are set aside, and were captured before or have lost changes.",
	}, func() (n float64) {
		for _, a := range tables.List() {
			if a.Captured {
				n++
			}
		}
		return n
	})
}
