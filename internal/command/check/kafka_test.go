package check

import (
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/internal/tables/survey"
)

func TestACommitOfTheRunningConnectorIsNoFinding(t *testing.T) {
	fake := kfake.MustCluster(kfake.NumBrokers(1))
	defer fake.Close()
	fake.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.AddPartitionsToTxn}, Err: kerr.ConcurrentTransactions, Count: -1})
	var k cluster
	k.o.Producer.Client.Brokers, k.o.Producer.TransactionalID, k.o.Checkpoint.Topic = fake.ListenAddrs(), "id", "t"
	var err error
	if k.client, err = kafka.NewAdminClient(k.o.Producer.Client); err != nil {
		t.Fatal(err)
	}
	defer k.client.Close()
	if err := k.principal().TryTransactionalID(t.Context(), k.o.Producer.TransactionalID); err != nil {
		t.Error(err)
	}
}

func TestACheckpointTopicThatCannotBeCreatedIsNotAltered(t *testing.T) {
	fake := kfake.MustCluster(kfake.NumBrokers(1))
	defer fake.Close()
	var k cluster
	k.o.Producer.Client.Brokers, k.o.Topics.Partitions = fake.ListenAddrs(), 1
	k.o.Checkpoint = kafka.StoreOptions{Topic: "t", ReplicationFactor: 3}
	var err error
	if k.client, err = kafka.NewAdminClient(k.o.Producer.Client); err != nil {
		t.Fatal(err)
	}
	defer k.client.Close()
	if k.checkCheckpoint(t.Context()); k.found.Count(Problem) != 1 || k.found.Fixable() {
		t.Errorf("want a problem without a script:\n%s", k.found)
	}
}

func TestEachKindOfTopicIsTriedWithOnePartition(t *testing.T) {
	fake := kfake.MustCluster(kfake.NumBrokers(1))
	defer fake.Close()
	var spent atomic.Int32
	fake.ControlKey(kmsg.CreateTopics.Int16(), func(r kmsg.Request) (kmsg.Response, error, bool) {
		for _, topic := range r.(*kmsg.CreateTopicsRequest).Topics {
			if topic.ReplicationFactor <= 1 { // the one broker rejects more, and a rejection is free
				spent.Add(topic.NumPartitions)
			}
		}
		return nil, nil, false
	})
	var k cluster
	k.o.Checkpoint.Topic, k.o.Survey.Router.DeadLetterTopic = "position", "dead"
	k.o.Topics = kafka.TopicSpec{Create: true, Partitions: 6, ReplicationFactor: -1}
	k.o.OnProgress = func(string, int, int) {}
	var err error
	if k.client, err = kafka.NewAdminClient(kafka.ClientOptions{Brokers: fake.ListenAddrs()}); err != nil {
		t.Fatal(err)
	}
	defer k.client.Close()
	k.checkCheckpoint(t.Context())
	k.checkTopics(t.Context(), survey.Preview{}, nil)
	if k.found.Count(OK) != 2 || spent.Load() != 4 { // each kind with the brokers' defaults, and with its own settings
		t.Errorf("spent %d partitions of the quota:\n%s", spent.Load(), k.found)
	}
}
