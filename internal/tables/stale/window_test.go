package stale

import (
	"slices"
	"testing"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
)

// withGap adds a mark of the kind Events as package tablestate does.
func withGap(marks []checkpoint.StaleMark, gap Subject) []checkpoint.StaleMark {
	return WithoutSurplus(append(slices.Clip(marks), Mark{Kind: Events, Subject: gap}.WithText("gap "+string(gap))))
}

// gapOfDay returns a gap in the first hour of a day in January 2026.
func gapOfDay(day int, horizon checkpoint.XID) Subject {
	from := time.Date(2026, 1, day, 0, 0, 0, 0, time.UTC)
	return GapAt(checkpoint.LSN(day), Window{From: from, To: from.Add(time.Hour), Horizon: horizon})
}

func TestTheWindowCoversEveryGapHoweverManyFollow(t *testing.T) {
	for name, horizons := range map[string][]checkpoint.XID{
		"one too many":       {10, 20, 30, 40, 50, 60},
		"many more":          {10, 20, 30, 40, 50, 60, 70, 80, 90},
		"a lower horizon":    {10, 5, 30, 40, 50, 60, 70},
		"an unknown horizon": {10, 20, 0, 40, 50, 60, 70, 80},
	} {
		var kept, every checkpoint.Member
		for i, horizon := range horizons {
			gap := gapOfDay(i+1, horizon)
			kept.Marks = withGap(kept.Marks, gap)
			every.Marks = append(every.Marks, Mark{Kind: Events, Subject: gap}.WithText(""))
		}
		want, _ := WindowOf(every)
		if got, all := WindowOf(kept); got != want || !all {
			t.Errorf("%s: the window is %+v (all: %t), want %+v", name, got, all, want)
		}
		if len(kept.Marks) != MaxAlike {
			t.Errorf("%s: %d marks are kept, want %d", name, len(kept.Marks), MaxAlike)
		}
	}
}

func TestTheOldestWarningNamesTheEndOfTheGapsThatItStandsFor(t *testing.T) {
	var marks []checkpoint.StaleMark
	for day := 1; day <= MaxAlike+2; day++ {
		marks = withGap(marks, gapOfDay(day, 10))
	}
	want := "there were several gaps until 2026-01-03 01:00:00Z, and this is the first: gap " + string(gapOfDay(1, 10))
	if got := Line("s.o", marks[0]); got != want {
		t.Errorf("the oldest warning is %q, want %q", got, want)
	}
}

func TestLaterGapsEndNoWarningWithoutAWindow(t *testing.T) {
	for _, first := range []Subject{GapAside, GapFirst, GapRows, GapSchema, GapCut, GapAt(99, Window{})} {
		member := checkpoint.Member{Marks: withGap(nil, first)}
		for day := 1; day <= MaxAlike+1; day++ {
			member.Marks = withGap(member.Marks, gapOfDay(day, 10))
		}
		if _, all := WindowOf(member); all || !(Mark{Kind: Events, Subject: first}).In(member) {
			t.Errorf("the warning %q has ended: %+v", first, member.Marks)
		}
	}
}

func TestGapsWithOnlyAnLSNDisplaceOnlyEachOther(t *testing.T) {
	others := withGap(withGap(nil, GapFirst), gapOfDay(1, 10))
	marks := others
	for lsn := range checkpoint.LSN(MaxAlike + 2) {
		marks = withGap(marks, GapAt(lsn, Window{}))
	}
	if len(marks) != len(others)+MaxAlike || !slices.Equal(marks[:len(others)], others) {
		t.Errorf("the marks are %+v", marks)
	}
}
