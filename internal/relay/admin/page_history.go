package admin

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/walrelay/walrelay/internal/connector"
)

const (
	sampleInterval = 5 * time.Second
	historySamples = int(time.Hour / sampleInterval)
	rateSamples    = 3
)

// point is one sample of the charts: Unix time, lag in seconds, lag in bytes, and records per second.
type point [4]float64

type topic struct {
	Name      string  `json:"name"`
	Rate      float64 `json:"rate"`
	Delivered float64 `json:"delivered"`
	Dead      float64 `json:"dead"`
}

// reading is the value of the metrics at one time. The page shows what the alerts see.
type reading struct {
	at        time.Time
	gauges    map[string]float64 // those without labels, by name without the prefix
	topics    map[string]topic
	delivered float64
	hasRole   bool
}

func read(metrics prometheus.Gatherer, now time.Time) (reading, error) {
	r := reading{at: now, gauges: map[string]float64{}, topics: map[string]topic{}}
	families, err := metrics.Gather()
	if err != nil {
		return r, fmt.Errorf("gather metrics: %w", err)
	}
	for _, f := range families {
		name, ours := strings.CutPrefix(f.GetName(), "walrelay_")
		for _, m := range f.Metric {
			if v := m.Gauge.GetValue(); ours && m.Gauge != nil && len(m.Label) == 0 && math.Abs(v) < math.Inf(1) {
				r.gauges[name] = v
			}
			if name == "state" && m.Gauge.GetValue() == 1 {
				r.hasRole = connector.RoleOf(connector.Phase(m.Label[0].GetValue())) != ""
			}
			if name != "records_total" {
				continue
			}
			labels := map[string]string{}
			for _, l := range m.Label {
				labels[l.GetName()] = l.GetValue()
			}
			t := r.topics[labels["topic"]]
			switch n := m.Counter.GetValue(); labels["outcome"] {
			case "delivered":
				t.Delivered, r.delivered = n, r.delivered+n
			case "dead_lettered":
				t.Dead = n
			default:
				continue
			}
			r.topics[labels["topic"]] = t
		}
	}
	return r, nil
}

// Run records the history until ctx ends.
func (p *Page) Run(ctx context.Context) {
	tick := time.NewTicker(sampleInterval)
	defer tick.Stop()
	for {
		if r, err := read(p.o.Metrics, time.Now()); err == nil { // the page and /metrics report the error
			p.add(r)
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

func (p *Page) add(r reading) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if r.hasRole || len(p.recent) == 0 {
		p.lastRole.Store(r.at.UnixMilli())
	}
	p.recent = last(append(p.recent, r), rateSamples)
	p.history = last(append(p.history, r.point(p.recent[0])), historySamples)
}

// trends returns the history up to now, and the topics with their rates.
func (p *Page) trends(now reading) (history []point, topics []topic) {
	p.mu.Lock()
	defer p.mu.Unlock()
	old := now
	if len(p.recent) > 0 {
		old = p.recent[0]
	}
	for name, t := range now.topics {
		t.Name, t.Rate = name, rate(t.Delivered-old.topics[name].Delivered, now.at.Sub(old.at))
		topics = append(topics, t)
	}
	return append(slices.Clone(p.history), now.point(old)), topics
}

func (r reading) point(old reading) point {
	return point{float64(r.at.Unix()), round(r.gauges["lag_seconds"]), r.gauges["lag_bytes"],
		rate(r.delivered-old.delivered, r.at.Sub(old.at))}
}

// rate is 0 if a reload has reset the counter.
func rate(n float64, over time.Duration) float64 { return round(max(n, 0) / max(over.Seconds(), 1)) }

func round(v float64) float64 { return math.Round(v*10) / 10 }

func last[T any](list []T, n int) []T { return list[max(len(list)-n, 0):] }
