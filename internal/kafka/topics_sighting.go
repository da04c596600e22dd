package kafka

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Sighting is what a broker has reported about a topic.
type Sighting struct {
	Name       string
	ID         string // empty if the topic is missing, or the broker has no topic IDs
	Partitions int32  // 0 if the topic is missing
	Replicas   int    // of the first partition
}

// Missing reports whether the broker does not know the topic. Its metadata may be stale.
func (s Sighting) Missing() bool { return s.Partitions == 0 }

// Sight asks Kafka about topics. It omits a topic that is denied or has another error, because that shows nothing.
// Any goroutine may call it.
func (c *Topics) Sight(ctx context.Context, names []string) (list []Sighting, err error) {
	md, err := fetchMetadata(ctx, c.cl, names)
	for _, t := range md {
		switch {
		case t.ErrorCode == kerr.UnknownTopicOrPartition.Code:
			list = append(list, Sighting{Name: *t.Topic})
		case t.ErrorCode == 0 && len(t.Partitions) > 0:
			list = append(list, Sighting{*t.Topic, topicID(t.TopicID), int32(len(t.Partitions)), len(t.Partitions[0].Replicas)})
		}
	}
	return list, err
}

// Added returns a topic as Ensure has found it, and whether Ensure has added it. Any goroutine may call it.
func (c *Topics) Added(name string) (Sighting, bool) {
	if t := c.state(name); t != nil {
		return Sighting{Name: name, ID: t.id, Partitions: t.firstCount}, true
	}
	return Sighting{Name: name}, false
}

// IsEmpty reports whether a topic is known to have never had a record.
func (c *Topics) IsEmpty(ctx context.Context, name string) bool {
	return c.neverWritten(ctx, []string{name})[name]
}

// ReadSettings returns some settings of topics, by topic and key. It omits what the brokers do not show. It does not use
// kadm, which fetches every setting with its synonyms.
func ReadSettings(ctx context.Context, cl *Client, names []string, keys ...string) (map[string]map[string]string, error) {
	settings := make(map[string]map[string]string, len(names))
	for chunk := range slices.Chunk(names, topicsPerRequest) {
		req := kmsg.NewPtrDescribeConfigsRequest()
		for _, name := range chunk {
			req.Resources = append(req.Resources, kmsg.DescribeConfigsRequestResource{
				ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: name, ConfigNames: keys,
			})
		}
		resp, err := req.RequestWith(ctx, cl)
		if err != nil {
			return nil, fmt.Errorf("read configuration of %d topics: %w", len(chunk), err)
		}
		for _, r := range resp.Resources {
			values := make(map[string]string, len(r.Configs))
			for _, c := range r.Configs {
				if c.Value != nil {
					values[c.Name] = *c.Value
				}
			}
			if r.ErrorCode == 0 && len(values) > 0 {
				settings[r.ResourceName] = values
			}
		}
	}
	return settings, nil
}

// Policy is a value of cleanup.policy.
type Policy string

// PolicyOf returns the policy among a topic's settings.
func PolicyOf(config map[string]string) Policy { return Policy(config[cleanupPolicy]) }

// Compacts reports whether the policy includes compaction.
func (p Policy) Compacts() bool { return strings.Contains(string(p), "compact") }

// KeepsKeys reports whether the topic is compacted, and has no retention.
func (p Policy) KeepsKeys() bool { return p.Compacts() && !strings.Contains(string(p), "delete") }

// Policies returns the policies that the brokers show, and a topic whose policy has changed since Ensure added it, or "".
// Any goroutine may call it.
func (c *Topics) Policies(ctx context.Context, names []string) (_ map[string]Policy, changed string, err error) {
	settings, err := ReadSettings(ctx, c.cl, names, cleanupPolicy)
	policies := make(map[string]Policy, len(settings))
	for name, config := range settings {
		p, t := PolicyOf(config), c.state(name)
		if p == "" {
			continue
		}
		policies[name] = p
		if t == nil || t.policy == "" {
			continue
		}
		if t.policy.Compacts() != p.Compacts() || t.policy.KeepsKeys() != p.KeepsKeys() {
			changed = name
		}
	}
	return policies, changed, err
}
