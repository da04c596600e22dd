package e2e

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
)

func TestAnOverrideNamesAndSizesOneTopic(t *testing.T) {
	t.Parallel()
	b := newMembersFixture(t, `CREATE TABLE a (id int PRIMARY KEY); CREATE TABLE b (LIKE a INCLUDING ALL);
		INSERT INTO a VALUES (1); INSERT INTO b VALUES (1)`)
	b.set("topics.partitions", 2)
	b.set("topics.overrides", map[string]any{"public.a": map[string]any{"topic": "{prefix}.x", "partitions": 5}})
	p := b.stream()
	b.expectVerified(p)
	topics, err := kadm.NewClient(b.kafka.Client(t)).ListTopics(t.Context())
	for topic, want := range map[string]int{".x": 5, ".public.a": 0, ".public.b": 2} {
		if got := len(topics[b.name+topic].Partitions); got != want {
			t.Errorf("%s has %d partitions, want %d (%v)", topic, got, want, err)
		}
	}
}
