package absent

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/internal/kafka/fold"
)

// topics has records, each written as "topic id key value position".
type topics []string

func parse(text string) Event {
	f := strings.Fields(text + " 0/1")
	return Event{Topic: f[0], ID: []byte(f[1]), Key: []byte(f[2]), Value: []byte(f[3]), Position: []byte(f[4])}
}

func (topics) List(context.Context, ...string) (start, end map[string]fold.Offsets, err error) {
	return nil, nil, nil
}

var errDenied, written = errors.New("denied"), time.Unix(1000, 0)

func (t topics) Read(_ context.Context, topic string, _, _ fold.Offsets, handle func(*kgo.Record) error) error {
	if topic == "denied" {
		return errDenied
	}
	for _, text := range t {
		if e := parse(text); e.Topic == topic {
			headers := []kgo.RecordHeader{{Key: "id", Value: e.ID}, {Key: "position", Value: e.Position}}
			if err := handle(&kgo.Record{Key: e.Key, Value: e.Value, Headers: headers, Timestamp: written}); err != nil {
				return err
			}
		}
	}
	return nil
}

func search(t *testing.T, o Options, records topics, events ...string) *Search {
	t.Helper()
	o.Reader = records
	o.Decode = func(_ context.Context, r *kgo.Record) (string, error) { return string(fold.Header(r, "id")), nil }
	s := NewSearch(o)
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
	for _, text := range events {
		if err := s.Add(parse(text)); err != nil {
			t.Fatal(err)
		}
	}
	return s
}

func TestOnlyAnEventThatNoRecordMayBeIsAbsent(t *testing.T) {
	alone := Options{SharesIDs: func(*kgo.Record) bool { return true }}
	rerouted, byPosition := Options{OtherTopics: []string{"old"}}, Options{ByPosition: true}
	const uuid = "0a0b0c0d-0000-4000-8000-000000000001"
	choosing := Options{SharesIDs: alone.SharesIDs, OtherTopics: rerouted.OtherTopics}
	edited := Options{SharesIDs: alone.SharesIDs, OtherTopics: rerouted.OtherTopics, OtherIDsUntil: written.Add(time.Second)}
	compacted := func(until time.Time) Options { return Options{CompactedUntil: map[string]time.Time{"t": until}} }
	renumbered := Options{OtherIDsUntil: written.Add(time.Second)}
	moved := Options{ByPosition: true, OtherTopics: rerouted.OtherTopics, OtherIDsUntil: renumbered.OtherIDsUntil}
	unknown := Options{ByPosition: true, UnknownIDs: true}
	at := func(commit, seq int) string { return fmt.Sprintf("%016X-%010d", commit, seq) }
	for name, c := range map[string]struct {
		o       Options
		records topics
		event   string
		want    Verdict
	}{
		"empty topic":                {alone, nil, "t 1 k v", Absent},
		"equal":                      {alone, topics{"t 1 k other", "t 1 k v"}, "t 1 k v", Present},
		"repeated payload":           {alone, topics{"t 2 k v"}, "t 1 k v", Absent},
		"updated row":                {Options{}, topics{"t 1 k before"}, "t 1 k v", Similar},
		"other key":                  {Options{}, topics{"t 1 before v"}, "t 1 k v", Similar},
		"other format":               {alone, topics{"t 1 K V"}, "t 1 k v", Similar},
		"other outbox":               {Options{}, topics{"t 1 K V"}, "t 1 k v", Absent},
		"unrelated topic":            {alone, topics{"old 1 k v"}, "t 1 k v", Absent},
		"former topic":               {rerouted, topics{"old 1 k v"}, "t 1 k v", Similar},
		"other outbox's topic":       {rerouted, topics{"old 1 k V"}, "t 1 k v", Absent},
		"number of another type":     {choosing, topics{"old 1 K V"}, "t 1 k v", Absent},
		"uuid in another topic":      {choosing, topics{"old " + uuid + " K V"}, "t " + uuid + " k v", Similar},
		"former topic and format":    {edited, topics{"old 1 K V"}, "t 1 k v", Similar},
		"replaced by compaction":     {compacted(written.Add(time.Second)), topics{"t 2 k V"}, "t 1 k v", Similar},
		"only event of its key":      {compacted(written.Add(time.Second)), topics{"t 2 K V"}, "t 1 k v", Absent},
		"key used after compaction":  {compacted(written), topics{"t 2 k V"}, "t 1 k v", Absent},
		"former id":                  {renumbered, topics{"t 9 k v"}, "t 1 k v", Similar},
		"former id as key":           {renumbered, topics{"t 9 9 v"}, "t 1 1 v", Similar},
		"newer than the new ids":     {Options{OtherIDsUntil: written}, topics{"t 9 k v"}, "t 1 k v", Absent},
		"same position":              {byPosition, topics{"t 1 K V " + at(7, 0)}, "t 1 k v " + at(7, 0), Present},
		"id of a lost commit":        {byPosition, topics{"t 1 k v " + at(5, 0)}, "t 1 k v " + at(7, 0), Absent},
		"position of a shard":        {byPosition, topics{"t 2 k v " + at(7, 0)}, "t 1 k v " + at(7, 0), Absent},
		"shifted seq":                {byPosition, topics{"t 1 k v " + at(7, 2)}, "t 1 k v " + at(7, 0), Present},
		"sent from its row":          {byPosition, topics{"t 1 k v 0000000000000005-snapshot"}, "t 1 k v " + at(7, 0), Similar},
		"id without a checkpoint":    {unknown, topics{"t 2 k v " + at(7, 0)}, "t 1 k v " + at(7, 0), Present},
		"shard without a checkpoint": {unknown, topics{"t 2 K v " + at(7, 0)}, "t 1 k v " + at(7, 0), Absent},
		"former id and topic":        {moved, topics{"old 9 K V " + at(7, 0)}, "t 1 k v " + at(7, 0), Present},
	} {
		s := search(t, c.o, c.records, c.event)
		if err := s.Compare(t.Context(), func() {}); err != nil || s.Verdict(0) != c.want {
			t.Errorf("%s: verdict %d, error %v; want %d", name, s.Verdict(0), err, c.want)
		}
	}
}

func TestAPartThatDoesNotFitTheMemoryIsJoinedInTurns(t *testing.T) {
	var events []string
	var records topics
	for n := range 3000 {
		events = append(events, fmt.Sprintf("t %d k v", n))
		switch Verdict(n % 3) {
		case Similar:
			records = append(records, fmt.Sprintf("t %d k before", n))
		case Present:
			records = append(records, events[n])
		}
	}
	s := search(t, Options{}, records, events...)
	s.join.limit = 5
	if err := s.Compare(t.Context(), func() {}); err != nil {
		t.Fatal(err)
	}
	for n := range int64(len(events)) {
		if got := s.Verdict(n); got != Verdict(n%3) {
			t.Fatalf("event %d has the verdict %d", n, got)
		}
	}
}

func TestThereIsNoVerdictWithoutAnIDOrATopic(t *testing.T) {
	s := search(t, Options{}, nil, "denied 1 k v")
	if err := s.Add(Event{Topic: "t"}); !errors.Is(err, ErrNoID) {
		t.Errorf("an empty id gives %v", err)
	}
	err := s.Compare(t.Context(), func() {})
	if unread, ok := errors.AsType[*ReadError](err); !ok || unread.Topic != "denied" || !errors.Is(err, errDenied) {
		t.Errorf("an unreadable topic gives %v", err)
	}
}
