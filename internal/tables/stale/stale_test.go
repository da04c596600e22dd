package stale

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/checkpoint"
)

func TestEveryReleasedReasonKeepsItsMeaningAndItsBytes(t *testing.T) {
	kinds, subjects := map[Kind]bool{Unknown: true}, map[Subject]bool{}
	for _, r := range released {
		stored, want := checkpoint.StaleMark{Reason: r.reason, Text: "text"}, Mark{r.kind, r.cause, r.subject, ""}
		if got := Parse(stored); got != want {
			t.Errorf("%q is parsed as %#v, want %#v", r.reason, got, want)
		}
		if got := want.WithText("text"); got != stored {
			t.Errorf("%#v is stored as %+v, want %+v", want, got, stored)
		}
		kinds[r.kind], subjects[r.subject] = true, true
	}
	for kind := range kindCount {
		if !kinds[kind] {
			t.Errorf("released has no row for kind %d (%q)", kind, forms[kind].prefix)
		}
	}
	for subject := range subjectTexts {
		if !subjects[subject] {
			t.Errorf("released has no row for the subject %#v", subject)
		}
	}
}

func TestRewordingChangesNoStoredMark(t *testing.T) {
	subjects, causes := subjectTexts, causeTexts
	t.Cleanup(func() { subjectTexts, causeTexts = subjects, causes })
	for _, r := range released {
		subjectTexts, causeTexts = map[Subject]string{r.subject: "reworded"}, map[Cause]string{r.cause: "reworded"}
		m := Mark{r.kind, r.cause, r.subject, ""}
		if m.Cause.String() != "reworded" || m.Subject.String() != "reworded" {
			t.Errorf("%q is still shown as %v", r.reason, m)
		}
		if stored := m.WithText(""); stored.Reason != r.reason || Parse(stored) != m {
			t.Errorf("%q has become %q, which means %#v", r.reason, stored.Reason, Parse(stored))
		}
	}
}

func TestAnUnknownReasonStaysAWarning(t *testing.T) {
	for _, reason := range []string{"", "later", "later:gap", "keys", "missed again", "events"} {
		stored := checkpoint.StaleMark{Reason: reason}
		if m := Parse(stored); m.Kind != Unknown || m.WithText("") != stored {
			t.Errorf("%q is parsed as %#v", reason, m)
		}
		if len(Warnings([]checkpoint.StaleMark{stored})) != 1 {
			t.Errorf("%q is no warning", reason)
		}
	}
}

func TestNamesMayContainSeparatorsAndCausesMayBeNew(t *testing.T) {
	for reason, want := range map[string]Mark{
		"doubt:removed:dropped: s.a: b":  {RemovalDoubt, PartDropped, "s.a: b", ""},
		"doubt:removed.p":                {Doubt, "", "removed.p", ""},
		"partition s.a dropped detached": {Partition, PartDetached, "s.a dropped", ""},
		"partition s.p merged":           {Partition, "", "s.p merged", ""},
		"due:later:a: b":                 {Due, "later", "a: b", ""},
	} {
		stored := checkpoint.StaleMark{Reason: reason}
		if got := Parse(stored); got != want || !want.Is(stored) {
			t.Errorf("%q is parsed as %#v, want %#v", reason, got, want)
		}
	}
}

func TestPendingHasNeitherOtherKindsNorWhatARepairEnds(t *testing.T) {
	member := checkpoint.Member{Marks: []checkpoint.StaleMark{
		{Reason: "doubt:removed:dropped: s.p"}, {Reason: "doubt:s.q", Repairing: true}, {Reason: "doubt:s.r"},
	}}
	if got, want := Doubt.Pending(member), []Mark{{Kind: Doubt, Subject: "s.r"}}; !slices.Equal(got, want) {
		t.Errorf("pending: %v, want %v", got, want)
	}
}

func TestTheDesignHasATrueRowForEachKind(t *testing.T) {
	page, err := os.ReadFile("DESIGN.md")
	if err != nil {
		t.Fatal(err)
	}
	word := map[bool]string{true: "yes", false: "no"}
	for kind := range kindCount {
		stored := Mark{kind, "CAUSE", "SUBJECT", ""}.WithText("")
		shown := len(Warnings([]checkpoint.StaleMark{stored})) == 1
		cells := "| `" + stored.Reason + "` | " + word[shown] + " | " + word[IsLeftToOperator(stored)] + " |"
		if !strings.Contains(string(page), cells) {
			t.Errorf("DESIGN.md has no row with %s", cells)
		}
	}
}

func FuzzReason(f *testing.F) {
	for _, r := range released {
		f.Add(r.reason)
	}
	f.Fuzz(func(t *testing.T, reason string) {
		if got := Parse(checkpoint.StaleMark{Reason: reason}).WithText("").Reason; got != reason {
			t.Errorf("%q is stored again as %q", reason, got)
		}
	})
}

func TestEveryWarningHasAnID(t *testing.T) {
	for kind := range kindCount {
		if isWarning := kind != Due; isWarning == (kind.ID() == "") {
			t.Errorf("kind %d has the id %q", kind, kind.ID())
		}
	}
}
