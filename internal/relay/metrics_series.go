package relay

import (
	"strings"
	"sync"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/tables/survey"
)

// This file ends the metrics of tables that are gone. Otherwise an application that creates and drops tables would
// add series for as long as the process runs.

// gracePolls is for how many catalog polls a table's final values stay, so that they can be scraped.
const gracePolls = 6

// TableSeries is a Registerer that removes series from the counters with the label table or topic. Gauges are left to
// their owners. It is safe for concurrent use. Add and Polled do nothing on nil.
type TableSeries struct {
	prometheus.Registerer

	mu     sync.Mutex
	vecs   []*prometheus.CounterVec
	tables map[string]*table // by schema.table
	users  map[string]int    // by topic, the number of its tables
}

type table struct {
	topic string
	gone  checkpoint.LSN // the end of the WAL after a poll has missed it; 0 while it exists
	polls int            // that have missed it, or since the stream has passed gone
}

// NewTableSeries returns TableSeries that register metrics with reg.
func NewTableSeries(reg prometheus.Registerer) *TableSeries {
	return &TableSeries{Registerer: reg, tables: map[string]*table{}, users: map[string]int{}}
}

// MustRegister implements prometheus.Registerer.
func (s *TableSeries) MustRegister(collectors ...prometheus.Collector) {
	s.Registerer.MustRegister(collectors...)
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range collectors {
		if vec, ok := c.(*prometheus.CounterVec); ok {
			s.vecs = append(s.vecs, vec)
		}
	}
}

// Add records that a table, given as schema.table, and its topic may get series.
func (s *TableSeries) Add(name, topic string) {
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if old := s.tables[name]; old != nil {
		*old = table{topic: old.topic}
		return
	}
	s.tables[name] = &table{topic: topic}
	s.users[topic]++
}

// Polled must follow each catalog poll. exists has the tables that it has found, and walEnd was read before it.
// Everything up to delivered is counted.
func (s *TableSeries) Polled(exists map[string]bool, walEnd, delivered checkpoint.LSN) {
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for name, t := range s.tables {
		switch {
		case exists[name]:
			t.gone, t.polls = 0, 0
		case t.polls == 0: // only the next walEnd is sure to follow the table's last change
			t.polls++
		case t.gone == 0:
			t.gone = walEnd
		case delivered < t.gone:
		case t.polls < gracePolls:
			t.polls++
		default:
			s.remove(name, t.topic)
		}
	}
}

func (s *TableSeries) remove(name, topic string) {
	delete(s.tables, name)
	s.deleteSeries("table", name)
	if s.users[topic]--; s.users[topic] == 0 {
		delete(s.users, topic)
		s.deleteSeries("topic", topic)
	}
}

func (s *TableSeries) deleteSeries(label, value string) {
	for _, vec := range s.vecs {
		vec.DeletePartialMatch(prometheus.Labels{label: strings.ToValidUTF8(value, "_")})
	}
}

// countedTopic names a table's topic for the router, which also counts the changes of tables that no poll ever sees.
func (s *session) countedTopic(schema, table string) string {
	topic := s.o.Router.TableTopic(schema, table)
	s.o.Series.Add(schema+"."+table, topic)
	return topic
}

// endSeries ends the metrics of the tables that are gone. surveyed is nil if the poll repeats the previous one.
// An early poll does not count, so that their last values stay long enough to be scraped.
func (t *tableSync) endSeries(surveyed *survey.Result, isEarly bool, walEnd, delivered checkpoint.LSN) {
	if surveyed != nil {
		t.existing = surveyed.Names()
		for _, table := range surveyed.Selected {
			topic := table.String() // the label of an outbox's changes that are no events
			if _, isOutbox := t.outboxes[table.OID]; !isOutbox {
				topic = t.surveyor.TableTopic(table.Schema, table.Name)
			}
			t.series.Add(table.String(), topic)
		}
		for _, aside := range surveyed.SetAside {
			schema, table, _ := strings.Cut(aside.Table, ".")
			t.series.Add(aside.Table, t.surveyor.TableTopic(schema, table))
		}
	}
	if !isEarly {
		t.series.Polled(t.existing, walEnd, delivered)
	}
}
