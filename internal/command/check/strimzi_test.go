package check

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/walrelay/walrelay/internal/kafka"
)

func TestMissingTopicsBecomeKafkaTopicObjects(t *testing.T) {
	var k cluster
	k.area = areaKafka
	k.o.Topics = kafka.TopicSpec{Partitions: 6, ReplicationFactor: -1, Overrides: map[string]kafka.TopicSpec{
		"_Order_items": {Partitions: 2, ReplicationFactor: 3, Config: map[string]string{"cleanup.policy": "compact"}},
	}}
	k.checkAccess(t.Context(), "exists", topic{exists: true}, nil, nil)
	for _, name := range []string{"event." + probeSuffix, "shop.dead-letter", "_Order_items"} {
		k.checkAccess(t.Context(), name, topic{}, nil, nil)
	}
	_, got, _ := strings.Cut(k.found.KafkaTopics("events"), "\n")
	const want = `# warning: topics.create is false: create each topic event.* before its first event
---
apiVersion: kafka.strimzi.io/v1
kind: KafkaTopic
metadata:
  name: "shop.dead-letter"
  labels: {strimzi.io/cluster: "events"}
spec:
  topicName: "shop.dead-letter"
  partitions: 6
---
apiVersion: kafka.strimzi.io/v1
kind: KafkaTopic
metadata:
  name: "order-items-d6720d2e"
  labels: {strimzi.io/cluster: "events"}
spec:
  topicName: "_Order_items"
  partitions: 2
  replicas: 3
  config:
    "cleanup.policy": "compact"
    "max.compaction.lag.ms": "1209600000"
    "min.insync.replicas": "2"
`
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
}
