package verify

import (
	"strings"
	"testing"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/snapshot"
)

func TestAComparisonWithABlindSpotRefutesNoWarning(t *testing.T) {
	for name, c := range map[string]struct {
		outbox, expired bool
		total           TableReport
		mark, want      string
	}{
		"complete":            {mark: "missed"},
		"expired":             {expired: true, mark: "expired", want: "retention"},
		"expired, no warning": {expired: true},
		"another's keys":      {total: TableReport{unsure: 2}, mark: "unswept", want: "2 keys"},
		"all events":          {outbox: true, expired: true, total: TableReport{Rows: 5}, mark: "events 0/1"},
		"excused events":      {outbox: true, total: TableReport{Rows: 5, unverified: 3}, mark: "events 0/1", want: "3 rows"},
		"excused, no gap":     {outbox: true, total: TableReport{Rows: 5, unverified: 3}, mark: "partition p"},
		"no rows":             {outbox: true, mark: "events 0/1", want: "the table keeps no rows"},
	} {
		var marks []checkpoint.StaleMark
		if c.mark != "" {
			marks = append(marks, checkpoint.StaleMark{Reason: c.mark})
		}
		p := &tablePass{table: snapshot.Table{Outbox: c.outbox}, deleted: c.expired}
		if why, _ := p.blindSpot(&c.total, marks); !strings.HasPrefix(why, c.want) || c.want == "" && why != "" {
			t.Errorf("%s: %q, want %q", name, why, c.want)
		}
	}
}
