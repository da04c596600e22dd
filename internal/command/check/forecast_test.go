package check

import (
	"maps"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/tables/repair"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
)

func TestTheForecastIsOKOnlyIfNothingIsSentOrAsked(t *testing.T) {
	const harmless = "reads about 100 rows and up to 120 records; no value changes"
	for want, change := range map[string]func(*work){
		harmless:                           func(*work) {},
		"its topic was not found":          func(w *work) { w.topic = nil },
		"as by retention":                  func(w *work) { w.topic.shortened = true },
		"may not be read, so it will be":   func(w *work) { w.topic.forbidden = true },
		"stale, because its topic may not": func(w *work) { w.topic.forbidden, w.cause = true, tablestate.CausePartition },
		"the table is above":               func(w *work) { w.facts.AboveLimit = true },
		"will differ is not known":         func(w *work) { w.diff = nil },
		"not known, so at worst":           func(w *work) { w.unsettled = true },
		"snapshots are off":                func(w *work) { w.facts.Wanted = false },
		"source.skip; after an approval":   func(w *work) { w.facts.Compares = false },
		"sends about 50 rows and 0 delete": func(w *work) { w.diff.changed = 50 },
		"51 rows change, so it will be":    func(w *work) { w.diff.changed = 51 },
		"2 rows change, so it will be":     func(w *work) { w.diff.changed, w.diff.gone = 2, 2 },
		"100 rows after a truncate":        func(w *work) { w.diff.changed, w.facts.Keyed = 1, false },
	} {
		w := work{
			origin: tablestate.OriginDoubted, cause: tablestate.CauseRewrite, rows: 100, topic: &topicSize{records: 120}, diff: &rowDiff{rows: 100},
			facts:  tablestate.Facts{Wanted: true, Compares: true, Keyed: true, MayTruncate: true},
			repair: repair.Forecast{Members: maps.All(map[string]checkpoint.Member{})},
		}
		change(&w)
		if status, text := w.describe(); !strings.Contains(text, want) || (status == OK) != (want == harmless) {
			t.Errorf("%v: %s; want %q", status, text, want)
		}
	}
}

func TestAChangeOutsideTheSampleIsNoticed(t *testing.T) {
	old := digest{rows: 20, rowSum: "1", keySum: "1", every: 10, rowSample: []int64{1, 2}, keySample: []int64{10, 20}}
	now := old
	now.rowSum = "2"
	if d := now.diff(old); d.changed == 0 || d.gone != 0 {
		t.Errorf("another value: %+v", d)
	}
	now.keySum = "2"
	if d := now.diff(old); d.gone == 0 {
		t.Errorf("another key: %+v", d)
	}
}

func TestTheForecastDoesNotTrustATopicThatWasLeftWrong(t *testing.T) {
	const kept = `{"kept":"2026-01-01T00:00:00Z"}`
	for _, c := range []struct {
		audit                 string
		keepsPartitions, want bool
	}{{"", false, false}, {kept, false, true}, {kept, true, false}, {`{"differences":{"missing":1}}`, true, true}} {
		if got := differsUnwarned(checkpoint.Member{Audit: c.audit}, c.keepsPartitions); got != c.want {
			t.Errorf("%+v: got %t", c, got)
		}
	}
}
