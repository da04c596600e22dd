package check

import (
	"context"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/walrelay/walrelay/internal/base/connect"
	"github.com/walrelay/walrelay/internal/kafka/fold"
)

// topicSize is what a repair would find in a table's topic.
type topicSize struct {
	records   int64 // an upper bound: commit markers and compacted records count too
	shortened bool  // its oldest records are gone
	forbidden bool  // it may not be read
}

// measureTopics returns the existing topics of the tables that the migration affects, by schema.table.
func (t *trial) measureTopics(ctx context.Context, k *cluster) (map[string]topicSize, error) {
	topicOf := map[string]string{}
	add := func(oid uint32) {
		table := t.forecast.table(oid)
		topicOf[table.String()] = t.migrated.TableTopic(table.Schema, table.Name)
	}
	for _, f := range t.forecast.findings {
		add(f.OID)
	}
	for _, c := range t.forecast.changes {
		add(c.Root)
	}
	if k.client == nil || len(topicOf) == 0 {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, connect.KafkaTimeout)
	defer cancel()
	topics, err := k.describe(ctx, slices.Compact(slices.Sorted(maps.Values(topicOf))))
	maps.DeleteFunc(topics, func(_ string, described topic) bool { return !described.exists })
	if err != nil || len(topics) == 0 {
		return nil, err
	}
	start, end, err := fold.NewReader(k.client, 0).List(ctx, slices.Collect(maps.Keys(topics))...)
	if err != nil {
		return nil, err
	}
	sizes := map[string]topicSize{}
	for table, name := range topicOf {
		if end[name] != nil {
			lacks := topics[name].needs(false, kmsg.ACLOperationRead)
			sizes[table] = topicSize{
				records: fold.Span(start[name], end[name]), shortened: fold.Span(nil, start[name]) > 0,
				forbidden: slices.Contains(lacks, operationNames[kmsg.ACLOperationRead]),
			}
		}
	}
	return sizes, nil
}
