package polling

import (
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/outbox"
	events "github.com/walrelay/walrelay/router/outbox"
)

// Only a primary key is unique per row. Any other ordering leaves ties and needs a tiebreaker.
func TestRowsAreNeverLeftEqual(t *testing.T) {
	const traces = "t.cmin::text::int8, t.ctid"
	for name, tt := range map[string]struct {
		order outbox.Order
		seq   string
		want  string
	}{
		"a number as key":       {outbox.Order{Lead: "id", Primary: []string{"id"}}, "version", `t."id"`},
		"a time without a key":  {outbox.Order{Lead: "created_at"}, "", `t."created_at", ` + traces},
		"and a sequence number": {outbox.Order{Lead: "created_at"}, "version", `t."created_at", t."version", ` + traces},
		"a time and a key":      {outbox.Order{Lead: "created_at", Primary: []string{"id"}}, "version", `t."created_at", t."version", ` + traces},
		"a key that says none":  {outbox.Order{Columns: []string{"id"}, Primary: []string{"id"}}, "version", "pg_catalog.age(t.xmin) DESC, " + traces},
		"nothing":               {outbox.Order{}, "", "pg_catalog.age(t.xmin) DESC, " + traces},
	} {
		if got := strings.Join(orderSQL(tt.order, events.Columns{Seq: tt.seq}), ", "); got != tt.want {
			t.Errorf("%s: %s, want %s", name, got, tt.want)
		}
	}
}
