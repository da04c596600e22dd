package kafka

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
)

// With three replicas and two in sync, a broker's failure neither loses records nor pauses delivery. Kafka's own
// defaults are 1 and 1, however many brokers there are.
const (
	safeReplicas      = 3
	safeInsync        = 2
	minInsyncReplicas = "min.insync.replicas"
)

// brokerRestart is how long a new topic waits for its third replica. The controller counts a broker that is down,
// but not one that is shutting down. With ZooKeeper it counts neither.
const brokerRestart = 30 * time.Second

// ByHand returns the settings of one topic for a command that somebody else runs, on a cluster of so many brokers.
func (s TopicSpec) ByHand(brokers int) TopicSpec {
	if s.ReplicationFactor < 0 && brokers > 1 {
		s.ReplicationFactor = int16(min(brokers, safeReplicas))
	}
	if s.ReplicationFactor >= safeReplicas {
		config := map[string]string{minInsyncReplicas: strconv.Itoa(safeInsync)}
		maps.Copy(config, s.Config)
		s.Config = config
	}
	return s
}

// newTopics is one request to create topics that have the same settings.
type newTopics struct {
	names      []string
	partitions int32
	replicas   int16 // -1: the broker's default
	configs    map[string]*string
	dryRun     bool
}

func (n newTopics) send(ctx context.Context, admin *kadm.Client) (kadm.CreateTopicResponses, error) {
	if n.dryRun {
		return admin.ValidateCreateTopics(ctx, n.partitions, n.replicas, n.configs, n.names...)
	}
	return admin.CreateTopics(ctx, n.partitions, n.replicas, n.configs, n.names...)
}

// safer returns the variants of n to try, best first, and then n. None lowers a value of plain, which is what n would
// get. A value that plain lacks counts as too low.
func (n newTopics) safer(plain kadm.CreateTopicResponse) (list []newTopics) {
	best := n
	isRaised := n.replicas < 0 && plain.ReplicationFactor < safeReplicas
	if isRaised {
		best.replicas = safeReplicas
	}
	setting := plain.Configs[minInsyncReplicas]
	if least, _ := strconv.Atoi(setting.MaybeValue()); n.configs[minInsyncReplicas] == nil && least < safeInsync {
		synced := best
		synced.configs = map[string]*string{minInsyncReplicas: new(strconv.Itoa(safeInsync))}
		maps.Copy(synced.configs, n.configs)
		list = append(list, synced)
	}
	for ; isRaised && best.replicas > max(plain.ReplicationFactor, 1); best.replicas-- {
		list = append(list, best)
	}
	return append(list, n)
}

// creator creates topics with as many of safeReplicas and safeInsync as the cluster allows. It asks the controller by
// trying, because the metadata omits brokers that are down, and the brokers' settings need an ACL on the cluster.
// It is safe for concurrent use.
type creator struct {
	seen       atomic.Int64              // the highest replication factor seen, so the cluster has had that many brokers
	plain      sync.Map                  // the results of tryPlain, by newTopics.replicas
	shortSince atomic.Pointer[time.Time] // see awaitsBroker
}

func (c *creator) create(ctx context.Context, admin *kadm.Client, n newTopics) (kadm.CreateTopicResponses, error) {
	asksForFew := n.replicas >= 0 && n.replicas < safeReplicas
	if asksForFew || n.partitions == NoPartitions || len(n.names) == 0 {
		return n.send(ctx, admin)
	}
	plain, err := c.tryPlain(ctx, admin, n)
	if err != nil {
		return nil, err
	}
	created := kadm.CreateTopicResponses{}
	if kerr.IsRetriable(plain.Err) || errors.Is(plain.Err, kerr.InvalidReplicationFactor) { // the default may be higher
		for _, name := range n.names {
			plain.Topic = name
			created[name] = plain
		}
		return created, nil
	}
	names := slices.Clone(n.names)
	for _, attempt := range n.safer(plain) {
		attempt.names = names
		answers, err := attempt.send(ctx, admin) // no request if empty
		if err != nil {
			return nil, err
		}
		maps.Copy(created, answers)
		names = slices.DeleteFunc(names, func(name string) bool { return !c.triesNext(attempt, answers[name].Err) })
	}
	return created, nil
}

// tryPlain returns the replicas and settings that the brokers' defaults give, or the error of that dry run. It costs
// one partition of the quota controller_mutation_rate, once.
func (c *creator) tryPlain(ctx context.Context, admin *kadm.Client, n newTopics) (kadm.CreateTopicResponse, error) {
	if known, ok := c.plain.Load(n.replicas); ok {
		return known.(kadm.CreateTopicResponse), nil
	}
	n.names, n.partitions, n.dryRun, n.configs = n.names[:1], 1, true, maps.Clone(n.configs)
	delete(n.configs, minInsyncReplicas)
	answers, err := n.send(ctx, admin)
	plain := answers[n.names[0]]
	if err == nil && plain.Err == nil {
		c.plain.Store(n.replicas, plain)
	}
	return plain, err
}

// triesNext reports whether a less safe attempt follows one that has ended with err.
func (c *creator) triesNext(attempt newTopics, err error) bool {
	isReal := attempt.replicas == safeReplicas && !attempt.dryRun
	if errors.Is(err, kerr.InvalidReplicationFactor) {
		return !isReal || !c.awaitsBroker()
	}
	if isReal && err == nil {
		c.shortSince.Store(nil)
	}
	return settingRejected(err)
}

// awaitsBroker reports whether a cluster that has had safeReplicas brokers has lacked one only for a short time.
func (c *creator) awaitsBroker() bool {
	now := time.Now()
	c.shortSince.CompareAndSwap(nil, &now)
	since := c.shortSince.Load()
	return c.seen.Load() >= safeReplicas && (since == nil || now.Sub(*since) < brokerRestart)
}
