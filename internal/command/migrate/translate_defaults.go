package migrate

import (
	"cmp"
	"strconv"
	"strings"

	"github.com/walrelay/walrelay/internal/kafka"
)

// This file has the settings whose defaults in Debezium and Kafka Connect are not walrelay's.

const (
	maxRequestSize  = producer + "max.request.size"
	maxMessageBytes = "max.message.bytes"

	defaultRequestSize = 1 << 20 // of Java's producer
)

func (t *translator) compression() string {
	return strings.ToLower(t.getOr(producer+"compression.type", "none"))
}

// failures stops at a change that cannot be sent, if Debezium does. Its consumers know of no dead-letter topic.
func (t *translator) failures() {
	tolerant := strings.EqualFold(t.get("errors.tolerance"), "all")
	if !tolerant && strings.EqualFold(t.get("event.processing.failure.handling.mode"), "fail") {
		t.set("dead-letter.on-error", "stop")
	}
}

// newTopics gives later topics the partitions that they would get under Debezium, and room for its largest records.
func (t *translator) newTopics() {
	if t.at("topics")["partitions"] == nil {
		t.set("topics.partitions", max(t.Cluster.Partitions, 1))
		if t.Cluster.Partitions < 1 {
			t.note("topic.creation.default.partitions", "new topics get one partition; Kafka did not tell its "+
				"num.partitions, so set topics.partitions if that differs")
		}
	}
	if t.compression() == "none" {
		return
	}
	size := cmp.Or(t.number(maxRequestSize), defaultRequestSize)
	t.out.compressedUpTo = size
	limit := cmp.Or(t.number("topic.creation.default."+maxMessageBytes), t.Cluster.MaxMessage, kafka.DefaultMaxMessage)
	if size > limit {
		t.at("topics", "config")[maxMessageBytes] = strconv.Itoa(size)
	}
}
