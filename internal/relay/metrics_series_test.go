package relay

import (
	"slices"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/walrelay/walrelay/checkpoint"
)

func TestSeriesEndOnceTheirTableIsGoneAndItsChangesAreCounted(t *testing.T) {
	rows := prometheus.NewCounterVec(prometheus.CounterOpts{Name: "rows"}, []string{"table"})
	records := prometheus.NewCounterVec(prometheus.CounterOpts{Name: "records"}, []string{"topic"})
	registry := prometheus.NewRegistry()
	s := NewTableSeries(registry)
	s.MustRegister(rows, records)
	for table, topic := range map[string]string{"s.stays": "shared", "s.shares": "shared", "s.alone": "own"} {
		s.Add(table, topic)
		rows.WithLabelValues(table)
		records.WithLabelValues(topic)
	}
	poll := func(times int, delivered checkpoint.LSN, want ...string) {
		t.Helper()
		for range times {
			s.Polled(map[string]bool{"s.stays": true}, 100, delivered)
		}
		families, err := registry.Gather()
		var got []string
		for _, family := range families {
			for _, m := range family.GetMetric() {
				got = append(got, m.GetLabel()[0].GetValue())
			}
		}
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("series %q, want %q: %v", got, want, err)
		}
	}
	all := []string{"own", "shared", "s.alone", "s.shares", "s.stays"}
	poll(50, 99, all...)
	poll(gracePolls-1, 100, all...)
	poll(1, 100, "shared", "s.stays")
	if len(s.tables) != 1 || len(s.users) != 1 {
		t.Errorf("left: %v, %v", s.tables, s.users)
	}
}
