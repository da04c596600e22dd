package migrate

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/kafka"
)

// Cluster holds what the brokers give a new topic. A number that is not positive is unknown.
type Cluster struct{ Partitions, MaxMessage int }

// ReadCluster tries the creation of a topic under Debezium's prefix, which needs no ACL on the cluster. It leaves errors
// to the checks of a start, because the user may need the translated file to correct the connection.
func ReadCluster(ctx context.Context, r Relay, c Connector) Cluster {
	k, err := r.OpenKafka(ctx)
	if err != nil {
		return Cluster{}
	}
	defer k.Close()
	name := strings.TrimSpace(c["topic.prefix"]) + ".walrelay-check"
	tried, err := kadm.NewClient(k.Client).ValidateCreateTopics(ctx, -1, -1, nil, name)
	if err != nil || tried[name].Err != nil {
		return Cluster{}
	}
	return Cluster{int(tried[name].NumPartitions), numberOf(tried[name].Configs[maxMessageBytes])}
}

func numberOf(c kadm.Config) int {
	n, _ := strconv.Atoi(c.MaybeValue()) // 0 means unknown
	return n
}

// SmallTopics reports the existing topics that may take a record from Debezium, but not from walrelay. Kafka applies
// max.message.bytes after compression, and walrelay before it.
func (t Translation) SmallTopics(ctx context.Context, o Options) []Difference {
	size := t.compressedUpTo
	if size == 0 {
		return nil
	}
	effect := fmt.Sprintf("Debezium compresses records of up to %d bytes, but walrelay sends only those that fit %s "+
		"uncompressed", size, maxMessageBytes)
	names, err := topicsBelow(ctx, o, size)
	switch {
	case err != nil:
		effect += "; the topics were not compared: " + o.Config.Redactor().Replace(err.Error())
		return []Difference{{maxRequestSize, effect, size > defaultRequestSize}}
	case len(names) == 0:
		return nil
	}
	brokers := quoting.Shell(strings.Join(o.Config.Kafka.Brokers, ","))
	effect += "; raise that limit:"
	for _, name := range names {
		effect += fmt.Sprintf("\n  kafka-configs.sh --bootstrap-server %s --alter --entity-type topics "+
			"--entity-name %s --add-config %s=%d", brokers, quoting.Shell(name), maxMessageBytes, size)
	}
	return []Difference{{maxRequestSize, effect, true}}
}

// topicsBelow returns the connector's topics whose max.message.bytes is less than size.
func topicsBelow(ctx context.Context, o Options, size int) (small []string, err error) {
	k, err := o.Relay.OpenKafka(ctx)
	if err != nil {
		return nil, err
	}
	defer k.Close()
	listed, err := kafka.ListAll(ctx, k.Client)
	if err != nil {
		return nil, err
	}
	configs, err := kadm.NewClient(k.Client).DescribeTopicConfigs(ctx, o.ownTopics(listed)...)
	if err != nil {
		return nil, fmt.Errorf("read the topics' settings: %w", err)
	}
	for _, topic := range configs {
		if topic.Err != nil {
			return nil, fmt.Errorf("read the settings of topic %s: %w", topic.Name, topic.Err)
		}
		limit := kafka.DefaultMaxMessage // as the connector assumes
		for _, c := range topic.Configs {
			if c.Key == maxMessageBytes {
				limit = numberOf(c)
			}
		}
		if limit < size {
			small = append(small, topic.Name)
		}
	}
	slices.Sort(small)
	return small, nil
}
