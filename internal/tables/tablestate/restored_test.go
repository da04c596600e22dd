package tablestate

import (
	"testing"

	"github.com/walrelay/walrelay/checkpoint"
)

func TestARestoreKeepsOnlyTheHorizonsOfEarlierPolls(t *testing.T) {
	for polled, kept := range map[checkpoint.LSN]bool{99: true, 100: true, 101: false} {
		poll := checkpoint.CatalogPoll{LSN: polled, Horizon: 7}
		stored := map[string]checkpoint.Member{"s.outbox": {Outbox: true, Left: &poll}}
		cp := checkpoint.Checkpoint{LastPoll: poll, Members: stored}
		ForgetHorizonsAfter(&cp, 100)
		for _, got := range []checkpoint.CatalogPoll{cp.LastPoll, *cp.Members["s.outbox"].Left} {
			if got.LSN != polled || (got.Horizon != 0) != kept {
				t.Errorf("the poll at %d becomes %+v", polled, got)
			}
		}
		if stored["s.outbox"].Left.Horizon != 7 {
			t.Error("the caller's members are changed")
		}
	}
}
