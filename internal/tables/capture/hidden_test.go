package capture

import (
	"testing"

	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/router/lookup"
)

// A synchronous standby that is down keeps every migration invisible. That must not set unrelated tables aside.
func TestWhichRowsWaitForTheirDDL(t *testing.T) {
	h := HiddenColumns{
		Existing: true, Configured: map[string]router.ColumnOptions{"s.users": {Exclude: []string{"ssn"}}},
		Columns: lookup.Columns{Options: map[string]router.ColumnOptions{"s.users": {Exclude: []string{"ssn", "tax"}}}},
	}
	for _, c := range []struct {
		table, column string
		want          bool
	}{{"users", "x", true}, {"part", "ssn", true}, {"part", "tax", true}, {"other", "x", false}} {
		rel := &replication.Relation{Schema: "s", Name: c.table, Columns: []replication.Column{{Name: c.column}}}
		if got := h.needsCatalog(rel); got != c.want {
			t.Errorf("%s with column %s: %v, want %v", c.table, c.column, got, c.want)
		}
	}
}
