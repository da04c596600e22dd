package kafka

import (
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rs/zerolog"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/walrelay/walrelay/checkpoint"
)

func TestCheckingManyTopicsSpendsTwoPartitionsOfTheQuota(t *testing.T) {
	cl, cluster := fakeKafka(t)
	var spent atomic.Int32
	cluster.ControlKey(kmsg.CreateTopics.Int16(), func(r kmsg.Request) (kmsg.Response, error, bool) {
		for _, topic := range r.(*kmsg.CreateTopicsRequest).Topics {
			if topic.ReplicationFactor <= 1 { // the one broker rejects more, and a rejection is free
				spent.Add(topic.NumPartitions)
			}
		}
		return nil, nil, false
	})
	topics := NewTopics(cl)
	for i, names := range []string{"a b c d", "e f"} {
		results, err := topics.Check(t.Context(), strings.Fields(names), TopicSpec{Create: true, Partitions: int32(6 + i), ReplicationFactor: -1})
		if err != nil || results["a"] != nil || spent.Load() != 2 { // for the defaults, and for the settings
			t.Fatalf("spent %d partitions: %v, %v", spent.Load(), results, err)
		}
	}
}

func TestAThrottledFetchIsRepeated(t *testing.T) {
	cl, cluster := fakeKafka(t, kfake.SeedTopics(1, "t"))
	if err := cl.ProduceSync(t.Context(), &kgo.Record{Topic: "t"}).FirstErr(); err != nil {
		t.Fatal(err)
	}
	cluster.ControlKey(kmsg.Fetch.Int16(), func(r kmsg.Request) (kmsg.Response, error, bool) {
		empty := r.ResponseKind().(*kmsg.FetchResponse)
		empty.ThrottleMillis = 5
		return empty, nil, true
	})
	read := 0
	err := NewPartitionReader(cl, "t", 0, 1<<20).Read(t.Context(), 0, 1, func(records []*kgo.Record) error {
		read += len(records)
		return nil
	})
	if err != nil || read != 1 {
		t.Errorf("read %d records: %v", read, err)
	}
}

func TestTheCheckpointTopicWaitsForTheQuota(t *testing.T) {
	cl, cluster := fakeKafka(t)
	fault := cluster.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.CreateTopics}, Err: kerr.ThrottlingQuotaExceeded, Count: 2})
	store := NewStore(cl, StoreOptions{Topic: "position", ReplicationFactor: -1})
	for _, err := range []error{store.CheckTopic(t.Context()), store.EnsureTopic(t.Context())} {
		if err != nil || fault.Hits() != 2 {
			t.Errorf("after %d refusals: %v", fault.Hits(), err)
		}
	}
}

func TestATopicThatTheQuotaRefusesWithoutAPauseIsLogged(t *testing.T) {
	_, cluster := fakeKafka(t)
	cluster.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.CreateTopics}, Err: kerr.ThrottlingQuotaExceeded, Count: -1})
	var warned atomic.Bool
	log := zerolog.New(io.Discard).Hook(zerolog.HookFunc(func(_ *zerolog.Event, _ zerolog.Level, message string) {
		if strings.Contains(message, "controller_mutation_rate") {
			warned.Store(true)
		}
	}))
	cl, err := NewAdminClient(ClientOptions{Brokers: cluster.ListenAddrs(), Logger: log})
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	spec := TopicSpec{Create: true, Partitions: 1, ReplicationFactor: -1}
	for _, dryRun := range []bool{true, false} { // a dry run does not wait for the quota
		if _, err := NewTopics(cl).create(t.Context(), []string{"t"}, spec, dryRun); err != nil || warned.Load() == dryRun {
			t.Errorf("dry run: %t, warned: %t, error: %v", dryRun, warned.Load(), err)
		}
	}
}

func TestAClientHasItsIDAndTheTimeoutOfItsService(t *testing.T) {
	cl, err := NewAdminClient(ClientOptions{Brokers: []string{"127.0.0.1:1"}, ID: "walrelay-shop"}) // does not connect
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	if id := cl.OptValue(kgo.ClientID); id != "walrelay-shop" {
		t.Errorf("the client id is %v", id)
	}
	if timeout := requestTimeoutAt([]string{"a.servicebus.windows.net:9093"}); timeout <= 20*time.Second {
		t.Errorf("Event Hubs gets %s", timeout)
	}
}

func TestAServiceWithoutDescribeConfigsIsRefused(t *testing.T) {
	versions := kversion.Stable()
	versions.SetMaxKeyVersion(kmsg.DescribeConfigs.Int16(), -1)
	cl, _ := fakeKafka(t, kfake.MaxVersions(versions))
	if err := VerifyTransactions(t.Context(), cl); !checkpoint.IsRefusal(err) || !strings.Contains(fmt.Sprint(err), "DescribeConfigs") {
		t.Error(err)
	}
}

func TestADeletionWaitsForTheQuota(t *testing.T) {
	cl, cluster := fakeKafka(t, kfake.SeedTopics(1, "position"))
	fault := cluster.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.DeleteTopics}, Err: kerr.ThrottlingQuotaExceeded, Count: 2})
	if err := NewStore(cl, StoreOptions{Topic: "position"}).Delete(t.Context()); err != nil || fault.Hits() != 2 {
		t.Errorf("after %d refusals: %v", fault.Hits(), err)
	}
}

func TestAShortReadOfTheCheckpointOutlastsAnotherReadersThrottle(t *testing.T) {
	t.Setenv("WALRELAY_TEST_KAFKA", "kfake")
	s := newDropShop(t, nil)
	cl, err := NewAdminClient(ClientOptions{Brokers: s.kafka.Brokers()})
	s.must(err)
	defer cl.Close()
	s.kafka.Fake().ControlKey(kmsg.Fetch.Int16(), func(r kmsg.Request) (kmsg.Response, error, bool) {
		empty := r.ResponseKind().(*kmsg.FetchResponse)
		empty.ThrottleMillis = 1000
		return empty, nil, true
	})
	if _, _, err := NewPartitionReader(cl, s.checkpointTopic(), 0, 1).fetch(t.Context(), 0); err == nil {
		t.Fatal("the other reader is not throttled")
	}
	if _, found, err := NewStore(cl, s.store.o).peekWithin(t.Context(), 100*time.Millisecond); !found {
		t.Errorf("no checkpoint; error %v", err)
	}
}

func TestADeniedTopicDoesNotFailTheListOfTopics(t *testing.T) {
	cl, cluster := fakeKafka(t, kfake.SeedTopics(3, "t"))
	cluster.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Metadata}, Topic: "denied", Err: kerr.TopicAuthorizationFailed, Count: -1})
	for range 2 {
		if listed, err := ListAll(t.Context(), cl); err != nil || len(listed) != 1 || listed["t"] != 3 {
			t.Errorf("listed %v, error %v", listed, err)
		}
		if _, err := listPartitions(t.Context(), cl, []string{"denied", "missing"}); !TopicDenied(err) {
			t.Fatalf("the topic is not denied; error %v", err)
		}
	}
}
