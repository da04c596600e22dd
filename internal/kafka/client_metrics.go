package kafka

import (
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/plugin/kprom"
)

// kafkaMetrics exports walrelay_kafka_* for all clients of the process: connections, requests, bytes and batches.
// The counters outlive the clients, which each session recreates.
type kafkaMetrics struct {
	*kprom.Metrics
	once     sync.Once
	throttle prometheus.Counter
}

// ClientMetrics returns the hooks that collect client metrics. Call it once per registry.
func ClientMetrics(reg prometheus.Registerer) []kgo.Hook {
	m := kprom.NewMetrics("walrelay_kafka", kprom.Registerer(sharedRegisterer{reg}))
	throttle := promauto.With(reg).NewCounter(prometheus.CounterOpts{
		Name: "walrelay_kafka_throttle_seconds_total", Help: "Time for which brokers have throttled this client.",
	})
	requests := promauto.With(reg).NewCounterVec(prometheus.CounterOpts{
		Name: "walrelay_kafka_requests_total", Help: "Requests sent to brokers, by their name in Kafka's protocol.",
	}, []string{"request"})
	requests.WithLabelValues(kmsg.Produce.Name()) // so that the metric exists from the start
	return []kgo.Hook{&kafkaMetrics{Metrics: m, throttle: throttle}, requestCounter{requests}}
}

// requestCounter counts requests by their kind.
type requestCounter struct{ requests *prometheus.CounterVec }

// OnBrokerWrite implements kgo.HookBrokerWrite.
func (c requestCounter) OnBrokerWrite(_ kgo.BrokerMetadata, key int16, _ int, _, _ time.Duration, err error) {
	if err == nil {
		c.requests.WithLabelValues(kmsg.NameForKey(key)).Inc()
	}
}

// OnBrokerThrottle implements kgo.HookBrokerThrottle.
func (m *kafkaMetrics) OnBrokerThrottle(_ kgo.BrokerMetadata, d time.Duration, _ bool) {
	m.throttle.Add(d.Seconds())
}

// OnNewClient registers the metrics when the first client is created.
func (m *kafkaMetrics) OnNewClient(cl *kgo.Client) {
	m.once.Do(func() { m.Metrics.OnNewClient(cl) })
}

// OnClientClosed keeps the metrics registered for other and future clients.
func (m *kafkaMetrics) OnClientClosed(*kgo.Client) {}

// sharedRegisterer skips the gauges that are bound to a single client.
type sharedRegisterer struct{ prometheus.Registerer }

// MustRegister registers all collectors except gauge functions.
func (r sharedRegisterer) MustRegister(list ...prometheus.Collector) {
	for _, c := range list {
		if _, perClient := c.(prometheus.GaugeFunc); !perClient {
			r.Registerer.MustRegister(c)
		}
	}
}
