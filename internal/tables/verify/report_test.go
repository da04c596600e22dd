package verify

import (
	"strings"
	"testing"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/checkpoint/advise"
)

func TestAQuietReportHasOnlyTheTablesThatNeedAttention(t *testing.T) {
	r := Report{Differences: 1, Refused: 1, Tables: []TableReport{
		{Table: "a.plain"}, {Table: "a.noted", Notes: []string{"n"}}, {Table: "a.differs"}, {Table: "a.refused", Refused: "r"},
	}}
	r.Tables[2].Missing = 1
	for _, quiet := range []bool{false, true} {
		var text strings.Builder
		if err := r.Write(&text, quiet); err != nil {
			t.Fatal(err)
		}
		for part, want := range map[string]bool{
			"a.plain": !quiet, "a.noted": true, "a.differs": true, "a.refused": true, "1 differences in 4 tables": true,
		} {
			if strings.Contains(text.String(), part) != want {
				t.Errorf("quiet: %v; want %q: %v; got %s", quiet, part, want, &text)
			}
		}
	}
}

func TestAnOutboxWithoutEventsNamesNoTopic(t *testing.T) {
	var text strings.Builder
	(&TableReport{Table: "public.outbox"}).write(&text)
	if !strings.Contains(text.String(), "0 rows, 0 records, as of") {
		t.Error(&text)
	}
}

func TestARefusedTableHasItsRemedyOnALineOfItsOwn(t *testing.T) {
	var text strings.Builder
	err := &checkpoint.Refusal{What: "it broke", Risk: "rows", Remedy: "repair a\nb"}
	(&TableReport{Table: "a\nb", Refused: err.Error(), refusal: advise.Message(err)}).write(&text)
	if want := "a\\u000ab: refused: it broke\n  impact: rows\n  fix: repair a\\u000ab\n"; text.String() != want {
		t.Errorf("got\n%s\nwant\n%s", &text, want)
	}
}
