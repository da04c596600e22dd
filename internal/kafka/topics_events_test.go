package kafka

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/rs/zerolog"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/router/outbox"
)

func TestEventTopicsAreCompactedOnlyOnRequest(t *testing.T) {
	cl, _ := fakeKafka(t)
	compact := TopicSpec{Create: true, Partitions: 1, ReplicationFactor: 1, Config: map[string]string{cleanupPolicy: "compact"}}
	spec := compact
	spec.Outboxes = map[string]TopicSpec{"state_*.outbox": compact}
	if _, err := kadm.NewClient(cl).CreateTopic(t.Context(), 1, 1, map[string]*string{cleanupPolicy: kadm.StringPtr("compact")}, "old"); err != nil {
		t.Fatal(err)
	}
	catalog := NewTopics(cl)
	e := NewEventTopics(catalog, spec, router.Options{}, nil, zerolog.Nop())
	for topic, tt := range map[string]struct {
		entry     *outbox.Options
		compacted bool
	}{
		"table":    {nil, true},
		"events":   {&outbox.Options{Schema: "public", Table: "outbox"}, false},
		"messages": {&outbox.Options{Prefix: "state_1.outbox"}, false},
		"asked":    {&outbox.Options{Schema: "state_1", Table: "outbox"}, true},
		"old":      {&outbox.Options{Schema: "public", Table: "outbox"}, true},
	} {
		if err := e.Ensure(t.Context(), topic, tt.entry); err != nil {
			t.Fatal(err)
		}
		if got := catalog.Lookup(topic).Compacted; got != tt.compacted {
			t.Errorf("topic %s is compacted: %t", topic, got)
		}
	}
	if w := e.Warnings(); len(w) != 1 || !strings.Contains(w[0].Text, "compacted (old)") {
		t.Errorf("warnings %q, want one about the topic old", w)
	}
}

func TestTemplatesCreateNoTopicsBeyondTheLimit(t *testing.T) {
	cl, cluster := fakeKafka(t)
	if _, err := kadm.NewClient(cl).CreateTopic(t.Context(), 1, 1, nil, "x.by-hand"); err != nil {
		t.Fatal(err)
	}
	o := router.Options{DeadLetterTopic: "x.dead", Outbox: []outbox.Options{{Topic: "x.{type}"}, {Topic: "x.fixed"}}}
	spec := TopicSpec{Create: true, Partitions: 1, ReplicationFactor: 1, MaxOutboxTopics: 2}
	e := NewEventTopics(NewTopics(cl), spec, o, []string{"x.earlier", "x.dead", "x.fixed", "other"}, zerolog.Nop())
	seen := make(chan []string, 10)
	cluster.ControlKey(kmsg.CreateTopics.Int16(), func(kmsg.Request) (kmsg.Response, error, bool) {
		seen <- e.Creating()
		return nil, nil, false
	})
	if err := e.Ensure(t.Context(), "x.second", &o.Outbox[0]); err != nil {
		t.Fatal(err)
	}
	if during := <-seen; !slices.Equal(during, []string{"Kafka, which is creating topics: x.second"}) || e.Creating() != nil {
		t.Errorf("the status has %q during the creation, and %q after it", during, e.Creating())
	}
	err := e.Ensure(t.Context(), "x.third", &o.Outbox[0])
	if _, absent := errors.AsType[*router.AbsentTopicError](err); !absent || !strings.Contains(err.Error(), "max-outbox-topics") {
		t.Errorf("error %v, want the limit", err)
	}
	// It exists, was counted before and has been deleted, or is not from a template.
	for topic, entry := range map[string]int{"x.by-hand": 0, "x.earlier": 0, "x.fixed": 1} {
		if err := e.Ensure(t.Context(), topic, &o.Outbox[entry]); err != nil {
			t.Errorf("%s: %v", topic, err)
		}
	}
	if w := e.Warnings(); len(w) != 1 || !strings.Contains(w[0].Text, "use 3 topics") {
		t.Errorf("warnings %q, want one about the count", w)
	}
}
