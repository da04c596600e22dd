package recovery

import (
	"strings"
	"testing"

	"github.com/walrelay/walrelay/snapshot"
)

func TestThePlanPromisesNoRepairOfATableWhoseSnapshotsAreOff(t *testing.T) {
	for _, c := range []struct {
		snapshots snapshot.PlanOptions
		want      []string // a part of each line
	}{
		{snapshot.PlanOptions{}, []string{"each change: public.a, public.b."}},
		{snapshot.PlanOptions{Never: true}, []string{"snapshots off: public.a, public.b."}},
		{
			snapshot.PlanOptions{Exclude: func(_, table string) bool { return table == "b" }},
			[]string{"each change: public.a.", "snapshots off: public.b."},
		},
	} {
		got := (&gap{tables: []string{"public.a", "public.b"}, snapshots: c.snapshots}).steps()
		if len(got) != len(c.want) {
			t.Fatalf("the steps are %q, want lines with %q", got, c.want)
		}
		for i, want := range c.want {
			if !strings.Contains(got[i], want) {
				t.Errorf("the step %q lacks %q", got[i], want)
			}
		}
	}
}
