package scaffold

import (
	"fmt"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/internal/config"
	"github.com/walrelay/walrelay/internal/kafka"
)

// production holds the answers that no default can give. The zero value stands for the suggestions.
type production struct {
	deletesPartitions bool
	gzip              bool
	uncompacted       bool // the answer of the brokers; see TryTopics
}

const droppedPartitionsMeaning = "The rows of a dropped or detached partition stay in a compacted topic, " +
	"and new consumers get them"

// AskForProduction asks what only the user knows. Call it after ReadLoads. ask is as for AskAfter.
func (d *Draft) AskForProduction(ask func(question, suggestion string) string) {
	choose := func(question string, choices ...string) (answer string) {
		for !slices.Contains(choices, answer) {
			answer = ask(fmt.Sprintf("%s (%s)", question, strings.Join(choices, ", ")), choices[0])
		}
		return answer
	}
	if d.hasPartitionedTables() {
		d.production.deletesPartitions = choose(droppedPartitionsMeaning+
			".\nWith delete, every consumer gets a delete for each.\nRows of dropped partitions",
			"keep", "delete") == "delete"
	}
	if !d.needsGzip() {
		d.production.gzip = choose(
			"Compression; lz4 is faster, but KafkaJS and kafka-python need an extra package", "lz4", "gzip") == "gzip"
	}
}

func (d Draft) hasPartitionedTables() bool {
	return slices.ContainsFunc(d.loads, func(l load) bool { return l.partitioned && !l.outbox })
}

func (d Draft) droppedPartitionsYAML() string {
	if !d.hasPartitionedTables() {
		return ""
	}
	const line = `dropped-partitions: {"*.*": delete}  # sends a delete for each row of a dropped partition` + "\n"
	if d.production.deletesPartitions {
		return "  " + line
	}
	return "  # " + droppedPartitionsMeaning + ".\n  # " + line
}

func (d Draft) needsGzip() bool {
	return kafka.VerifyCompression(d.Brokers, kafka.Compression(config.Default().Kafka.Compression)) != nil
}

func (d Draft) compressionYAML() string {
	const line = "compression: gzip  # with the default, lz4, KafkaJS and kafka-python need an extra package\n"
	switch {
	case d.needsGzip():
		return "  compression: gzip  # this service supports no other\n"
	case d.production.gzip:
		return "  " + line
	}
	return "  # " + line
}
