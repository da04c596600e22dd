package content

import (
	"strings"
	"testing"

	"github.com/walrelay/walrelay/replication"
)

func TestAChangeShowsARenameButNoDroppedOrAddedColumn(t *testing.T) {
	layoutOf := func(names string) (l Layout) {
		for name := range strings.SplitSeq(names, ",") {
			l.Columns = append(l.Columns, Column{Name: name})
		}
		return l
	}
	for _, c := range []struct {
		polled, change, current string
		want                    bool
	}{
		{"id,a,b", "id,x,b", "id,a,b", true},
		{"id,a", "id,x", "id,a", true},
		{"id,a", "id,x", "id,x", true},
		{",id,a", "id,x", ",id,a", true},
		{"id,,a,b", "id,x,b", "id,,a,b", true},
		{"id,a", "id,x", "id,,x", false},
		{"id,a", "id,x", "id,,,y", false},
		{"id,,x", "id,a", "id,,x", false},
		{"id,a,b,c,secret", "id,a,b,c,x", "id,a,b,c,x", false},
	} {
		var columns []replication.Column
		for name := range strings.SplitSeq(c.change, ",") {
			columns = append(columns, replication.Column{Name: name})
		}
		polled, stored := layoutOf(c.polled), Content{Rules: map[int]string{5: omitted}}
		if !polled.Misses(columns) || stored.ShowsRename(polled, layoutOf(c.current), columns) != c.want {
			t.Errorf("%+v: wrong", c)
		}
	}
}
