package verify

import (
	"strings"
	"testing"
	"time"

	"github.com/walrelay/walrelay/internal/kafka/fold"
)

func TestAnExtraRowDiffersOnlyIfNoTruncateCanHaveLeftIt(t *testing.T) {
	const row = `{"id":1}`
	created := time.Unix(100, 0)
	for name, c := range map[string]struct {
		evidence         skippedTruncates
		position, record string
		bare, differs    bool
	}{
		"the table's first file":     {evidence: skippedTruncates{named: 40}, record: value("c", row, 50), differs: true},
		"another file":               {record: value("c", row, 50)},
		"an earlier table":           {evidence: skippedTruncates{named: 60}, record: value("c", row, 50)},
		"the creating transaction":   {evidence: skippedTruncates{named: 50}, record: value("c", row, 50)},
		"an xid that has wrapped":    {evidence: skippedTruncates{named: 1<<32 - 9}, record: value("c", row, 50), differs: true},
		"a lost history":             {evidence: skippedTruncates{named: 40}, record: value("c", row, 300)},
		"an earlier cluster":         {evidence: skippedTruncates{named: 40, cluster: created.Add(1)}, record: value("c", row, 50)},
		"left by a re-read":          {evidence: skippedTruncates{named: 40, reread: 11}, position: "10-0", record: value("c", row, 50)},
		"a read of this table":       {evidence: skippedTruncates{named: 40, since: 10}, position: "10-snapshot", record: value("r", row, 0), differs: true},
		"a read of an earlier table": {evidence: skippedTruncates{named: 40, since: 11}, position: "10-snapshot", record: value("r", row, 0)},
		"unwrapped by Debezium":      {evidence: skippedTruncates{named: 40, since: 10}, record: row, bare: true},
		"a child's row": {
			evidence: skippedTruncates{named: 40}, record: strings.Replace(value("c", row, 50), `"t"`, `"child"`, 1),
		},
	} {
		for _, keyless := range []bool{false, true} {
			t.Run(name, func(t *testing.T) {
				b := newBed(t, 1<<20, onlyLook())
				evidence := c.evidence
				evidence.doubted = fold.Offsets{}
				b.c.truncates, b.s.format.Bare, b.now = &evidence, c.bare, created
				if b.s.keyless = keyless; keyless {
					b.c.compareKey = compareKeyless(true)
				}
				b.record(c.position, row, c.record)
				if c.differs {
					b.want("extra " + row)
					return
				}
				b.want()
				if b.k.coverage(&b.k.report).Gap() == fold.Complete {
					t.Error("the table is called equal")
				}
			})
		}
	}
}

func TestRowsOfAnEarlierTableHideNoLaterLostDelete(t *testing.T) {
	b := newBed(t, 1<<20, onlyLook())
	b.c.truncates = &skippedTruncates{named: 60, doubted: fold.Offsets{}}
	b.record("", "1", value("c", `{"id":1}`, 50))
	b.record("", "2", value("c", `{"id":2}`, 50))
	b.record("", "2", value("c", `{"id":2}`, 70))
	b.want("extra 2")
}
