package verify

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

func TestATrimmedValueMatchesOnlyALargeOne(t *testing.T) {
	large := `"` + strings.Repeat("x", 200) + `"`
	for name, tt := range map[string]struct {
		trimmed, record, table string
		differing, noted       int64
	}{
		"omitted":                   {`["body"]`, `{"v":2}`, `{"v":2,"body":` + large + `}`, 0, 1},
		"marked":                    {`["body"]`, `{"v":2,"body":"~"}`, `{"v":2,"body":` + large + `}`, 0, 1},
		"renamed by a schema":       {`["bödy"]`, `{"v":2,"body":"~"}`, `{"v":2,"body":` + large + `}`, 0, 1},
		"another column differs":    {`["body"]`, `{"v":2}`, `{"v":3,"body":` + large + `}`, 1, 1},
		"a later change is lost":    {`["body"]`, `{"v":2}`, `{"v":2,"body":"old"}`, 1, 0},
		"only the old row lacks it": {`["body"]`, `{"v":2,"body":"new"}`, `{"v":2,"body":` + large + `}`, 1, 0},
		"not trimmed":               {`[]`, `{"v":2}`, `{"v":2,"body":` + large + `}`, 1, 0},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBed(t, 1<<20, onlyLook())
			b.c.placeholders = map[string][]byte{`"body"`: []byte(`"~"`)}
			b.record("10-0", "k", value("c", `{"v":1,"body":"old"}`, 50))
			b.record("11-0", "k", value("u", tt.record, 51), kgo.RecordHeader{Key: "trimmed", Value: []byte(tt.trimmed)})
			b.record("12-0", "k", value("u", `{"v":2}`, 52))
			b.row("k", tt.table)
			b.run()
			if r := b.c.report; r.Differing != tt.differing || r.trimmed != tt.noted {
				t.Errorf("%d differing and %d trimmed rows, want %d and %d", r.Differing, r.trimmed, tt.differing, tt.noted)
			}
		})
	}
}

func TestAValueThatIsTooLargeToCompareIsNeverEqual(t *testing.T) {
	for trimmed, record := range map[string]string{`["body"]`: `{"v":1}`, `[]`: `{"v":1,"body":"old"}`} {
		b := newBed(t, 1<<20, onlyLook())
		b.record("10-0", "k", value("c", record, 50), kgo.RecordHeader{Key: "trimmed", Value: []byte(trimmed)})
		b.row("k", string(withTrimmed([]byte(`{"v":1}`), []string{"body"})))
		b.run()
		if r := b.c.report; r.Differing+r.trimmed != 1 || r.Differing == 1 != (trimmed == `[]`) {
			t.Errorf("%s: %d differing and %d trimmed rows", record, r.Differing, r.trimmed)
		}
	}
}
