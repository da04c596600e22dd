package connector

import (
	"testing"

	"github.com/walrelay/walrelay/internal/base/extras"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/router/outbox"
)

func TestWhichEventsWaitForACompactedTopic(t *testing.T) {
	compact := kafka.TopicSpec{Config: map[string]string{"cleanup.policy": "compact"}}
	for name, tt := range map[string]struct {
		spec  Spec
		key   string
		waits bool
	}{
		"by default":              {waits: true},
		"tables are compacted":    {spec: Spec{Topics: compact}, waits: true},
		"the outbox asks for it":  {spec: Spec{Topics: kafka.TopicSpec{Outboxes: map[string]kafka.TopicSpec{"s.*": compact}}}},
		"accepted":                {spec: Spec{Accept: problem.Accept{"complete-topic-compacted"}}},
		"accepted for this topic": {spec: Spec{Accept: problem.Accept{"complete-topic-compacted:events"}}},
		"accepted for another":    {spec: Spec{Accept: problem.Accept{"complete-topic-compacted:other"}}, waits: true},
		"the id is the key":       {key: "7"},
	} {
		tt.spec.EventsWait = true
		hold := tt.spec.HoldEvent(kafka.NewTopics(nil), func(*outbox.Options) *extras.Hold { return nil })(
			&outbox.Options{Schema: "s", Table: "outbox"}, &outbox.Event{ID: []byte("7"), Key: []byte(tt.key)},
			&router.Topic{Name: "events", Compacted: true})
		if (hold != nil) != tt.waits {
			t.Errorf("%s: got %+v", name, hold)
		}
	}
}
