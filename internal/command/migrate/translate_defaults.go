package migrate

import (
	"bytes"
	"cmp"
	"fmt"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/walrelay/walrelay/internal/config"
	"github.com/walrelay/walrelay/internal/kafka"
)

// This file has the settings whose defaults in Debezium and Kafka Connect are not walrelay's, and removes the others.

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

// dropDefaults removes the keys that have walrelay's default, so that a corrected default reaches the file.
func (t *translator) dropDefaults() {
	c := config.Default()
	c.Name, _ = t.doc["name"].(string)
	c.FillNames()
	var text bytes.Buffer
	var defaults mapping
	t.errs = append(t.errs, c.Print(&text), yaml.Unmarshal(text.Bytes(), &defaults))
	delete(defaults, "name")
	dropEqual(t.doc, defaults)
}

func dropEqual(doc, defaults mapping) {
	for key, value := range doc {
		usual, hasDefault := defaults[key]
		group, isGroup := value.(mapping)
		if inner, ok := usual.(mapping); ok && isGroup {
			if dropEqual(group, inner); len(group) == 0 {
				delete(doc, key)
			}
		} else if hasDefault && fmt.Sprint(value) == fmt.Sprint(usual) {
			delete(doc, key)
		}
	}
}
