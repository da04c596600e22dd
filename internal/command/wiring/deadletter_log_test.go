package wiring

import (
	"bytes"
	"encoding/json"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/internal/config"
)

func TestDeadLettersAreSaidOnceAMinuteOfEachKind(t *testing.T) {
	var out bytes.Buffer
	l := newDeadLetterLog(zerolog.New(&out))
	now := time.Date(2026, 12, 1, 12, 0, 0, 0, time.UTC)
	l.now = func() time.Time { return now }
	l.add("public.a", "route", "p1")
	l.add("public.a", "route", "p2")
	l.add("public.a", "oversize", "p3")
	l.add("public.b", "route", "")
	now = now.Add(deadLetterLogInterval - time.Second)
	l.add("public.a", "route", "p4")
	now = now.Add(time.Second)
	l.add("public.a", "route", "p5")
	l.add("public.a", "route", "p6")
	type line struct {
		Level, Table, Reason, Position string
		Count                          int
	}
	var got []line
	for d := json.NewDecoder(&out); d.More(); {
		var x line
		if err := d.Decode(&x); err != nil {
			t.Fatal(err)
		}
		got = append(got, x)
	}
	want := []line{
		{"warn", "public.a", "route", "p1", 1}, {"warn", "public.a", "oversize", "p3", 1}, {"warn", "public.b", "route", "", 1},
		{"warn", "public.a", "route", "p5", 3},
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("lines (-want +got):\n%s", diff)
	}
}

// migrate writes this pair of settings for an outbox.
func TestASkippedEventIsLoggedIfOtherFailuresStop(t *testing.T) {
	const file = `{name: shop, source: {dsn: "postgres://unused/shop"}, kafka: {brokers: ["unused:9092"]},
  outbox: [{table: public.outbox}], dead-letter: {on-error: stop, events: wait}}`
	c, err := config.Parse([]byte(file), func(string) (string, bool) { return "", false }, nil)
	if err != nil {
		t.Fatal(err)
	}
	var out bytes.Buffer
	o, err := Relay(c, zerolog.New(&out), nil)
	if err != nil {
		t.Fatal(err)
	}
	if o.Router.OnDeadLetter == nil || o.Router.DeadLetterOn != nil {
		t.Fatalf("want a log of dead letters, and no reason that allows one; got the reasons %q", o.Router.DeadLetterOn)
	}
	if o.Router.OnDeadLetter("public.outbox", "oversize", "p1"); !bytes.Contains(out.Bytes(), []byte("dead letter")) {
		t.Errorf("the log has %q", &out)
	}
}
