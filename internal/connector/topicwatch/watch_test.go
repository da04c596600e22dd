package topicwatch

import (
	"slices"
	"testing"

	"github.com/rs/zerolog"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/connector/gapstate"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/router/outbox"
)

func TestUnusedPartitionsAndOnlyADeletionSinceTheFirstWatchAreReported(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	cluster, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "own"),
		kfake.SeedTopics(2, "ev.replaced", "ev.grown", "ev.later"))
	must(err)
	defer cluster.Close()
	client, err := kafka.NewAdminClient(kafka.ClientOptions{Brokers: cluster.ListenAddrs()})
	must(err)
	defer client.Close()
	must(kafka.Produce(t.Context(), client, &kgo.Record{Topic: "ev.grown"}))

	// An older release has left this checkpoint. Each of its topics but one has changed since.
	state := gapstate.State{Topics: map[string]string{"ev.replaced": "first", "ev.gone": "first"}}
	cp := checkpoint.Checkpoint{
		Partitions: map[string]int32{"ev.replaced": 2, "ev.gone": 2, "ev.grown": 1, "ev.later": 2, "former.table": 1},
	}
	session := func(want ...string) {
		t.Helper()
		k := Options{Catalog: kafka.NewTopics(client), Incidents: &gapstate.Inbox{}, Logger: zerolog.Nop(), Roles: Roles{
			Checkpoint: "own", Router: router.Options{Outbox: []outbox.Options{{Topic: "ev.{type}"}}},
			Captured: func() map[string]int64 { return nil },
		}}
		cp.Bindings = state.Bind(&checkpoint.Bindings{})
		k.Catalog.SetKeyPartitions(cp.KeyCounts())
		w, err := Start(t.Context(), k, cp)
		must(err)
		must(w.compare(t.Context(), w.names()))
		state.Add(k.Incidents.Pending()...)
		var got []string
		for _, i := range state.Incidents {
			got = append(got, string(i.ID)+":"+i.Table)
		}
		if want = append([]string{"partitions-added:ev.grown"}, want...); !slices.Equal(got, want) {
			t.Errorf("the incidents are %q, want %q", got, want)
		}
	}
	session()
	session()

	// Neither an error, nor a missing ACL, nor a broker without IDs shows a deletion.
	for _, code := range []int16{kerr.LeaderNotAvailable.Code, kerr.TopicAuthorizationFailed.Code} {
		fault := cluster.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Metadata}, Topic: "ev.later", Err: kerr.TypedErrorForCode(code), Count: -1})
		session()
		if fault.Hits() == 0 {
			t.Error("the fault has not happened")
		}
		fault.Remove()
	}
	if (&Watch{}).isGone(kafka.Sighting{Name: "ev.later", Partitions: 2}, "first") {
		t.Error("a topic without an ID counts as deleted")
	}

	_, err = kadm.NewClient(client).DeleteTopic(t.Context(), "ev.later")
	must(err)
	session("event-topic-deleted:ev.later")
}

// recover --accept-kafka takes a missing topic out of the checkpoint, and its next event creates it during a session.
func TestATopicThatWasAcceptedWhileMissingIsWatchedOnceItExists(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	cluster, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "own", "ev.paid"))
	must(err)
	defer cluster.Close()
	client, err := kafka.NewAdminClient(kafka.ClientOptions{Brokers: cluster.ListenAddrs()})
	must(err)
	defer client.Close()
	var state gapstate.State
	state.Accept(gapstate.Acceptance{Topics: map[string]string{"ev.paid": ""}})
	k := Options{Catalog: kafka.NewTopics(client), Incidents: &gapstate.Inbox{}, Logger: zerolog.Nop(), Roles: Roles{
		Checkpoint: "own", Router: router.Options{Outbox: []outbox.Options{{Topic: "ev.{type}"}}},
		Captured: func() map[string]int64 { return nil },
	}}
	w, err := Start(t.Context(), k, checkpoint.Checkpoint{Bindings: state.Bind(&checkpoint.Bindings{})})
	must(err)
	reported := func() []gapstate.Incident {
		for range 2 { // one response without the topic proves nothing
			must(w.compare(t.Context(), []string{"ev.paid"}))
		}
		state.Add(k.Incidents.Pending()...)
		return state.Incidents
	}
	if got := reported(); len(got) > 0 {
		t.Errorf("the creation is reported: %v", got)
	}
	must(cluster.DeleteTopic("ev.paid"))
	if got := reported(); len(got) != 1 || got[0].ID != gapstate.EventTopicDeleted {
		t.Errorf("the incidents after the deletion are %v", got)
	}
}
