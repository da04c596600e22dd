package ownership

import (
	"testing"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/router/outbox"
)

func TestOnlyTheSameEventsInTheSameTopicsAreDoubled(t *testing.T) {
	type entry = outbox.Options
	routes := func(e entry, prefix, cluster string) []route {
		e.Schema, e.Table = "*", "outbox"
		return routesOf(router.Options{Prefix: prefix, Outbox: []entry{e}}, cluster)
	}
	where := func(value string) entry { return entry{Where: map[string][]string{"type": {value}}} }
	for name, c := range map[string]struct {
		own, other entry
		cluster    string
		want       evidence
	}{
		"the default, written out": {own: entry{Topic: "outbox.event.{aggregatetype}"}, want: certain},
		"one of the topics":        {own: entry{Topic: "outbox.event.order"}, want: certain},
		"a suffix":                 {own: entry{Topic: "outbox.event.{aggregate_type}.v2"}},
		"each its prefix":          {own: entry{Topic: "{prefix}.e"}, other: entry{Topic: "{prefix}.e"}},
		"the prefix, written out":  {own: entry{Topic: "b.e"}, other: entry{Topic: "{prefix}.e"}, want: certain},
		"beside a topic column":    {own: entry{Topic: "audit"}, other: entry{Topic: "{topic}"}},
		"another Kafka":            {cluster: "other"},
		"divided rows":             {own: where("a"), other: where("b")},
		"a part of the rows":       {own: where("a"), want: certain},
	} {
		s := Sender{routes: routes(c.own, "a", "")}
		n := Neighbour{hasSlot: true, outboxes: []string{"public.outbox"}, routes: routes(c.other, "b", c.cluster)}
		if got := s.judge(s.routes[0], n, checkpoint.Checkpoint{}); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
