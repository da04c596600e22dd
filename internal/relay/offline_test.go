package relay

import (
	"testing"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/connector"
)

func TestTheOfflineStatusHasTheWarningsOfATableThatIsSetAside(t *testing.T) {
	left := checkpoint.Member{Marks: []checkpoint.StaleMark{{Reason: "missed"}}, Left: &checkpoint.CatalogPoll{LSN: 1}}
	cp := checkpoint.Checkpoint{Members: map[string]checkpoint.Member{"public.aside": left, "public.excluded": left}}
	var o connector.Spec
	o.Publications.Match = func(_, name string) bool { return name == "aside" }
	if got := storedWarnings(cp, o); len(got) != 1 || got[0].Table() != "public.aside" {
		t.Errorf("got %v, want a warning about public.aside", got)
	}
}
