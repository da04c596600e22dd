package capture

import (
	"slices"
	"testing"

	"github.com/walrelay/walrelay/internal/routing/lookup"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/router/format"
)

func TestAMaskedColumnIsNotOmitted(t *testing.T) {
	h := HiddenColumns{Columns: lookup.Columns{Options: map[string]router.ColumnOptions{
		"s.*":     {Exclude: []string{"body"}},
		"s.docs":  {Include: []string{"id", "body", "mail"}, Masks: map[string]format.Mask{"m*": {}}},
		"s.other": {Exclude: []string{"id"}},
	}}}
	rel := &replication.Relation{Schema: "s", Name: "docs",
		Columns: []replication.Column{{Name: "id"}, {Name: "body"}, {Name: "mail"}, {Name: "unlisted"}}}
	if got := h.omitted(rel); !slices.Equal(got, []int{1, 3}) {
		t.Errorf("omitted columns %v", got)
	}
}
