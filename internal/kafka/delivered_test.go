package kafka

import (
	"errors"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

func TestRecordsPastACheckpointShowThatLaterOnesAreLost(t *testing.T) {
	s := newShop(t, harness.Kafka(t))
	topics := []string{s.topic("missing"), s.topic("t")}
	load := func() (*Producer, checkpoint.Position) {
		p, cp := s.start()
		s.store.loaded.Timestamp = time.Unix(1, 0) // so that the search excludes nothing by time
		return p, cp.Position
	}
	want := func(what string, p *Producer, at checkpoint.Position, want Delivered) {
		t.Helper()
		if got, err := p.FindLost(s.context(), s.store, at, topics); got != want || err != nil {
			t.Errorf("%s: found %+v, %v; want %+v", what, got, err, want)
		}
	}
	p, _ := s.start()
	s.deliver(p, s.batch(ids(testTable(t), "1")...))
	p, first := load()
	want("nothing is lost", p, first, Delivered{})

	s.deliver(p, s.batch(ids(testTable(t), "2", "3")...))
	if err := p.WaitVisible(s.context()); err != nil {
		t.Fatal(err)
	}
	want("the store has an earlier checkpoint", p, first, Delivered{Topic: s.topic("t"), Commit: s.pos.CommitLSN, Seq: 1})
	if moved, err := s.store.Moved(s.context()); !moved || err != nil {
		t.Errorf("moved: %t, %v", moved, err)
	}
	var commits []checkpoint.LSN
	err := ReadCommits(s.context(), s.admin, topics, time.Unix(1, 0), s.pos.LSN, func(c checkpoint.LSN) {
		commits = append(commits, c)
	})
	if slices.Sort(commits); err != nil || !slices.Equal(commits, []checkpoint.LSN{first.CommitLSN, s.pos.CommitLSN, s.pos.CommitLSN}) {
		t.Errorf("read commits %v, %v", commits, err)
	}

	p, _ = s.start()
	p.Resume(checkpoint.Checkpoint{Position: first})
	rewind := s.newBatch()
	rewind.Advance(first, false)
	s.deliver(p, rewind)
	foreign := func() *kgo.Record {
		return &kgo.Record{Topic: s.topic("t"), Key: []byte("k"), Headers: []kgo.RecordHeader{
			{Key: "position", Value: checkpoint.AppendHeader(nil, s.pos.LSN, 0)},
		}}
	}
	if err := s.admin.ProduceSync(s.context(), foreign(), foreign()).FirstErr(); err != nil {
		t.Fatal(err)
	}
	p, at := load()
	want("a rewind, and another producer", p, at, Delivered{})
}

func TestTheSearchForLostCheckpointsIsPatientOnlyAfterAnElection(t *testing.T) {
	s := newLossShop(t)
	want := func(what string, want time.Duration) {
		t.Helper()
		s.restart()
		if got := s.store.lostPatience(); got != want {
			t.Errorf("%s: the limit is %s, want %s", what, got, want)
		}
	}
	s.moveLeaders(0)
	want("other topics have new leaders", lostTimeout)
	s.must(s.fake.MoveTopicPartition(s.checkpointTopic(), 0, 0))
	want("the checkpoint topic has a new leader", electedTimeout)
	s.deliverToAll("2")
	want("that leader has written a checkpoint", lostTimeout)
}

// Callers excuse a denial, so it must not stand for the failure of another topic.
func TestADeniedTopicDoesNotHideAnotherFailure(t *testing.T) {
	s := newLossShop(t)
	codes := map[string]int16{s.topic("a"): kerr.TopicAuthorizationFailed.Code, s.topic("b"): kerr.UnknownServerError.Code}
	s.fake.ControlKey(kmsg.ListOffsets.Int16(), func(r kmsg.Request) (kmsg.Response, error, bool) {
		s.fake.KeepControl()
		response := r.ResponseKind().(*kmsg.ListOffsetsResponse)
		for _, topic := range slices.Sorted(maps.Keys(codes)) {
			response.Topics = append(response.Topics, kmsg.ListOffsetsResponseTopic{
				Topic: topic, Partitions: []kmsg.ListOffsetsResponseTopicPartition{{ErrorCode: codes[topic]}},
			})
		}
		return response, nil, true
	})
	err := ReadCommits(s.context(), s.admin, keys(codes), time.Unix(1, 0), s.pos.LSN, func(checkpoint.LSN) {})
	if !errors.Is(err, kerr.UnknownServerError) {
		t.Errorf("got %v, want the failure of the second topic", err)
	}
}
