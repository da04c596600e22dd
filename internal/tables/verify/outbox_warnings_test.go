package verify

import (
	"strings"
	"testing"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/connector/gapstate"
	"github.com/walrelay/walrelay/router/outbox"
)

func TestAnOutboxIsNotEqualWhileAWarningSaysThatEventsAreMissing(t *testing.T) {
	incident := func(i gapstate.Incident) gapstate.State { return gapstate.State{Incidents: []gapstate.Incident{i}} }
	const deleted = gapstate.EventTopicDeleted
	for name, c := range map[string]struct {
		mark       string
		state      gapstate.State
		incomplete int
		remedy     string
	}{
		"no warning":      {},
		"a gap":           {mark: "events 0/1", incomplete: 1, remedy: "events-missed --table public.outbox"},
		"a general loss":  {state: gapstate.State{Losses: []string{"messages are lost"}}, incomplete: 2, remedy: "recovery-loss"},
		"its topic":       {state: incident(gapstate.Incident{ID: deleted, Table: "ev.order"}), incomplete: 1, remedy: "ev.order"},
		"another topic":   {state: incident(gapstate.Incident{ID: deleted, Table: "other"})},
		"a lost cluster":  {state: incident(gapstate.Incident{ID: "kafka-not-restored", Table: "public.outbox"}), incomplete: 1},
		"another outbox":  {state: incident(gapstate.Incident{ID: "kafka-not-restored", Table: "public.other"})},
		"another subject": {state: incident(gapstate.Incident{ID: "marked-inserts-sent", Table: "public.outbox"})},
	} {
		cp := checkpoint.Checkpoint{Bindings: c.state.Bind(&checkpoint.Bindings{})}
		if c.mark != "" {
			cp.Members = map[string]checkpoint.Member{"public.outbox": {Marks: []checkpoint.StaleMark{{Reason: c.mark}}}}
		}
		v := &run{known: &cp, o: Options{Messages: []string{"notes"}}}
		v.o.Router.Outbox = []outbox.Options{
			{Schema: "public", Table: "outbox", Topic: "ev.{aggregate_type}"}, {Prefix: "notes", Topic: "notes"},
		}
		report := &Report{Tables: []TableReport{{Table: "public.outbox", Kind: KindOutbox, Rows: 5}, {Table: "public.t"}}}
		err := v.addEventWarnings(t.Context(), report)
		if report.sum(); err != nil || report.Incomplete != c.incomplete || !strings.Contains(report.Tables[0].Remedy, c.remedy) {
			t.Errorf("%s: %+v, %v", name, report, err)
		}
	}
}
