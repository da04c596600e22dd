package absent

import (
	"testing"
	"time"

	"github.com/walrelay/walrelay/internal/kafka/fold"
)

func TestATopicIsCompleteFromItsLatestCut(t *testing.T) {
	now := time.Date(2026, 6, 1, 12, 0, 0, 0, time.UTC)
	ago := func(hours time.Duration) time.Time { return now.Add(-hours * time.Hour) }
	firsts := map[int32]time.Time{0: ago(9), 1: ago(5)}
	day := map[string]string{"retention.ms": "86400000", "retention.bytes": "-1"}
	for name, tt := range map[string]struct {
		facts TopicFacts
		want  Retention
	}{
		"uncut": {
			TopicFacts{Start: fold.Offsets{0: 0, 1: 0}, Firsts: firsts, Config: day},
			Retention{Uncut: true, First: ago(9), Complete: ago(9), Keeps: 24 * time.Hour},
		},
		"one partition is cut": {
			TopicFacts{Start: fold.Offsets{0: 0, 1: 7}, Firsts: firsts},
			Retention{First: ago(9), Complete: ago(5)},
		},
		"one is emptied": {
			TopicFacts{Start: fold.Offsets{0: 0, 2: 7}, Firsts: firsts},
			Retention{First: ago(9), Complete: now},
		},
		"recreated": {
			TopicFacts{Start: fold.Offsets{0: 0}, Firsts: firsts, Config: day, Recreated: true},
			Retention{First: ago(9), Complete: ago(9)},
		},
		"compacted": {
			TopicFacts{Config: map[string]string{"cleanup.policy": "compact,delete"}},
			Retention{Compacted: true, First: now, Complete: now},
		},
	} {
		if got := tt.facts.Describe(now); got != tt.want {
			t.Errorf("%s: got %+v, want %+v", name, got, tt.want)
		}
	}
}

func TestNoRetentionProvesAnEventFromBeforeACompaction(t *testing.T) {
	now := time.Date(2026, 6, 1, 12, 0, 0, 0, time.UTC)
	ago := func(hours time.Duration) time.Time { return now.Add(-hours * time.Hour) }
	for name, topic := range map[string]Retention{
		"uncut":   {Uncut: true, First: now, Complete: now, Keeps: 168 * time.Hour},
		"cut":     {Complete: ago(50), Keeps: 168 * time.Hour},
		"emptied": {Complete: now, Keeps: 168 * time.Hour},
	} {
		once := topic.Since(ago(10), now)
		if once.HasAllSince(ago(11), now) || !once.HasAllSince(ago(4), now) || topic.Since(time.Time{}, now) != topic {
			t.Errorf("%s: got %+v", name, once)
		}
	}
}

func TestAfterAFillOnlyAColumnThatWasCompleteShowsTheRowsOfAGap(t *testing.T) {
	now := time.Date(2026, 6, 1, 12, 0, 0, 0, time.UTC)
	ago := func(hours time.Duration) time.Time { return now.Add(-hours * time.Hour) }
	written, gap := ago(10), ago(4)
	plain := FilledTimes{GapBegins: gap}
	notNull, dumped := FilledTimes{GapBegins: gap, wasNotNull: true}, FilledTimes{GapBegins: gap, mayHaveLostDefault: true}
	for name, tt := range map[string]struct {
		column           FilledTimes
		delivered        []time.Time // the times of rows that have their events
		ahead            time.Duration
		hasNull          bool
		beforeGap, inGap bool // whether such times stay trusted
	}{
		"a true time":              {column: plain, delivered: []time.Time{written.Add(time.Second)}, beforeGap: true, inGap: true},
		"perhaps in another zone":  {column: plain, delivered: []time.Time{ago(8)}, ahead: MaxZoneOffset, beforeGap: true, inGap: true},
		"an event that is planned": {column: plain, delivered: []time.Time{ago(-1)}, beforeGap: true, inGap: true},
		"a fill":                   {column: plain, delivered: []time.Time{ago(8)}},
		"a NULL":                   {column: dumped, hasNull: true},
		"NOT NULL before the gap":  {column: notNull, delivered: []time.Time{ago(8), ago(7)}, inGap: true},
		"the same, without a gap":  {column: FilledTimes{wasNotNull: true}, delivered: []time.Time{ago(8)}},
		"a clock that is ahead":    {column: notNull, delivered: []time.Time{ago(1), ago(7)}},
		"a default, dumped":        {column: dumped, delivered: []time.Time{ago(8), ago(8)}, inGap: true},
		"batches, dumped":          {column: dumped, delivered: []time.Time{ago(7), ago(8)}},
		"a batch in the gap":       {column: dumped, delivered: []time.Time{ago(3)}},
	} {
		f := tt.column
		for _, created := range tt.delivered {
			f.Observe(created, tt.ahead, written, now)
		}
		if tt.hasNull {
			f.ObserveNull()
		}
		beforeGap, inGap := !f.Trusted(ago(5)).IsZero(), !f.Trusted(ago(2)).IsZero()
		if beforeGap != tt.beforeGap || inGap != tt.inGap {
			t.Errorf("%s: trusts a time before the gap %t, and one in the gap %t", name, beforeGap, inGap)
		}
	}
}
