package relay

import (
	"testing"
	"time"

	"github.com/walrelay/walrelay/snapshot"
)

func TestUnsuitableTransactionsCauseNoStormOfSessions(t *testing.T) {
	var p streamingPause
	now, pauses := time.Unix(1e9, 0), 0
	for range 24 * 3600 { // one each second
		if now = now.Add(time.Second); p.over(200, now) {
			p.begin(100, now)
			pauses++
		}
	}
	if pauses < 24 || pauses > 30 {
		t.Errorf("%d pauses in a day, want about one per hour", pauses)
	}
	now = now.Add(3 * time.Hour)
	if p.over(100, now) {
		t.Error("the pause is over although the server may send the transaction again")
	}
	if p.begin(100, now); !p.over(200, now.Add(time.Minute)) {
		t.Error("the pause is still long after quiet hours")
	}
}

func TestOnlyAReadWithSomethingToLosePreventsAPass(t *testing.T) {
	for _, tt := range []struct {
		table string
		read  snapshot.TableStatus
		want  bool
	}{
		{"public.new", snapshot.TableStatus{State: "waiting"}, true},
		{"public.new", snapshot.TableStatus{State: "reading"}, true},
		{"public.new", snapshot.TableStatus{State: "reading", Rows: 1}, false},
		{"tenant.outbox", snapshot.TableStatus{State: "waiting"}, false},
	} {
		reads := &snapshot.Status{Total: 2, Done: 1, Tables: map[string]snapshot.TableStatus{
			tt.table: tt.read, "public.outbox": {State: "done", Rows: 5},
		}}
		if got := readsAllowPass(reads, map[string]string{"*.outbox": snapshot.BacklogPending}); got != tt.want {
			t.Errorf("%s %+v: %t, want %t", tt.table, tt.read, got, tt.want)
		}
	}
}
