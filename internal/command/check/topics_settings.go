package check

import (
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/config"
	"github.com/walrelay/walrelay/internal/kafka"
)

const cleanupPolicy = "cleanup.policy"

// checkAsConfigured compares an existing topic with the settings that it would be created with. The connector never
// alters a topic, and a consumer may have created it with the broker's defaults.
func (k *cluster) checkAsConfigured(name string, t topic, ofTable bool) {
	if !t.exists {
		return
	}
	spec := k.o.Topics.For(name)
	for _, key := range slices.Sorted(maps.Keys(spec.Config)) {
		have, want := t.config[key], spec.Config[key]
		if have == "" || sameSetting(have, want) {
			continue
		}
		if key == cleanupPolicy && !ofTable && !kafka.Compacts(spec.Config) {
			continue // see checkCompaction
		}
		if ofTable && kafka.Compacts(spec.Config) && slices.Contains(kafka.CompactionSettings(), key) {
			continue // see checkTableCompaction
		}
		f := k.add("topic-setting-differs", Warning,
			"topic %s has %s=%s, but the configuration asks for %s", name, key, have, want)
		f.subject, f.setsPolicy = name, key == cleanupPolicy
		f.Fix = k.alter(name, quoting.Shell(kafka.Assignment(key, want)))
	}
	// The default is nothing that the file has asked for.
	if want := int(spec.Partitions); want > 0 && want != t.partitions && want != config.Default().Topics.Partitions {
		f := k.add("topic-partitions-differ", Warning,
			"topic %s has %d partitions, but the configuration asks for %d", name, t.partitions, want)
		f.subject, f.Remedy = name, "adding partitions moves keys; to keep them, write the number under topics.overrides"
	}
	if want := int(spec.ReplicationFactor); want > t.replicas {
		f := k.add("topic-replicas-too-few", Warning,
			"topic %s has %d replicas, but the configuration asks for %d", name, t.replicas, want)
		f.subject, f.Remedy = name, "add replicas with kafka-reassign-partitions.sh"
	}
}

// sameSetting ignores the spelling of numbers, and the order in lists.
func sameSetting(a, b string) bool {
	x, errX := strconv.ParseFloat(a, 64)
	y, errY := strconv.ParseFloat(b, 64)
	if errX == nil && errY == nil {
		return x == y
	}
	items := func(list string) []string {
		return slices.Sorted(strings.FieldsSeq(strings.ReplaceAll(strings.ToLower(list), ",", " ")))
	}
	return slices.Equal(items(a), items(b))
}

var mskServerless = regexp.MustCompile(`(?i)\.kafka-serverless\.[a-z0-9-]+\.amazonaws\.`)

// The limits that AWS documents for a cluster of MSK Serverless.
const (
	serverlessCompacted = 120 // partitions
	serverlessCreated   = 250 // partitions in five minutes
)

// adaptToServerless compares the topics with the limits of MSK Serverless, and replaces the fixes that it rejects.
func (k *cluster) adaptToServerless(topics map[string]topic) {
	if !slices.ContainsFunc(k.o.Kafka.Brokers, mskServerless.MatchString) {
		return
	}
	for i, f := range k.found {
		if f.setsPolicy {
			k.found[i].Fix = ""
			k.found[i].Remedy = "MSK Serverless sets cleanup.policy only when it creates a topic; " +
				"see docs/reference/services.md#amazon-msk"
		}
	}
	var compacted, created int
	if !k.o.Polling {
		compacted++ // the checkpoint topic
	}
	for _, t := range topics {
		if kafka.Compacts(t.config) {
			compacted += t.partitions
		}
		if !t.exists {
			created += t.partitions
		}
	}
	if compacted > serverlessCompacted && created > 0 {
		k.add("serverless-compacted-partitions", Warning,
			"the topics need %d compacted partitions, and MSK Serverless allows %d in a cluster",
			compacted, serverlessCompacted).Remedy = "lower topics.partitions, or compact fewer topics " +
			"(topics.compact-after, topics.overrides)"
	}
	if created > serverlessCreated {
		k.add("serverless-creates-slowly", Warning,
			"the start waits for %d new partitions, and MSK Serverless creates %d in five minutes",
			created, serverlessCreated).Remedy = "wait, or lower topics.partitions"
	}
}
