package kafka

import (
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

// Metrics holds the delivery metrics. The outcome "delivered" counts records, and the others count changes. Each
// change increments exactly one outcome.
type Metrics struct {
	Records      *prometheus.CounterVec
	Transactions prometheus.Counter
	Delivery     prometheus.Histogram
	lastRecord   prometheus.Gauge
	trimmed      *prometheus.CounterVec
	deadLetters  atomic.Uint64
	// Sequences counts the SequenceFaults that the router reports.
	Sequences *prometheus.CounterVec
	// Toast counts the outcomes of source.toast: lookup.
	Toast *prometheus.CounterVec

	openPartitions               prometheus.Gauge
	leftoversEnded               *prometheus.CounterVec
	endedWarning, foreignWarning atomic.Pointer[warning]
}

// NewMetrics creates and registers the metrics; reg may be nil.
func NewMetrics(reg prometheus.Registerer) *Metrics {
	m := &Metrics{
		Records: promauto.With(reg).NewCounterVec(prometheus.CounterOpts{
			Name: "walrelay_records_total",
			Help: "Records delivered, and changes dead-lettered, excluded or set aside, by topic.",
		}, []string{"topic", "outcome"}),
		Transactions: promauto.With(reg).NewCounter(prometheus.CounterOpts{
			Name: "walrelay_transactions_total",
			Help: "Source transactions delivered.",
		}),
		Delivery: promauto.With(reg).NewHistogram(prometheus.HistogramOpts{
			Name:    "walrelay_delivery_seconds",
			Help:    "Time from source commit to Kafka commit, for the oldest transaction in each batch.",
			Buckets: prometheus.ExponentialBuckets(0.001, 2, 18),
		}),
		lastRecord: promauto.With(reg).NewGauge(prometheus.GaugeOpts{
			Name: "walrelay_last_record_timestamp_seconds",
			Help: "When this process last delivered a record, as Unix time; 0 before the first.",
		}),
		Sequences: promauto.With(reg).NewCounterVec(prometheus.CounterOpts{
			Name: "walrelay_outbox_sequence_faults_total",
			Help: "Outbox events whose aggregate_seq skipped numbers or went backward within the aggregate.",
		}, []string{"table", "kind"}),
		trimmed: promauto.With(reg).NewCounterVec(prometheus.CounterOpts{
			Name: "walrelay_trimmed_records_total",
			Help: "Records that were delivered without their largest values, by topic.",
		}, []string{"topic"}),
		Toast: promauto.With(reg).NewCounterVec(prometheus.CounterOpts{
			Name: "walrelay_toast_values_total",
			Help: "Unchanged TOAST values that were filled from memory, read from the table, or missing.",
		}, []string{"table", "outcome"}),
		openPartitions: promauto.With(reg).NewGauge(prometheus.GaugeOpts{
			Name: "walrelay_open_transaction_partitions",
			Help: "Partitions that delivery waits for, because Kafka may have left a transaction open in them.",
		}),
		leftoversEnded: promauto.With(reg).NewCounterVec(prometheus.CounterOpts{
			Name: "walrelay_open_transactions_ended_total",
			Help: "Transactions that Kafka left open in a partition, and that walrelay has committed or aborted there.",
		}, []string{"outcome"}),
	}
	m.leftoversEnded.WithLabelValues(string(committed))
	m.leftoversEnded.WithLabelValues(string(aborted))
	m.Records.WithLabelValues("", outcomeSetAside) // so that a query for it has a result from the start
	return m
}

// Values of the label outcome. All except the first come from router.Batch.Counts.
const (
	outcomeDelivered    = "delivered"
	outcomeDeadLettered = "dead_lettered"
	outcomeSetAside     = "set_aside"
)

// DeadLetters returns the number of dead letters that Kafka has accepted.
func (m *Metrics) DeadLetters() uint64 { return m.deadLetters.Load() }

func (m *Metrics) addRecords(topic, outcome string, n int) {
	if outcome == "trimmed" { // the record counts as delivered too
		m.trimmed.WithLabelValues(topic).Add(float64(n))
		return
	}
	m.Records.WithLabelValues(topic, outcome).Add(float64(n))
	switch outcome {
	case outcomeDeadLettered:
		m.deadLetters.Add(uint64(n))
	case outcomeDelivered:
		m.lastRecord.SetToCurrentTime()
	}
}
