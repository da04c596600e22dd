package survey

import (
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/extras"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/router/registry"
	"github.com/walrelay/walrelay/router/schema"
)

func TestWhichFailuresAreWaitedFor(t *testing.T) {
	refusal := &checkpoint.Refusal{What: "refused"}
	rejected := &router.StopError{Reason: router.ReasonIncompatible, Err: errors.New("rejected")}
	for _, tt := range []struct {
		name string
		f    Failure
		want string
	}{
		{"a topic", Failure{Err: &TopicError{refusal}, Captured: true}, "wait"},
		{"a compacted topic", Failure{Err: &checkpoint.Refusal{Err: extras.ErrNoStandInKey}, Captured: true}, "wait"},
		{"the topic of a new table", Failure{Err: &TopicError{refusal}}, "set aside"},
		{"an outage of Kafka", Failure{Err: &TopicError{errors.New("timeout")}, Captured: true}, "error"},
		{"a row that cannot be routed", Failure{Err: refusal, Captured: true}, "set aside"},
		{"the registry, even for a new table", Failure{Err: fmt.Errorf("x: %w", schema.ErrUnavailable)}, "wait"},
		{"but not again after dropping", Failure{Err: schema.ErrUnavailable, Dropped: true}, "set aside"},
		{"a registry that no table can use", Failure{Err: registry.ErrNeverReached}, "error"},
		{"a rejected schema", Failure{Err: rejected, Captured: true}, "error"},
		{"with on-incompatible: set-aside", Failure{Err: rejected, Captured: true, Incompatible: true}, "wait"},
		{"another undeliverable change", Failure{Err: &router.StopError{Err: rejected.Err}, Incompatible: true}, "error"},
	} {
		list := NewSetAsideList(func(int) {}, zerolog.Nop())
		list.Hold, tt.f.OID = time.Hour, 1
		got := "error"
		if a, ok := tt.f.SetAside(); ok {
			if err := list.AddFailed(a); errors.Is(err, ErrHeld) && !checkpoint.IsRefusal(err) && !list.OIDs()[1] {
				got = "wait"
			} else if err == nil && list.OIDs()[1] {
				got = "set aside"
			}
		}
		if got != tt.want {
			t.Errorf("%s: %s, want %s", tt.name, got, tt.want)
		}
	}
}

func TestEachOutageGetsTheWholeHold(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		list := NewSetAsideList(func(int) {}, zerolog.Nop())
		list.Hold = 30 * time.Second
		found := []SetAside{{oid: 1, Table: "public.t", passing: true, intact: true}}
		survey := func(after time.Duration, wantHeld bool, when string) {
			t.Helper()
			time.Sleep(after) // on the fake clock
			if held := errors.Is(list.SetSurveyed(found), ErrHeld); held != wantHeld || list.OIDs()[1] == held {
				t.Errorf("%s: held %t, set aside %t; want held %t", when, held, list.OIDs()[1], wantHeld)
			}
		}
		survey(0, true, "at first")
		survey(20*time.Second, true, "within the hold")
		list.RetryFailed(100, 90)
		list.RetryFailed(110, 100)
		survey(20*time.Second, true, "after the stream has got past the first outage")
		survey(24*time.Hour, true, "after standing by")
		list.RetryFailed(200, 100)
		list.RetryFailed(210, 100) // the stream is stuck
		survey(29*time.Second, true, "just before the end")
		survey(time.Second, false, "at the end")
	})
}

// Otherwise the table would drop its changes for hours after the printed GRANT or BYPASSRLS.
func TestATableThatLacksARightIsRetriedEveryMinute(t *testing.T) {
	list := NewSetAsideList(func(int) {}, zerolog.Nop())
	a, _ := FromRefusal(1, "public.t", &checkpoint.Refusal{Err: &pgconn.PgError{Code: "42501"}})
	for range 4 {
		if err := list.AddFailed(a); err != nil {
			t.Fatal(err)
		}
	}
	if wait := time.Until(list.failed[1].retryAt); wait > time.Minute {
		t.Errorf("the next attempt is in %s", wait)
	}
}

func TestAHoldEndsOnlyWhenTheSlotNearsItsLimit(t *testing.T) {
	for limit, held := range map[int64]int{-1: 1, 104: 1, 100: 0} {
		list := NewSetAsideList(func(int) {}, zerolog.Nop())
		list.Hold = time.Hour
		a := SetAside{oid: 1, Table: "public.t", passing: true, intact: true}
		if err := list.AddFailed(a); !errors.Is(err, ErrHeld) {
			t.Fatal(err)
		}
		list.ProtectSlot(replication.WAL{Retained: 75, Limit: limit})
		if err := list.AddFailed(a); list.Held() != held || len(list.List()) != 1-held {
			t.Errorf("limit %d: %d held, %v set aside, error %v", limit, list.Held(), list.List(), err)
		}
	}
}

func TestTablesWithoutTheirTopicsShareOneHoldFromTheFirstChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		list := NewSetAsideList(func(int) {}, zerolog.Nop())
		list.Hold = 30 * time.Second
		found := []SetAside{{oid: 1, topic: "a", passing: true, intact: true}, {oid: 2, topic: "b", passing: true, intact: true}}
		if err := list.SetSurveyed(found); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Hour) // on the fake clock
		if len(list.BlockedTopics()) != 2 || list.Held()+len(list.List()) > 0 {
			t.Fatalf("without a change: %d held, %v set aside", list.Held(), list.List())
		}
		if err := list.AddFailed(found[0]); !errors.Is(err, ErrHeld) {
			t.Fatalf("the first change: %v", err)
		}
		time.Sleep(list.Hold)
		if err := errors.Join(list.AddFailed(found[0]), list.AddFailed(found[1])); err != nil {
			t.Fatalf("after the hold: %v", err)
		}
		if list.SetSurveyed(found) != nil || len(list.BlockedTopics()) > 0 || len(list.List()) != 2 {
			t.Errorf("after the next survey, %v are set aside", list.List())
		}
	})
}
