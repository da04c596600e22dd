package check

import (
	"strings"
	"testing"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/tables/membership"
	"github.com/walrelay/walrelay/internal/tables/stale"
	"github.com/walrelay/walrelay/snapshot"
)

// The migration changes one row of public.b. The tables a and b have one topic.
func TestTheForecastSendsATableWholeIfTheConnectorWould(t *testing.T) {
	const difference, whole = "the repair sends about 1 rows", "so it will be read again, which sends about 200 rows"
	for name, c := range map[string]struct {
		other     string
		oid       uint32
		unwrapped bool
		want      string
	}{
		"a former name in the topic":          {other: "public.a", oid: 1, want: whole},
		"a former name with another topic":    {other: "public.c", oid: 1, want: difference},
		"a neighbor whose records name it":    {other: "public.a", oid: 2, want: difference},
		"a neighbor without an envelope":      {other: "public.a", oid: 2, unwrapped: true, want: whole},
		"no neighbor, and no envelope either": {other: "public.c", oid: 2, unwrapped: true, want: difference},
	} {
		var tr trial
		tr.facts.Checkpoint.Members = map[string]checkpoint.Member{"public.b": {OID: 1}, c.other: {OID: c.oid}}
		tr.migrated.TableTopic = func(_, table string) string { return strings.Replace(table, "a", "b", 1) }
		tr.o.Spec.Router.Unwrapped = c.unwrapped
		f := newForecast(tr.o.Spec, tr.facts.Checkpoint)
		f.tables = []snapshot.Table{{OID: 1, Schema: "public", Name: "b", Key: []string{"id"}}}
		f.diffs, f.topics = map[uint32]rowDiff{1: {rows: 200, changed: 1}}, map[string]topicSize{"public.b": {records: 200}}
		tr.forecast = f
		w := tr.workFor(membership.Finding{Table: "public.b", OID: 1, FormerOID: 1, Why: stale.WhyRewritten, InDoubt: true})
		w.facts.Wanted = true
		if _, text := w.describe(); !strings.Contains(text, c.want) {
			t.Errorf("%s: %s; want %q", name, text, c.want)
		}
	}
}
