package verify

import (
	"strings"
	"testing"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/kafka/fold"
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
		"another's keys":      {total: TableReport{unsure: 2}, mark: "unswept", want: "keys without a row may"},
		"all events":          {outbox: true, expired: true, total: TableReport{Rows: 5}, mark: "events 0/1"},
		"excused events":      {outbox: true, total: TableReport{Rows: 5, unverified: 3}, mark: "events 0/1", want: "3 rows"},
		"excused, no gap":     {outbox: true, total: TableReport{Rows: 5, unverified: 3}, mark: "partition p"},
	} {
		var marks []checkpoint.StaleMark
		if c.mark != "" {
			marks = append(marks, checkpoint.StaleMark{Reason: c.mark})
		}
		p := &tablePass{table: snapshot.Table{Outbox: c.outbox}, expiry: expiry(c.expired && !c.outbox)}
		if why, _ := p.blindSpot(&c.total, marks); !strings.HasPrefix(why, c.want) || c.want == "" && why != "" {
			t.Errorf("%s: %q, want %q", name, why, c.want)
		}
	}
}

func TestAnIncompleteFoldIsNotEqual(t *testing.T) {
	for want, c := range map[string]struct {
		expired bool
		total   TableReport
	}{
		"t: equal":                         {total: TableReport{lostHistory: true}},
		"INCOMPLETE, because retention":    {expired: true},
		"--replace":                        {total: TableReport{Kept: 1}},
		"keys without a row may belong":    {total: TableReport{unsure: 2}},
		"keys without a row are kept":      {total: TableReport{Kept: 3}},
		"history that the server has lost": {total: TableReport{lostHistory: true, gone: 1}},
	} {
		c.total.Table = "t"
		(&tablePass{expiry: expiry(c.expired)}).explainGap(&c.total)
		var b strings.Builder
		c.total.write(&b)
		if !strings.Contains(b.String(), want) {
			t.Errorf("%q lacks %q", &b, want)
		}
	}
}

func expiry(expired bool) fold.Expiry {
	if expired {
		return fold.Expiry{0: true}
	}
	return nil
}
