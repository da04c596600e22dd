package connector

import (
	"maps"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/walrelay/walrelay/internal/base/problem"
)

func TestTheGaugeCountsEachTableAndReturnsToZero(t *testing.T) {
	var list []problem.Problem
	registry := prometheus.NewPedanticRegistry()
	registry.MustRegister(ProblemsGauge(func() problem.Report { return problem.NewReport(list) }))
	expect := func(want map[string]float64) {
		t.Helper()
		families, err := registry.Gather()
		if err != nil || len(families) != 2 || len(families[0].Metric) != 2*len(problem.Codes()) {
			t.Fatalf("not two series for each code: %v, %v", families, err)
		}
		got := map[string]float64{}
		for _, m := range families[0].Metric {
			if v := m.Gauge.GetValue(); v != 0 {
				got[m.Label[0].GetValue()+" "+m.Label[1].GetValue()] = v
			}
		}
		if v := families[1].Metric[0].Gauge.GetValue(); v != 0 {
			got[families[1].GetName()] = v
		}
		if !maps.Equal(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
	}
	list = append(problem.Warnings(problem.Setup, "a", "b"), problem.Problem{Code: problem.Setup, Text: "c"})
	for _, table := range []string{"s.a", "s.b", "s.c"} { // enough to be combined
		list = append(list, problem.Undecided.About(table, table+" is withheld"))
	}
	list = append(list, problem.Notes("a choice")...)
	expect(map[string]float64{"setup warning": 3, "walrelay_setup_risks": 2, "setup problem": 1, "column-undecided warning": 3})
	list = nil
	expect(nil)
}
