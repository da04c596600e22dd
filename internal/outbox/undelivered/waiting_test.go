package undelivered

import (
	"context"
	"encoding/json"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/extras"
	"github.com/walrelay/walrelay/replication"
)

func failed(id string) extras.FailedEvent {
	return extras.FailedEvent{Outbox: "public.outbox", ID: id, Identity: id, Commit: 100, Reason: "route", Topic: "t"}
}

func tokenOf(id string) string { return (&WaitError{failed(id)}).Token() }

func TestASkipCoversOnlyWhatTheOperatorHasNamed(t *testing.T) {
	for name, c := range map[string]struct {
		change   func(*extras.FailedEvent)
		one, all bool
	}{
		"the same event": {func(*extras.FailedEvent) {}, true, true},
		"another event":  {func(e *extras.FailedEvent) { e.Identity, e.Commit = "2", 200 }, false, true},
		"a future event": {func(e *extras.FailedEvent) { e.Identity, e.Commit = "2", 201 }, false, false},
		"another reason": {func(e *extras.FailedEvent) { e.Reason = "oversize" }, false, false},
		"another topic":  {func(e *extras.FailedEvent) { e.Topic = "u" }, false, false},
		"another outbox": {func(e *extras.FailedEvent) { e.Outbox = "b.outbox" }, false, false},
	} {
		e := failed("1")
		c.change(&e)
		one := SkipOrWait(e, Skip{Token: tokenOf("1")}) == nil
		all := SkipOrWait(e, Skip{Token: tokenOf("1"), All: true, Until: 200}) == nil
		if one != c.one || all != c.all {
			t.Errorf("%s: skipped alone %t, and with all %t", name, one, all)
		}
	}
}

type memoryStore struct{ values [][]byte }

func (s *memoryStore) LoadSkips(_ context.Context, from int64) ([]byte, int64, error) {
	if end := int64(len(s.values)); from < end {
		return s.values[end-1], end, nil
	}
	return nil, from, nil
}

func (s *memoryStore) WriteSkips(_ context.Context, value []byte) error {
	s.values = append(s.values, value)
	return nil
}

// A source transaction is delivered as a whole, so it needs the skips of all its events at once.
func TestANewProcessFindsAllRecentSkips(t *testing.T) {
	store := &memoryStore{}
	for _, id := range []string{"1", "2"} {
		if err := AddSkip(t.Context(), store, Skip{Token: tokenOf(id)}); err != nil {
			t.Fatal(err)
		}
	}
	var skips Skips
	for id, want := range map[string]error{"1": nil, "2": nil, "3": ErrWaiting} {
		if err := skips.Decide(t.Context(), store, failed(id)); !errors.Is(err, want) {
			t.Errorf("event %s: got %v, want %v", id, err, want)
		}
	}
}

func TestTheStatusHasTheTimeUntilTheWALLimit(t *testing.T) {
	began := time.Unix(1000, 0)
	for _, c := range []struct {
		limit, written int64
		took           time.Duration
		text           string
		seconds        float64 // -1 for none
	}{
		{7000, 1000, 10 * time.Second, "in about", 60},
		{7000, 1000, time.Second, "not measured yet", -1},
		{7000, 0, time.Minute, "stays below", -1},
		{7000, 8000, time.Second, "raise that limit now", 0},
		{-1, 1000, time.Minute, "only the disk", -1},
	} {
		b, e := NewWaitBoard(nil, zerolog.Nop()), &WaitError{failed("1")}
		b.Set(e, replication.WAL{Limit: c.limit, Now: began}, began)
		now := began.Add(c.took)
		b.Set(e, replication.WAL{Limit: c.limit, End: checkpoint.LSN(c.written), Retained: c.written, Now: now}, now)
		s, seconds := b.Status(), -1.0
		if s.WALLimitSeconds != nil {
			seconds = *s.WALLimitSeconds
		}
		if text := s.Problems()[0].Text; !strings.Contains(text, c.text) || seconds != c.seconds || !s.Since.Equal(began) {
			t.Errorf("%+v: %v s, since %s: %s", c, seconds, s.Since, text)
		}
	}
}

// verify gets its Status from the connector's /status.
func TestADecodedStatusHasTheWholeRemedy(t *testing.T) {
	var s WaitingEvent
	if err := json.Unmarshal([]byte(`{"text": "it is too large", "position": "1-0", "token": "abc"}`), &s); err != nil {
		t.Fatal(err)
	}
	p := s.Problems()[0]
	if p.Message.Text != s.Text || !strings.Contains(p.Remedy, "verify --repair") || !strings.HasSuffix(p.Remedy, "--event abc") {
		t.Errorf("the problem is %+v", p)
	}
}

func TestTheFirstAnswerAboutCopiesStands(t *testing.T) {
	row := func(commit checkpoint.LSN) extras.FailedEvent { return Copy("public.outbox", "1", CopyMarked, commit) }
	store := &memoryStore{}
	for _, skip := range []Skip{
		{Token: (&WaitError{row(10)}).Token(), Send: true},
		{Token: (&WaitError{row(20)}).Token(), All: true, Until: 30},
		{Token: tokenOf("1"), Send: true},
	} {
		if err := AddSkip(t.Context(), store, skip); err != nil {
			t.Fatal(err)
		}
	}
	var skips Skips
	for commit, want := range map[checkpoint.LSN]struct {
		send bool
		err  error
	}{10: {send: true}, 20: {}, 30: {}, 31: {err: ErrWaiting}} {
		if send, err := skips.Answer(t.Context(), store, row(commit)); send != want.send || !errors.Is(err, want.err) {
			t.Errorf("commit %d: got %t and %v, want %+v", commit, send, err, want)
		}
	}
	if err := skips.Decide(t.Context(), store, failed("1")); !errors.Is(err, ErrWaiting) {
		t.Errorf("--send has made a dead letter: %v", err)
	}
}
