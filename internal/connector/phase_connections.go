package connector

import (
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

// Connections holds whether the last contact with each side succeeded. It is safe for concurrent use.
type Connections struct{ Source, Kafka atomic.Bool }

// Register exports both as metrics; reg may be nil. Kafka also counts as disconnected during a stall, because the
// client retries without reporting an error.
func (c *Connections) Register(reg prometheus.Registerer, stall *Stall) {
	gauge := func(o prometheus.GaugeOpts, connected func() bool) {
		promauto.With(reg).NewGaugeFunc(o, func() float64 {
			if connected() {
				return 1
			}
			return 0
		})
	}
	gauge(prometheus.GaugeOpts{
		Name: "walrelay_source_connected", Help: "1 if the last attempt to connect to PostgreSQL succeeded.",
	}, c.Source.Load)
	gauge(prometheus.GaugeOpts{
		Name: "walrelay_kafka_connected", Help: "1 if the last contact with Kafka succeeded and no batch is stalled.",
	}, func() bool { return c.Kafka.Load() && stall.Took() == 0 })
}
