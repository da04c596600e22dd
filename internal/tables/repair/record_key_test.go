package repair

import (
	"slices"
	"testing"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/tables/membership"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
)

// With types: debezium, a primary key replaces the replica identity only if the old rows have all its columns.
func TestASweepLooksForTheKeyThatTheRouterChooses(t *testing.T) {
	for _, c := range []struct{ identity, want []string }{
		{nil, []string{"id"}}, {[]string{"id", "code"}, []string{"id"}}, {[]string{"code"}, []string{"code"}},
	} {
		b := newBench(t)
		cp := checkpoint.Checkpoint{Members: map[string]checkpoint.Member{
			"s.a": {OID: 1, Key: c.identity, Implied: []string{"id"}},
		}}
		b.o.Members = tablestate.New(cp, tablestate.Options{Schedule: b.o.Schedule, Warnings: &tablestate.Warnings{}})
		b.o.Detector = membership.NewTracker(b.o.Members, membership.Rules{}, b.o.Schedule, b.o.Logger)
		b.restart()
		b.table.Key = c.identity
		if got := b.Describe(b.table).Key; !slices.Equal(got, c.want) {
			t.Errorf("with the identity %v, the key is %v; want %v", c.identity, got, c.want)
		}
	}
}
