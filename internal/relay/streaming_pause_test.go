package relay

import (
	"testing"
	"time"

	"github.com/walrelay/walrelay/snapshot/plan"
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
		read  plan.TableStatus
		want  bool
	}{
		{"public.new", plan.TableStatus{State: "waiting"}, true},
		{"public.new", plan.TableStatus{State: "reading"}, true},
		{"public.new", plan.TableStatus{State: "reading", Rows: 1}, false},
		{"tenant.outbox", plan.TableStatus{State: "waiting"}, false},
	} {
		reads := &plan.Status{Total: 2, Done: 1, Tables: map[string]plan.TableStatus{
			tt.table: tt.read, "public.outbox": {State: "done", Rows: 5},
		}}
		if got := readsAllowPass(reads, map[string]string{"*.outbox": plan.BacklogPending}); got != tt.want {
			t.Errorf("%s %+v: %t, want %t", tt.table, tt.read, got, tt.want)
		}
	}
}
