package kafka

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Listed holds the partition counts of topics.
type Listed map[string]int

// Has reports whether a topic is listed.
func (l Listed) Has(topic string) bool {
	_, ok := l[topic]
	return ok
}

// Names returns the topics in order.
func (l Listed) Names() []string { return slices.Sorted(maps.Keys(l)) }

// ListAll returns the topics that the principal may describe, except Kafka's own. It does not use kadm, which reads the
// client's cache. That cache also has the missing and the denied topics that were asked for, and one denied topic fails
// the whole list.
func ListAll(ctx context.Context, cl *Client) (Listed, error) {
	resp, err := cl.Request(ctx, uncachedRequest{kmsg.NewPtrMetadataRequest()})
	if err != nil {
		return nil, fmt.Errorf("list topics: %w", err)
	}
	listed := Listed{}
	for _, t := range resp.(*kmsg.MetadataResponse).Topics {
		if t.Topic != nil && !t.IsInternal {
			listed[*t.Topic] = len(t.Partitions)
		}
	}
	return listed, nil
}
