package audit

import (
	"context"
	"fmt"
	"maps"
	"slices"
)

// topicsToBind returns, by the index of its task, each topic from which a repair may delete keys.
func (a *Auditor) topicsToBind(tasks []Task) map[int]string {
	if a.sweeps.TopicIDs == nil {
		return nil
	}
	topics := map[int]string{}
	for i, task := range tasks {
		if task.Repair && !task.Table.Outbox {
			topics[i] = a.records.TableTopic(task.Table.Schema, task.Table.Name)
		}
	}
	return topics
}

// compareBound is compare, and binds the results to the IDs that the topics had before it. The session notices a
// topic that was created again only later, and rows may have reached offsets below Result.Read by then.
func (a *Auditor) compareBound(ctx context.Context, tasks []Task, topics map[int]string, paced bool) ([]Result, error) {
	if len(topics) == 0 {
		return a.compare(ctx, tasks, paced)
	}
	ids, err := a.sweeps.ReadTopicIDs(ctx, slices.Collect(maps.Values(topics)))
	if err != nil {
		return nil, fmt.Errorf("read the IDs of topics: %w", err)
	}
	results, err := a.compare(ctx, tasks, paced)
	if err != nil {
		return nil, err
	}
	for i, topic := range topics {
		results[i].topicID = ids[topic]
	}
	return results, nil
}
