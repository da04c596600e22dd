package capture

import (
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
)

func TestALongWaitForOneTransactionIsAStall(t *testing.T) {
	s, now := NewState(nil, zerolog.Nop()), time.Unix(1000, 0)
	session := []replication.RunningTransaction{{PID: 7, XID: 1}}
	prepared := []replication.RunningTransaction{{GID: "g", XID: 2}}
	for i, poll := range []struct {
		running []replication.RunningTransaction
		remedy  string
	}{{session, ""}, {session, "pg_terminate_backend"}, {prepared, ""}, {prepared, "ROLLBACK PREPARED"}, {nil, ""}} {
		now = now.Add(blockedAfter)
		s.blocker.found(poll.running, now)
		if got := s.blocker.stall(); !strings.Contains(got, poll.remedy) || len(s.Stalls()) != min(1, len(poll.remedy)) {
			t.Errorf("poll %d: %q, want the remedy %q", i, got, poll.remedy)
		}
	}
	s.snapshot.Store(&snapshot.Status{Total: 2, Tables: map[string]snapshot.TableStatus{"s.a": {}, "s.b": {Stall: "locked"}}})
	if got := s.Stalls(); len(got) != 1 || got[0].Text != "locked" {
		t.Errorf("stalls %v", got)
	}
}
