package kafka

import (
	"context"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/internal/dev/kafkaserver"
)

// splitShop has delivered row 1, and was killed before it committed rows 2 and 3, and row 4 of another topic.
type splitShop struct {
	*dropShop
	other           string // no committed checkpoint lists it
	before          checkpoint.LSN
	version2        bool // of transactions
	sameCoordinator bool // as on a single node that has lost the end of its logs
}

func newSplitShop(t *testing.T, markers *kafkaserver.MarkerFilter, config map[string]string) *splitShop {
	s := &splitShop{dropShop: newDropShop(t, markers)}
	s.other, s.before = s.topic("u"), s.pos.LSN
	spec := TopicSpec{Partitions: 1, ReplicationFactor: -1, Create: true, Config: config}
	s.must(s.catalog.Ensure(s.context(), []string{s.other}, spec))
	u := relationOf(t, "u", "id bigint", "n bigint", "v text")
	s.dieBeforeCommit(s.batch(append(ids(testTable(t), "2", "3"), ids(u, "4")...)...))
	h, err := readHistory(s.context(), s.store)
	s.must(err)
	s.version2 = h.endsEpoch
	return s
}

// commitOnly acts as a coordinator that sends some commit markers, and whose successor knows of no commit.
func (s *splitShop) commitOnly(topics ...string) {
	s.t.Helper()
	described, err := kadm.NewClient(s.admin).DescribeTransactions(s.context(), s.name)
	s.must(err)
	m := kmsg.NewWriteTxnMarkersRequestMarker()
	m.ProducerID, m.ProducerEpoch, m.Committed = described[s.name].ProducerID, described[s.name].ProducerEpoch, true
	if !s.sameCoordinator {
		m.CoordinatorEpoch = s.markers.ReplaceCoordinator(m.ProducerID)
	}
	if s.version2 {
		m.ProducerEpoch++
	}
	for _, topic := range topics {
		m.Topics = []kmsg.WriteTxnMarkersRequestMarkerTopic{{Topic: topic, Partitions: []int32{0}}}
		resp, err := (&kmsg.WriteTxnMarkersRequest{Markers: []kmsg.WriteTxnMarkersRequestMarker{m}}).RequestWith(s.context(), s.admin)
		s.must(err)
		s.must(kerr.ErrorForCode(resp.Markers[0].Topics[0].Partitions[0].ErrorCode))
	}
}

func (s *splitShop) dieWhileCompleting() {
	s.t.Helper()
	p := s.newProducer()
	s.killAt(p, kmsg.EndTxn, p.Fence)
}

// wantWhole requires that consumers get the transaction once, however often the connector starts.
func (s *splitShop) wantWhole() {
	s.t.Helper()
	s.restart()
	s.wantPosition(s.pos.LSN)
	s.commitOnly()
	s.restart()
	s.deliver(s.p, s.row("5"))
	s.restart()
	s.want("1", "2", "3", "5")
	s.wantIDs(s.other, "4")
}

func (s *splitShop) wantRefusal(texts ...string) {
	s.t.Helper()
	err := s.newProducer().Fence(s.context())
	for _, text := range texts {
		if !checkpoint.IsRefusal(err) || !strings.Contains(err.Error(), text) {
			s.t.Fatalf("error %v, want a refusal with %q", err, text)
		}
	}
}

func TestASplitTransactionIsCompleted(t *testing.T) {
	markers := startFilteredBroker(t)
	for name, run := range splitsThatAreCompleted() {
		t.Run(name, func(t *testing.T) {
			s := newSplitShop(t, markers, nil)
			run(s)
			s.wantWhole()
		})
	}
	for name, run := range otherSplits() {
		t.Run(name, func(t *testing.T) { run(newSplitShop(t, markers, nil)) })
	}
	t.Run("with the broker's timestamps", func(t *testing.T) {
		s := newSplitShop(t, markers, map[string]string{"message.timestamp.type": "LogAppendTime"})
		s.commitOnly(s.rows)
		if s.version2 {
			s.wantWhole()
		} else {
			s.wantRefusal("can read 2 of its 3 records: LogAppendTime")
		}
	})
}

func splitsThatAreCompleted() map[string]func(*splitShop) {
	return map[string]func(*splitShop){
		"one topic is committed":                    func(s *splitShop) { s.commitOnly(s.rows) },
		"a new topic is committed":                  func(s *splitShop) { s.commitOnly(s.other) },
		"the checkpoint is committed":               func(s *splitShop) { s.commitOnly(s.checkpointTopic()) },
		"only the checkpoint is aborted":            func(s *splitShop) { s.commitOnly(s.rows, s.other) },
		"only one topic is aborted":                 func(s *splitShop) { s.commitOnly(s.checkpointTopic(), s.other) },
		"only the coordinator has aborted":          func(s *splitShop) { s.commitOnly(s.checkpointTopic(), s.rows, s.other) },
		"aborted before the start":                  func(s *splitShop) { s.commitOnly(s.rows); s.eraseOutcome() },
		"a new topic's abort is dropped":            func(s *splitShop) { s.commitOnly(s.rows); s.markers.Drop(s.other, 1) },
		"a listed topic's abort is dropped":         func(s *splitShop) { s.commitOnly(s.other); s.markers.Drop(s.rows, 1) },
		"killed while completing the rest":          func(s *splitShop) { s.commitOnly(s.rows); s.dieWhileCompleting() },
		"killed while completing the topics":        func(s *splitShop) { s.commitOnly(s.checkpointTopic()); s.dieWhileCompleting() },
		"a topic is committed, without an election": func(s *splitShop) { s.sameCoordinator = true; s.commitOnly(s.rows) },
		"the checkpoint is committed, without an election": func(s *splitShop) {
			s.sameCoordinator = true
			s.commitOnly(s.checkpointTopic())
		},
		"the completion is split too": func(s *splitShop) {
			s.commitOnly(s.checkpointTopic())
			s.dieWhileCompleting()
			s.commitOnly(s.rows)
		},
		"the completion's commit is dropped": func(s *splitShop) {
			s.commitOnly(s.other)
			s.eraseOutcome()
			s.markers.Drop(s.rows, 1)
		},
		"Read is allowed after the refusal": func(s *splitShop) {
			s.setRead(false)
			s.commitOnly(s.other)
			s.wantRefusal("can read 1 of its 3 records", "allow Read and Write on "+s.rows)
			s.setRead(true)
		},
	}
}

func otherSplits() map[string]func(*splitShop) {
	return map[string]func(*splitShop){
		"a whole abort stays aborted": func(s *splitShop) {
			s.commitOnly()
			s.restart()
			s.wantPosition(s.before)
			s.want("1")
			s.wantIDs(s.other)
		},
		"aborted records without a checkpoint are not those of the last commit": func(s *splitShop) {
			s.restart()
			s.deliver(s.p, s.row("5"))
			s.must(s.p.client.BeginTransaction())
			s.p.produce(s.context(), s.row("6"), s.p.nextTimestamp())
			s.p.client.Produce(s.context(), &kgo.Record{Topic: s.checkpointTopic(), Key: []byte("request/1")}, nil)
			s.must(s.p.client.Flush(s.context()))
			s.commitOnly()
			s.restart()
			s.want("1", "5")
		},
		"the completing producer delivers": func(s *splitShop) {
			s.commitOnly(s.other)
			s.restart()
			s.deliver(s.p, s.row("5"))
			s.want("1", "2", "3", "5")
			s.wantCopied(s.context(), s.rows)
		},
		"another producer's open transaction hides nothing": func(s *splitShop) {
			commit := s.beginForeign()
			s.commitOnly(s.other)
			s.restart()
			commit()
			s.want("1", "9", "2", "3")
		},
		"without Read and without proof, the log warns": func(s *splitShop) {
			s.setRead(false)
			s.commitOnly()
			s.restart()
			if s.wantPosition(s.before); !strings.Contains(s.log.String(), `"warn","cause":"an ACL is missing (`+s.rows) {
				s.t.Errorf("log: %s", &s.log)
			}
		},
		"another producer's timestamps hide nothing": func(s *splitShop) {
			s.restart()
			early := &kgo.Record{Topic: s.rows, Key: []byte("9"), Timestamp: time.Now().Add(30 * time.Minute)}
			s.must(s.admin.ProduceSync(s.context(), early).FirstErr())
			s.dieBeforeCommit(s.row("5"))
			s.commitOnly(s.checkpointTopic())
			s.restart()
			s.want("1", "9", "5")
		},
		"a first delivery, with a state record, is split twice": func(s *splitShop) {
			s.restart()
			s.dieBeforeCommit(s.row("5"))
			s.commitOnly(s.checkpointTopic())
			s.dieWhileCompleting()
			s.commitOnly(s.rows)
			s.restart()
			s.want("1", "5")
		},
		"all aborted records are gone": func(s *splitShop) {
			s.commitOnly(s.checkpointTopic(), s.other)
			s.deleteRowsBefore(4)
			if s.restart(); !strings.Contains(s.log.String(), string(cleaned)) {
				s.t.Errorf("log: %s", &s.log)
			}
		},
		"records are gone": func(s *splitShop) {
			s.commitOnly(s.other)
			s.deleteRowsBefore(3)
			s.wantRefusal("can read 2 of its 3 records", "--lsn "+s.pos.LSN.String())
			s.confirmLoss("can read 2 of its 3 records")
			s.restart()
			s.wantPosition(s.pos.LSN)
			s.want("3")
		},
	}
}

// deleteRowsBefore lets Kafka abort the rest first. Rows 2 and 3 have the offsets 2 and 3.
func (s *splitShop) deleteRowsBefore(offset int64) {
	s.t.Helper()
	s.eraseOutcome()
	var before kadm.Offsets
	before.AddOffset(s.rows, 0, offset, -1)
	deleted, err := kadm.NewClient(s.admin).DeleteRecords(s.context(), before)
	s.must(err)
	s.must(deleted.Error())
}

// wantCopied requires that the aborted row 2 and its copy have the same bytes.
func (s *splitShop) wantCopied(ctx context.Context, topic string) {
	s.t.Helper()
	ends, err := listOffsets(ctx, s.admin, []topicPartition{{topic, 0}}, latest, readUncommitted)
	s.must(err)
	reader := NewPartitionReader(s.admin, topic, 0, fetchBytes)
	reader.isolation = readUncommitted
	var all []kgo.Record
	s.must(reader.Read(ctx, 0, ends[topicPartition{topic, 0}], func(records []*kgo.Record) error {
		for _, r := range records {
			all = append(all, kgo.Record{Key: r.Key, Value: r.Value, Headers: r.Headers})
		}
		return nil
	}))
	if !reflect.DeepEqual(all[1], all[3]) {
		s.t.Errorf("the copy is %v, want %v", all[3], all[1])
	}
}

func TestAStampCountsTheRecordsOfItsTransaction(t *testing.T) {
	s := newShop(t, harness.Kafka(t))
	p, _ := s.start()
	p.stamped = time.Now().Add(time.Minute).UnixMilli() // the clock was set back
	s.deliver(p, s.batch(ids(testTable(t), "1")...))
	s.deliver(p, s.batch(ids(testTable(t), "2", "3")...))
	p, cp := s.start()
	p.leftovers.start.listed = cp.Partitions
	found, ok := stampOf(s.store.loaded)
	last := attempt{stamp: found, checkpoints: []*kgo.Record{s.store.loaded}, committed: true}
	c, err := p.leftovers.takeCensus(s.context(), last, 0)
	if err != nil || c.obstacles[s.topic("t")] != tooSlow {
		t.Fatalf("without time: census %+v; error %v", c, err)
	}
	c, err = p.leftovers.takeCensus(s.context(), last, time.Minute)
	if err != nil || !ok || c.records != 2 || c.visible != 2 || c.isSplit() {
		t.Fatalf("census %+v; error %v", c, err)
	}
	s.store.loaded.ProducerID++
	if _, ok := stampOf(s.store.loaded); ok {
		t.Error("a mirror's copy counts as stamped")
	}
}

func TestACensusWaitsOnlyForFailuresThatPass(t *testing.T) {
	if harness.KafkaIsReal() {
		t.Skip("real brokers cannot be made to answer so")
	}
	for failure, want := range map[*kerr.Error]int{kerr.OffsetNotAvailable: 1, kerr.UnsupportedForMessageFormat: 0} {
		t.Run(failure.Message, func(t *testing.T) {
			t.Parallel()
			s := newShop(t, harness.Kafka(t))
			p, _ := s.start()
			s.deliver(p, s.batch(ids(testTable(t), "1")...))
			p, cp := s.start()
			p.leftovers.start.listed = cp.Partitions
			trouble := &Trouble{}
			p.leftovers.o.Client.Trouble = trouble
			fake := s.kafka.Fake()
			fake.ControlKey(kmsg.ListOffsets.Int16(), func(req kmsg.Request) (kmsg.Response, error, bool) {
				fake.KeepControl()
				resp := req.ResponseKind().(*kmsg.ListOffsetsResponse)
				resp.Topics = []kmsg.ListOffsetsResponseTopic{{
					Topic: s.topic("t"), Partitions: []kmsg.ListOffsetsResponseTopicPartition{{ErrorCode: failure.Code}},
				}}
				trouble.mu.Lock()
				defer trouble.mu.Unlock()
				return resp, nil, trouble.failure == "" // until the census reports its wait
			})
			found, _ := stampOf(s.store.loaded)
			last := attempt{stamp: found, checkpoints: []*kgo.Record{s.store.loaded}, committed: true}
			if c, err := p.leftovers.awaitCensus(s.context(), last, time.Minute); err != nil || c.visible != want {
				t.Fatalf("census %+v; error %v", c, err)
			}
		})
	}
}
