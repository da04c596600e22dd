package kafka

import (
	"context"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/router"
)

// lostNode leads every table's topic of a lossShop at first.
const lostNode = 2

// lossShop has three brokers, and has delivered row 1 of each table.
type lossShop struct {
	dropShop
	fake   *kfake.Cluster
	tables []string
}

// threeBrokers always uses kfake, which replaces a broker at once.
func threeBrokers(t *testing.T) (*kfake.Cluster, *harness.Cluster) {
	fake, err := kfake.NewCluster(kfake.NumBrokers(3))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(fake.Close)
	t.Setenv("WALRELAY_TEST_KAFKA", strings.Join(fake.ListenAddrs(), ","))
	return fake, harness.Kafka(t)
}

func newLossShop(t *testing.T) *lossShop {
	fake, cluster := threeBrokers(t)
	s := &lossShop{dropShop{shop: newShop(t, cluster)}, fake, []string{"a", "b", "c", "d"}}
	for _, table := range s.tables {
		spec := TopicSpec{Partitions: 1, ReplicationFactor: -1, Create: true}
		s.must(s.catalog.Ensure(s.context(), []string{s.topic(table)}, spec))
	}
	s.moveLeaders(lostNode)
	s.restart()
	s.deliverToAll("1")
	return s
}

func (s *lossShop) moveLeaders(node int32) {
	for _, table := range s.tables {
		s.must(s.fake.MoveTopicPartition(s.topic(table), 0, node))
	}
}

func (s *lossShop) rowOf(table, id string) *router.Batch {
	relation := testTable(s.t)
	relation.Name, relation.OID = table, uint32(table[0])
	return s.batch(ids(relation, id)...)
}

func (s *lossShop) deliverToAll(id string) {
	for _, table := range s.tables {
		s.deliver(s.p, s.rowOf(table, id))
	}
}

// Each such request waits for a timeout if the former leader is frozen.
func TestMarkersAreNotAskedOfAFormerLeader(t *testing.T) {
	s := newLossShop(t)
	fake := s.fake
	s.moveLeaders(0)
	s.must(fake.MoveTopicPartition(s.checkpointTopic(), 0, 0))
	var former, current atomic.Int64
	fake.ControlKey(kmsg.ListOffsets.Int16(), func(kmsg.Request) (kmsg.Response, error, bool) {
		if fake.CurrentNode() == 0 {
			current.Add(1)
		} else {
			former.Add(1)
		}
		return nil, nil, false
	})
	s.p.client.ForceMetadataRefresh() // as after its first failed request
	harness.WaitFor(t, "the producing client to know the leaders", time.Minute, func() (bool, error) {
		for _, table := range s.tables {
			if leader, _, err := s.p.client.PartitionLeader(s.topic(table), 0); leader != 0 {
				return false, err
			}
		}
		leader, _, err := s.p.client.PartitionLeader(s.checkpointTopic(), 0)
		return leader == 0, err
	})
	s.deliverToAll("2")
	if former.Load() > 0 || current.Load() < int64(len(s.tables)) {
		t.Errorf("former leaders got %d requests for offsets, and the current one %d", former.Load(), current.Load())
	}
}

func TestDeliveryFollowsABrokerToItsNewAddress(t *testing.T) {
	s := newLossShop(t)
	fake := s.fake
	s.must(fake.RemoveNode(lostNode))
	_, _, err := fake.AddNode(lostNode, 0)
	s.must(err)
	s.moveLeaders(lostNode)
	s.faults.cutAll() // kfake keeps the connections of a removed broker open
	s.deliverToAll("2")
	for _, table := range s.tables {
		s.wantIDs(s.topic(table), "1", "2")
	}
}

func TestAReaderLeavesABrokerThatIsGone(t *testing.T) {
	s := newLossShop(t)
	reader := NewPartitionReader(s.admin, s.topic("a"), 0, 1<<20)
	s.must(s.fake.RemoveNode(lostNode))
	reloadBrokers(s.context(), s.admin)
	reader.leader, reader.lookedUp, s.store.leader = lostNode, true, lostNode
	read := 0
	s.must(reader.Read(s.context(), 0, 1, func(records []*kgo.Record) error {
		read += len(records)
		return nil
	}))
	if read != 1 {
		t.Errorf("read %d records, want 1", read)
	}
	_, _, err := s.store.fetch(s.context(), 0, readCommitted, false)
	s.must(err)
}

// frozenConn drops the requests once frozen is set.
type frozenConn struct {
	net.Conn
	frozen  *atomic.Bool
	dropped *atomic.Int64
}

func (c frozenConn) Write(p []byte) (int, error) {
	if !c.frozen.Load() {
		return c.Conn.Write(p)
	}
	c.dropped.Add(1)
	return len(p), nil
}

func TestNoClientWaitsForAFrozenBrokerThatKafkaHasRemoved(t *testing.T) {
	fake, cluster := threeBrokers(t)
	var frozen atomic.Bool
	var dropped atomic.Int64
	dial := func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, network, addr)
		if err != nil || addr != cluster.Brokers()[lostNode] {
			return conn, err
		}
		return frozenConn{conn, &frozen, &dropped}, nil
	}
	noTimeout := kgo.RequestTimeoutOverhead(15 * time.Minute)
	topics := NewTopics(cluster.Client(t, kgo.Dialer(dial), noTimeout))
	options := ClientOptions{Brokers: cluster.Brokers(), Dial: dial}
	producing, err := topics.newProducerClient(options, kgo.NoCompression(), 1, noTimeout)
	if err != nil {
		t.Fatal(err)
	}
	defer producing.Close()
	clients := []*kgo.Client{topics.cl, producing}
	for _, cl := range clients {
		if _, err := cl.Broker(lostNode).Request(t.Context(), metadataRequest()); err != nil {
			t.Fatal(err)
		}
	}
	frozen.Store(true)
	var released atomic.Int64
	for _, cl := range clients {
		go func() {
			if _, err := cl.Broker(lostNode).Request(t.Context(), metadataRequest()); transient(err) {
				released.Add(1)
			}
		}()
	}
	waitForBoth := func(what string, n *atomic.Int64) {
		harness.WaitFor(t, "both requests to "+what, time.Minute, func() (bool, error) { return n.Load() >= 2, nil })
	}
	waitForBoth("be sent", &dropped)
	stop := topics.brokers.start(t.Context())
	defer stop()
	if err := fake.RemoveNode(lostNode); err != nil {
		t.Fatal(err)
	}
	waitForBoth("end", &released)
}
