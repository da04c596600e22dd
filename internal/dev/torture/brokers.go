package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/walrelay/walrelay/internal/dev/kafkaserver"
	"github.com/walrelay/walrelay/internal/dev/torture/oracle"
)

// brokers is a real Kafka cluster. It is started once, and shared by the worlds of one invocation.
type brokers interface {
	// Addrs returns host:port of every node, as advertised.
	Addrs() []string
	// Log returns what a node has logged since its last start.
	Log(node int) string
	Faults() []brokerFault
	// Place, FailDisks and Crash are those of kafkaserver.Cluster. Crash returns when the cluster is whole again.
	Place(context.Context, kafkaserver.Disk, map[string][]int32) error
	FailDisks() error
	Crash(context.Context) error
	Close() error
}

// brokerFault is a fault of a whole cluster. One runs at a time.
type brokerFault struct {
	Name   string
	Weight int
	// Do injects the fault, undoes it, and returns when the cluster is whole again. struck is false if it hit
	// nothing. An error is a failure of the program, not a finding.
	Do func(ctx context.Context, rng *rand.Rand, v victim) (struck bool, err error)
}

// victim is the connector of the world that drew a brokerFault.
type victim struct {
	TransactionalID, CheckpointTopic string
	ClientID                         string
	Requests                         func() int64 // sent so far
	Throttled                        func() int64 // Produce responses with a throttle time so far
}

// sharedCluster lets the worlds on real brokers see each other's faults.
type sharedCluster struct {
	brokers
	turn    sync.Mutex // held during a fault
	faulted atomic.Bool

	mu   sync.Mutex
	next *clusterCrash // the one that worlds can still join, or nil
}

const (
	kafkaUser     = "walrelay"
	kafkaPassword = oracle.Secret + "-kafka"
)

// fakeSpec is the kfake cluster of one world.
type fakeSpec struct {
	nodes int
	// old limits it to the protocol of Kafka 3.9, and so to transaction version 1.
	old  bool
	acls bool
}

func (s fakeSpec) String() string {
	if s.old {
		return "kfake-3.9"
	}
	return "kfake-4"
}

// start returns the cluster, and the options of an administrator's client.
func (s fakeSpec) start() (*kfake.Cluster, []kgo.Opt, error) {
	options := []kfake.Opt{kfake.NumBrokers(s.nodes), kfake.DefaultNumPartitions(1)}
	var admin []kgo.Opt
	if s.old {
		options = append(options, kfake.MaxVersions(kversion.V3_9_0()))
	}
	if s.acls {
		all := func(resource kmsg.ACLResourceType) kfake.ACL {
			return kfake.ACL{
				Resource: resource, Name: "*", Pattern: kmsg.ACLResourcePatternTypeLiteral,
				Operation: kmsg.ACLOperationAll, Allow: true,
			}
		}
		// kfake checks the fetch of a deleted topic's id against the ACLs of the empty name, and would deny it. Kafka
		// answers UNKNOWN_TOPIC_ID first.
		deletedTopics := all(kmsg.ACLResourceTypeTopic)
		deletedTopics.Name = ""
		options = append(options, kfake.EnableSASL(), kfake.EnableACLs(), kfake.Superuser("PLAIN", "admin", "admin"),
			kfake.User("PLAIN", kafkaUser, kafkaPassword,
				all(kmsg.ACLResourceTypeTopic), all(kmsg.ACLResourceTypeTransactionalId), deletedTopics))
		admin = append(admin, kgo.SASL(plain.Auth{User: "admin", Pass: "admin"}.AsMechanism()))
	}
	cluster, err := kfake.NewCluster(options...)
	if err != nil {
		return nil, nil, fmt.Errorf("start kfake: %w", err)
	}
	return cluster, admin, nil
}
