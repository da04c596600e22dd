package kafka

import (
	"errors"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func TestOnlyANewAndEmptyTopicIsRefusedForItsCleanupPolicy(t *testing.T) {
	fake, topics := fakeCluster(t, nil)
	spec := TopicSpec{
		Create: true, Partitions: 1, ReplicationFactor: 1, CompactAfter: time.Hour,
		Overrides: map[string]TopicSpec{"declined": {Config: map[string]string{cleanupPolicy: "delete"}}},
		IsKnown:   func(topic, _ string) bool { return topic == "known" },
		ContentOf: func(topic string) Content {
			if topic == "keyless" {
				return KeylessRows
			}
			return KeyedRows
		},
	}
	for _, tt := range []struct {
		name, policy string
		refused      bool
	}{
		{"new", "delete", true}, {"expiring", "compact,delete", true}, {"compacted", "compact", false},
		{"known", "delete", false}, {"used", "delete", false}, {"keyless", "delete", false}, {"declined", "delete", false},
	} {
		names := []string{tt.name}
		if results, err := topics.Check(t.Context(), names, spec); err != nil || results[tt.name] != nil {
			t.Fatalf("%s, while it is missing: %v, %v", tt.name, results, err)
		}
		if err := fake.CreateTopic(tt.name, 1, map[string]string{cleanupPolicy: tt.policy}); err != nil {
			t.Fatal(err)
		}
		if tt.name == "used" {
			if err := topics.cl.ProduceSync(t.Context(), &kgo.Record{Topic: tt.name}).FirstErr(); err != nil {
				t.Fatal(err)
			}
		}
		err := topics.Ensure(t.Context(), names, spec)
		if errors.Is(err, ErrUncompacted) != tt.refused || (topics.Lookup(tt.name) == nil) != tt.refused {
			t.Errorf("%s: Ensure returns %v", tt.name, err)
		}
		results, err := topics.Check(t.Context(), names, spec)
		if err != nil || errors.Is(results[tt.name], ErrUncompacted) != tt.refused {
			t.Errorf("%s: Check returns %v, %v", tt.name, results[tt.name], err)
		}
	}
}
