package check

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/walrelay/walrelay/internal/relay/anchor"
)

func TestTheLimitsOfMSKServerlessAreNamed(t *testing.T) {
	compact := map[string]string{cleanupPolicy: "compact"}
	for partitions, want := range map[int]int{119: 1, 120: 2, 251: 3} {
		var k cluster
		k.o.Kafka.Brokers, k.o.Topics.Config = []string{"boot-a.c1.kafka-serverless.eu-west-1.amazonaws.com:9098"}, compact
		k.o.Topics = k.o.Topics.WithFirstRow("old", true)
		k.checkTableCompaction("old", topic{exists: true, config: map[string]string{cleanupPolicy: "delete"}}, false)
		k.adaptToServerless(map[string]topic{"new": {partitions: partitions, config: compact}})
		if text := k.found.String(); strings.Count(text, "MSK Serverless") != want || strings.Contains(text, "--alter") {
			t.Errorf("%d partitions:\n%s", partitions, text)
		}
	}
}

func TestAnotherSpellingOfASettingIsNoDifference(t *testing.T) {
	var k cluster
	k.o.Topics.Config = map[string]string{cleanupPolicy: "delete, compact", "min.cleanable.dirty.ratio": "0.10"}
	have := map[string]string{cleanupPolicy: "compact,delete", "min.cleanable.dirty.ratio": "0.1"}
	if k.checkAsConfigured("t", topic{exists: true, config: have}, true); k.found != nil {
		t.Error(k.found)
	}
}

func TestNeonLimitsTheTimeOfReplay(t *testing.T) {
	neon := services[slices.IndexFunc(services, func(s service) bool { return s.name == "Neon" })]
	for hours, warns := range map[time.Duration]bool{36: false, 48: true} {
		var d database
		d.o.Anchor = anchor.Retention{WAL: 1 << 30, Time: hours * time.Hour}
		if d.adapt(neon); strings.Contains(d.found.String(), "replay.retain-time") != warns {
			t.Error(d.found)
		}
	}
}
