package connector

import (
	"maps"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestAServiceThatListsWrongOperationsIsNotBelieved(t *testing.T) {
	const (
		describe = 1 << kmsg.ACLOperationDescribe
		all      = describe | 1<<kmsg.ACLOperationRead | 1<<kmsg.ACLOperationWrite
	)
	for onCheckpoint, want := range map[int32][]string{all: {"hidden", "rows"}, describe: {"hidden"}} {
		broker, err := kfake.NewCluster(kfake.NumBrokers(1))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(broker.Close)
		broker.ControlKey(kmsg.Metadata.Int16(), func(r kmsg.Request) (kmsg.Response, error, bool) {
			broker.KeepControl()
			req := r.(*kmsg.MetadataRequest)
			resp := req.ResponseKind().(*kmsg.MetadataResponse)
			for _, asked := range req.Topics {
				topic := kmsg.MetadataResponseTopic{Topic: asked.Topic, AuthorizedOperations: describe}
				switch *asked.Topic {
				case "checkpoint":
					topic.AuthorizedOperations = onCheckpoint
				case "hidden":
					topic.ErrorCode = kerr.TopicAuthorizationFailed.Code
				case "missing":
					topic.ErrorCode = kerr.UnknownTopicOrPartition.Code
				}
				resp.Topics = append(resp.Topics, topic)
			}
			return resp, nil, req.IncludeTopicAuthorizedOperations
		})
		var s Spec
		s.Kafka.Brokers, s.Checkpoint.Topic = broker.ListenAddrs(), "checkpoint"
		k, err := s.LazyKafka()
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(k.Close)
		denied, err := k.Topics.Unwritable(t.Context(), []string{"rows", "hidden", "missing"})
		if got := slices.Sorted(maps.Keys(denied)); err != nil || !slices.Equal(got, want) {
			t.Errorf("with the operations %b on the checkpoint topic: denied %v, %v; want %v", onCheckpoint, got, err, want)
		}
	}
}
