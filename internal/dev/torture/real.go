package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/walrelay/walrelay/internal/base/connect"
	"github.com/walrelay/walrelay/internal/dev/kafkaserver"
)

const (
	// healTimeout bounds each wait for the cluster. It is generous, because the brokers are not what is tested.
	healTimeout = 3 * time.Minute
	// clusterPoll is how often the cluster's state is read during a wait.
	clusterPoll = 250 * time.Millisecond
)

// realBrokers is a cluster of Apache Kafka.
type realBrokers struct {
	cluster  *kafkaserver.Cluster
	client   *kgo.Client
	admin    *kadm.Client
	nodes    int
	isolated bool
}

// realSettings make a broker small, and quick to notice a failure.
func realSettings() map[string]string {
	return map[string]string{
		"num.network.threads":            "2",
		"num.io.threads":                 "4",
		"background.threads":             "2",
		"log.cleaner.dedupe.buffer.size": "4194304",
		"log.index.size.max.bytes":       "262144",
		"log.segment.delete.delay.ms":    "1000",
		"replica.lag.time.max.ms":        "10000",
		"quota.window.num":               "2",
		// On a busy machine, the default of 2 s causes one election after another.
		"controller.quorum.fetch.timeout.ms":    "5000",
		"controller.quorum.election.timeout.ms": "3000",
		// Otherwise the leaders gather on the node that was struck least recently.
		"leader.imbalance.check.interval.seconds":                     "20",
		"transaction.abort.timed.out.transaction.cleanup.interval.ms": "2000",
	}
}

// startReal starts one or three nodes of a release of Apache Kafka.
func startReal(ctx context.Context, version string, nodes int) (brokers, error) {
	options := kafkaserver.Options{
		Version: version, Nodes: nodes, HeapMiB: 384, Settings: realSettings(), ACLs: true, Isolated: nodes > 1,
		SecondDisk: true,
	}
	cluster, err := kafkaserver.Start(ctx, options)
	if errors.Is(err, kafkaserver.ErrNoIsolation) {
		fmt.Fprintf(os.Stderr, "broker-partition is NOT RUN: %v\n", err)
		options.Isolated = false
		cluster, err = kafkaserver.Start(ctx, options)
	}
	if err != nil {
		return nil, err
	}
	client, err := kgo.NewClient(kgo.SeedBrokers(cluster.Brokers()...), kgo.MetadataMinAge(clusterPoll))
	if err != nil {
		return nil, errors.Join(err, cluster.Close())
	}
	r := &realBrokers{
		cluster: cluster, client: client, admin: kadm.NewClient(client), nodes: nodes, isolated: options.Isolated,
	}
	if err := r.Place(ctx, kafkaserver.FirstDisk, map[string][]int32{"__transaction_state": {0, 1, 2}}); err != nil {
		return nil, errors.Join(err, r.Close())
	}
	// The first lookup creates the transaction log, which would otherwise count as the first world's stall.
	if _, err := r.coordinator(ctx, "torture"); err != nil {
		return nil, errors.Join(err, r.Close())
	}
	return r, nil
}

// Addrs implements brokers.
func (r *realBrokers) Addrs() []string { return r.cluster.Brokers() }

// Log implements brokers.
func (r *realBrokers) Log(node int) string { return r.cluster.Log(node) }

// Place implements brokers.
func (r *realBrokers) Place(ctx context.Context, d kafkaserver.Disk, partitions map[string][]int32) error {
	return r.retry(ctx, "place partitions", func(ctx context.Context) error {
		return r.cluster.Place(ctx, r.client, d, partitions)
	})
}

// FailDisks implements brokers.
func (r *realBrokers) FailDisks() error { return r.cluster.FailDisks() }

// Crash implements brokers.
func (r *realBrokers) Crash(ctx context.Context) error {
	if err := r.cluster.Crash(ctx); err != nil {
		return err
	}
	if err := errors.Join(r.waitWhole(ctx), connect.Sleep(ctx, 2*time.Second)); err != nil { // for the pending markers
		return err
	}
	for node := range r.nodes {
		if strings.Contains(r.cluster.Log(node), stuckCoordinator) {
			fmt.Fprintf(os.Stderr, "restarting Kafka's node %d, whose coordinator is stuck\n", node)
			if err := r.cluster.Restart(ctx, node); err != nil {
				return err
			}
		}
	}
	return r.waitWhole(ctx)
}

// stuckCoordinator is what Kafka 3.9.1 logs when it stops completing transactions. See docs/reference/services.md.
const stuckCoordinator = "while trying to remove partitions whose txn marker has been sent"

// Close implements brokers.
func (r *realBrokers) Close() error {
	r.client.Close()
	return r.cluster.Close()
}

// retry calls try until it succeeds, for at most healTimeout.
func (r *realBrokers) retry(ctx context.Context, what string, try func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, healTimeout)
	defer cancel()
	for {
		attempt, cancel := context.WithTimeout(ctx, 10*time.Second)
		err := try(attempt)
		cancel()
		if err == nil {
			return nil
		}
		if connect.Sleep(ctx, clusterPoll) != nil {
			return fmt.Errorf("%s: %w", what, errors.Join(err, ctx.Err()))
		}
	}
}

// coordinator returns the node that coordinates a transactional id.
func (r *realBrokers) coordinator(ctx context.Context, id string) (node int, err error) {
	err = r.retry(ctx, "find the transaction coordinator", func(ctx context.Context) error {
		found := r.admin.FindTxnCoordinators(ctx, id)[id]
		node = int(found.NodeID) - 1
		return found.Err
	})
	return node, err
}

// metadata returns one node's own view of all topics.
func (r *realBrokers) metadata(ctx context.Context, node int) (*kmsg.MetadataResponse, error) {
	return kmsg.NewPtrMetadataRequest().RequestWith(ctx, r.client.SeedBrokers()[node])
}

// waitWhole waits until every node sees all nodes, and every partition with a leader and all its replicas in sync.
func (r *realBrokers) waitWhole(ctx context.Context) error {
	nodes := len(r.Addrs())
	return r.retry(ctx, "wait for Kafka to recover", func(ctx context.Context) error {
		for node := range nodes {
			m, err := r.metadata(ctx, node)
			if err != nil {
				return err
			}
			if len(m.Brokers) < nodes {
				return fmt.Errorf("node %d sees %d of %d nodes", node, len(m.Brokers), nodes)
			}
			for _, t := range m.Topics {
				for _, p := range t.Partitions {
					if p.Leader < 0 || len(p.ISR) < len(p.Replicas) {
						return fmt.Errorf("partition %d of %s has leader %d and replicas %v in sync",
							p.Partition, *t.Topic, p.Leader, p.ISR)
					}
				}
			}
		}
		return nil
	})
}
