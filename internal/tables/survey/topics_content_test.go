package survey

import (
	"testing"

	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
)

func TestATopicWithSeveralSourcesIsMixed(t *testing.T) {
	s := New(Options{Router: router.Options{
		DeadLetterTopic: "dead", TableTopic: func(schema, _ string) string { return schema },
	}})
	var tables []replication.Table
	for i, topic := range []string{"keyless", "keyed", "two", "two", "dead"} {
		tables = append(tables, replication.Table{OID: uint32(i), Schema: topic})
	}
	got := s.contentsOf(tables, func(oid uint32) bool { return oid > 0 })
	for topic, want := range map[string]kafka.Content{
		"keyless": kafka.KeylessRows, "keyed": kafka.KeyedRows, "two": kafka.MixedRows, "dead": kafka.MixedRows,
	} {
		if got[topic] != want {
			t.Errorf("topic %s has content %d, want %d", topic, got[topic], want)
		}
	}
}
