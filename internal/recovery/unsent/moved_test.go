package unsent

import (
	"context"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/walrelay/walrelay/internal/kafka/fold"
	"github.com/walrelay/walrelay/internal/outbox/undelivered"
)

func TestAnIDAloneShowsAnEventInAnotherTopicOnlyIfItIsAUUID(t *testing.T) {
	index := indexOf(t, entry{id: 5, key: 1, value: 1, topic: 2, own: true})
	for name, tt := range map[string]struct {
		row  entry
		want match
	}{
		"a number with the same content": {entry{id: 5, key: 1, value: 1}, similar},
		"a number with another value":    {entry{id: 5, key: 1, value: 2}, notFound},
		"a UUID with another value":      {entry{id: 5, key: 1, value: 2, flags: hasUUID}, similar},
	} {
		if got := index.find(tt.row, 1, map[int]bool{1: true, 2: true}, true).match; got != tt.want {
			t.Errorf("%s: match %d, want %d", name, got, tt.want)
		}
	}
}

func indexOf(t *testing.T, records ...entry) (index recordIndex) {
	spill := newSpill()
	for _, e := range records {
		if err := e.put(spill, new([]byte)); err != nil {
			t.Fatal(err)
		}
	}
	if err := index.load(spill, spill.PartOf(records[0].id)); err != nil {
		t.Fatal(err)
	}
	return index
}

func newSpill() *fold.Spill { return fold.NewSpill("", spillMemory, 0) }

func TestTheRecordsOfOtherTenantsShowNothingAboutARow(t *testing.T) {
	index := indexOf(t, entry{id: 5, key: 1, value: 1, topic: 1, own: true}, entry{id: 5, key: 2, value: 2, topic: 2, own: true})
	for name, tt := range map[string]struct {
		row  entry
		want match
	}{
		"its own record":                       {entry{id: 5, key: 1, value: 1}, equal},
		"the same id in its topic":             {entry{id: 5, key: 3, value: 3}, notFound},
		"the same id and key in its topic":     {entry{id: 5, key: 1, value: 3}, similar},
		"the same event in a topic of another": {entry{id: 5, key: 2, value: 2}, notFound},
	} {
		if got := index.find(tt.row, 1, map[int]bool{1: true}, false).match; got != tt.want {
			t.Errorf("%s: match %d, want %d", name, got, tt.want)
		}
	}
}

type deniedTopics struct{ undelivered.Reader }

func (deniedTopics) List(context.Context, ...string) (start, end map[string]fold.Offsets, _ error) {
	return nil, nil, kerr.TopicAuthorizationFailed
}

func TestAnUnreadableTopicThatNoRowLeadsToCountsAsEmptied(t *testing.T) {
	s := searchWith(t)
	s.o.Finder = &undelivered.Finder{}
	s.o.Finder.Reader = deniedTopics{}
	s.logs, s.records.numbers = newLogs(s.o), map[int]bool{}
	s.rows = &undelivered.Rows{}
	s.possibleTopics, s.hasUpdates = []string{"retired"}, true
	if err := s.readOtherTopics(t.Context()); err != nil || s.records.unread != nil {
		t.Fatalf("got %v, and the refusal %v", err, s.records.unread)
	}
	if !s.mayHaveExpiredElsewhere(row{flags: unmarked}) {
		t.Error("an updated row without a time may have its event there")
	}
}
