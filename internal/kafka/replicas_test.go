package kafka

import (
	"cmp"
	"fmt"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// controller answers requests to create topics as Kafka does. The metadata has only one broker, as if the others were
// down.
type controller struct {
	brokers, replicas int16 // replicas and insync are the defaults
	insync            int
	fixed             string // what a service lets nobody set: "replicas" or minInsyncReplicas
	hidesDefaults     bool
}

// install returns a function that describes a created topic as "replicas/insync".
func (c *controller) install(fake *kfake.Cluster) func(topic string) string {
	var created sync.Map
	fake.ControlKey(kmsg.CreateTopics.Int16(), func(r kmsg.Request) (kmsg.Response, error, bool) {
		fake.KeepControl()
		req := r.(*kmsg.CreateTopicsRequest)
		resp := req.ResponseKind().(*kmsg.CreateTopicsResponse)
		for _, topic := range req.Topics {
			answer := kmsg.NewCreateTopicsResponseTopic()
			answer.Topic = topic.Topic
			replicas, insync := cmp.Or(max(topic.ReplicationFactor, 0), c.replicas), strconv.Itoa(c.insync)
			isFixed := c.fixed == "replicas" && topic.ReplicationFactor > 0
			for _, setting := range topic.Configs {
				if isFixed = isFixed || setting.Name == c.fixed; setting.Name == minInsyncReplicas {
					insync = *setting.Value
				}
			}
			switch {
			case replicas > c.brokers:
				answer.ErrorCode = kerr.InvalidReplicationFactor.Code
			case isFixed:
				answer.ErrorCode = kerr.PolicyViolation.Code
			case !req.ValidateOnly:
				created.Store(topic.Topic, fmt.Sprintf("%d/%s", replicas, insync))
			case !c.hidesDefaults:
				answer.ReplicationFactor = replicas
				answer.Configs = []kmsg.CreateTopicsResponseTopicConfig{{Name: minInsyncReplicas, Value: &insync}}
			}
			resp.Topics = append(resp.Topics, answer)
		}
		return resp, nil, true
	})
	return func(topic string) string {
		description, _ := created.LoadOrStore(topic, "none")
		return description.(string)
	}
}

func TestNewTopicsGetThreeReplicasAndTwoInSyncAsTheBrokersAllow(t *testing.T) {
	for name, tt := range map[string]struct {
		cluster          controller
		replicas, insync int // of the file
		want             string
	}{
		"Kafka's defaults":        {controller{brokers: 3, replicas: 1, insync: 1}, -1, 0, "3/2"},
		"many brokers":            {controller{brokers: 9, replicas: 2, insync: 1}, -1, 0, "3/2"},
		"two brokers":             {controller{brokers: 2, replicas: 1, insync: 1}, -1, 0, "2/1"},
		"one broker":              {controller{brokers: 1, replicas: 1, insync: 1}, -1, 0, "1/1"},
		"a default of three":      {controller{brokers: 3, replicas: 3, insync: 1}, -1, 0, "3/2"},
		"higher defaults":         {controller{brokers: 5, replicas: 5, insync: 3}, -1, 0, "5/3"},
		"too few for the default": {controller{brokers: 4, replicas: 5, insync: 3}, -1, 0, "none"},
		"unknown defaults":        {controller{brokers: 3, replicas: 1, insync: 1, hidesDefaults: true}, -1, 0, "3/2"},
		"fixed replicas":          {controller{brokers: 3, replicas: 2, insync: 1, fixed: "replicas"}, -1, 0, "2/1"},
		"fixed insync":            {controller{brokers: 3, replicas: 1, insync: 1, fixed: minInsyncReplicas}, -1, 0, "3/1"},
		"the file's insync":       {controller{brokers: 3, replicas: 1, insync: 1}, -1, 1, "3/1"},
		"the file's one replica":  {controller{brokers: 3, replicas: 1, insync: 1}, 1, 0, "1/1"},
		"the file's three":        {controller{brokers: 3, replicas: 1, insync: 1}, 3, 0, "3/2"},
		"the file's three of two": {controller{brokers: 2, replicas: 1, insync: 1}, 3, 0, "none"},
	} {
		t.Run(name, func(t *testing.T) {
			fake, topics := fakeCluster(t, nil)
			created := tt.cluster.install(fake)
			spec := TopicSpec{Partitions: 6, ReplicationFactor: int16(tt.replicas)}
			if tt.insync > 0 {
				spec.Config = map[string]string{minInsyncReplicas: strconv.Itoa(tt.insync)}
			}
			if _, err := topics.create(t.Context(), []string{"a", "b"}, spec, false); err != nil {
				t.Fatal(err)
			}
			o := StoreOptions{Topic: "position", ReplicationFactor: spec.ReplicationFactor, MinInsyncReplicas: tt.insync}
			if err := NewStore(topics.cl, o).create(t.Context(), false); (err != nil) != (tt.want == "none") {
				t.Errorf("the checkpoint topic: %v", err)
			}
			for _, topic := range []string{"a", "b", "position"} {
				if got := created(topic); got != tt.want {
					t.Errorf("%s has %s, want %s", topic, got, tt.want)
				}
			}
		})
	}
}

func TestANewTopicWaitsAWhileForAThirdBrokerThatTheClusterHasHad(t *testing.T) {
	fake, topics := fakeCluster(t, nil)
	created := (&controller{brokers: 2, replicas: 1, insync: 1}).install(fake)
	topics.noteReplicas([]kmsg.MetadataResponseTopicPartition{{Replicas: []int32{1, 2, 3}}})
	spec := TopicSpec{Partitions: 1, ReplicationFactor: -1}
	result, err := topics.create(t.Context(), []string{"a"}, spec, false)
	if err != nil || result.passing == nil || created("a") != "none" {
		t.Errorf("created %s: %+v, %v", created("a"), result, err)
	}
	topics.creator.shortSince.Store(new(time.Now().Add(-brokerRestart)))
	if _, err := topics.create(t.Context(), []string{"b"}, spec, false); err != nil || created("b") != "2/1" {
		t.Errorf("created %s after the wait: %v", created("b"), err)
	}
}

func TestADryRunShowsTheRaisedReplicas(t *testing.T) {
	fake, topics := fakeCluster(t, nil)
	(&controller{brokers: 3, replicas: 1, insync: 1}).install(fake)
	spec := TopicSpec{Partitions: 1, ReplicationFactor: -1}
	if _, err := topics.create(t.Context(), []string{"a"}, spec, true); err != nil {
		t.Fatal(err)
	}
	answer := topics.DryRun(spec)
	if setting := answer.Configs[minInsyncReplicas]; answer.ReplicationFactor != 3 || setting.MaybeValue() != "2" {
		t.Errorf("got %+v", answer)
	}
}

func TestAPrintedCommandHasTheSafeReplicas(t *testing.T) {
	written := map[string]string{minInsyncReplicas: "1"}
	for _, c := range []struct {
		spec    TopicSpec
		brokers int
		want    string
	}{
		{TopicSpec{ReplicationFactor: -1}, 1, ""},
		{TopicSpec{ReplicationFactor: -1}, 2, " --replication-factor 2"},
		{TopicSpec{ReplicationFactor: -1}, 5, " --replication-factor 3 --config min.insync.replicas=2"},
		{TopicSpec{ReplicationFactor: -1, Config: written}, 3, " --replication-factor 3 --config min.insync.replicas=1"},
		{TopicSpec{ReplicationFactor: 1}, 3, " --replication-factor 1"},
	} {
		if got := c.spec.ByHand(c.brokers).Flags(); got != c.want {
			t.Errorf("%+v on %d brokers: %q, want %q", c.spec, c.brokers, got, c.want)
		}
	}
}
