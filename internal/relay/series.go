package relay

import (
	"strings"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/tables/survey"
)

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
