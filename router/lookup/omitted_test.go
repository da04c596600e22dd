package lookup

import (
	"slices"
	"testing"

	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/router/format"
)

func TestAMaskedColumnIsNotOmitted(t *testing.T) {
	c := bindColumns(map[string]router.ColumnOptions{
		"s.*":     {Exclude: []string{"body"}},
		"s.docs":  {Include: []string{"id", "body", "mail"}, Masks: map[string]format.Mask{"m*": {}}},
		"s.other": {Exclude: []string{"id"}},
	}, nil, nil, nil)
	rel := &replication.Relation{Schema: "s", Name: "docs",
		Columns: []replication.Column{{Name: "id"}, {Name: "body"}, {Name: "mail"}, {Name: "unlisted"}}}
	if got := c.Omitted(rel, nil); !slices.Equal(got, []int{1, 3}) {
		t.Errorf("omitted columns %v", got)
	}
}
