package router

import (
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/base/memlimit"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router/format"
	"github.com/walrelay/walrelay/router/outbox"
)

func TestAValueFarAboveItsTopicsLimitIsNotEncoded(t *testing.T) {
	b := NewBatch(Limits{Bytes: 1 << 20, Records: 10})
	c := insertOf(relationOf(t, "t", "id int", "v text"), "1", strings.Repeat("x", largeValue+1))
	if err := mustRouter(t, testOptions(), newFixedTopics()).Route(c, b); err != nil || !b.LastIsDeadLetter() {
		t.Fatalf("no dead letter: %v", err)
	}
	if cap(b.arena) > largeValue {
		t.Errorf("the batch has grown to %d bytes", cap(b.arena))
	}
}

func TestACutValueIsNeverSent(t *testing.T) {
	cut := string(memlimit.Cut{Prefix: []byte("secret"), Size: 900_000_000, SHA256: [32]byte{0xab}}.Value())
	row := func(table string) *replication.Change {
		return insertOf(relationOf(t, table, "id int", "v text"), "1", cut)
	}
	event, entry := eventRow(t)
	event.New[len(event.New)-1] = replication.Value{Kind: replication.ValueText, Text: []byte(cut)}
	const described = `"size":900000000,"sha256":"ab00`
	for _, tt := range []struct {
		name        string
		change      *replication.Change
		dead, shown bool
	}{
		{"a row", row("t"), true, true},
		{"a snapshot row", readOf(row("t")), true, true},
		{"an event", event, true, true},
		{"a message", messageOf(cut), true, true},
		{"a hashed column", row("hashed"), true, false},
		{"an excluded column", row("excluded"), false, false},
	} {
		o := testOptions()
		o.Outbox = []outbox.Options{entry}
		o.Columns = map[string]ColumnOptions{
			"public.hashed":   {Masks: map[string]format.Mask{"v": {Kind: format.MaskSHA256}}},
			"public.excluded": {Exclude: []string{"v"}},
		}
		b := NewBatch(Limits{Bytes: 1 << 20, Records: 10})
		if err := mustRouter(t, o, newFixedTopics()).Route(tt.change, b); err != nil || b.Records() != 1 {
			t.Fatalf("%s: %d records, %v", tt.name, b.Records(), err)
		}
		got := string(b.Value(&b.records[0]))
		if b.LastIsDeadLetter() != tt.dead || strings.Contains(got, `"reason":"oversize"`) != tt.dead ||
			strings.Contains(got, described) != tt.shown || !tt.shown && strings.Contains(got, "secret") ||
			strings.Contains(got, "walrelay has cut") {
			t.Errorf("%s: %s", tt.name, got)
		}
	}
}

func TestAComparisonLeavesOutAValueThatCanNeverFit(t *testing.T) {
	o := testOptions()
	o.Trim = true
	c := insertOf(relationOf(t, "t", "id int", "v text"), "1", strings.Repeat("x", largeValue+1))
	for limit, fits := range map[int32]bool{1 << 20: false, 64 << 20: true} {
		form, err := mustRouter(t, o, newFixedTopics()).RowForm(c.Relation)
		if err != nil || !form.NeedsLimit(c.New) {
			t.Fatalf("the form does not ask for the limit; error %v", err)
		}
		form.SetLimit(limit)
		row, err := form.AppendRow(nil, c.New)
		if err != nil || len(row) > largeValue != fits || len(form.Trimmed()) == 0 != fits {
			t.Errorf("limit %d: %d bytes, trimmed %q, error %v", limit, len(row), form.Trimmed(), err)
		}
	}
}

func TestTheToastCacheDoesNotCopyAValueThatExceedsIt(t *testing.T) {
	row := insertOf(relationOf(t, "t", "id int", "v text"), "1", strings.Repeat("x", 1<<20)).New
	if kept := (toastRow{}).update(row, []int{0, 1}, true, 1<<19); kept.values != nil {
		t.Errorf("it has copied %d bytes", kept.size())
	}
}
