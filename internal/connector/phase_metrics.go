package connector

import (
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/walrelay/walrelay/internal/base/problem"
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

// ProblemsGauge returns the metrics walrelay_problems and walrelay_setup_risks. Each scrape counts the current report,
// so they cannot differ from the status. current must not wait for a server.
func ProblemsGauge(current func() problem.Report) prometheus.Collector {
	desc := prometheus.NewDesc("walrelay_problems", "Open problems and warnings in the status, by code.",
		[]string{"code", "severity"}, nil)
	risksDesc := prometheus.NewDesc("walrelay_setup_risks", "Warnings of the code setup that threaten data.", nil, nil)
	return prometheus.CollectorFunc(func(to chan<- prometheus.Metric) {
		problems, warnings := map[problem.Code]float64{}, map[problem.Code]float64{}
		risks := 0.0
		for _, p := range current().Details {
			counts := problems
			if p.Warning {
				counts = warnings
			}
			n := float64(max(1, len(p.Tables))) // a combined one counts for each of its tables
			counts[p.Code] += n
			if p.ThreatensData() {
				risks += n
			}
		}
		to <- prometheus.MustNewConstMetric(risksDesc, prometheus.GaugeValue, risks)
		for _, code := range problem.Codes() {
			to <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, problems[code], string(code), "problem")
			to <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, warnings[code], string(code), "warning")
		}
	})
}
