package main

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/walrelay/walrelay/internal/base/connect"
	"github.com/walrelay/walrelay/internal/dev/kafkaserver"
)

// markerFaults strike real brokers at the end of a transaction. Kafka 4.3 and 4.4 then drop markers (KAFKA-20734).
func markerFaults() []fault {
	return []fault{
		{name: "leaderless-commit", weight: crashWeight, do: leaderlessCommit, fits: streams},
		{name: "leaderless-abort", weight: crashWeight, do: leaderlessAbort, fits: streams},
		{name: "cluster-kill", weight: crashWeight, do: killCluster, fits: streams},
	}
}

// crashWeight is above clusterWeight, because these faults do not fit every world.
const crashWeight = 18

// gatherTime is how long a crash waits for more worlds to join.
const gatherTime = 12 * time.Second

// clusterCrash is one kill and restart of all nodes. That takes long, so the worlds that want one share it.
type clusterCrash struct {
	begun, disksFailed, over chan struct{}
	// Each world marks that it holds an EndTxn back, that it needs the nodes no more, and that it has sent that EndTxn.
	holding, ready, released sync.WaitGroup
	failDisks                bool
	err                      error // valid when over
}

// joinCrash returns the next crash. The caller must mark each of its wait groups.
func (c *sharedCluster) joinCrash(ctx context.Context, failDisks bool) *clusterCrash {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.next == nil {
		next := &clusterCrash{begun: make(chan struct{}), disksFailed: make(chan struct{}), over: make(chan struct{})}
		c.next = next
		go c.runCrash(ctx, next) // its worlds wait until it is over
	}
	c.next.holding.Add(1)
	c.next.ready.Add(1)
	c.next.released.Add(1)
	c.next.failDisks = c.next.failDisks || failDisks
	return c.next
}

func (c *sharedCluster) runCrash(ctx context.Context, k *clusterCrash) {
	defer close(k.over)
	c.turn.Lock()
	defer c.turn.Unlock()
	k.err = connect.Sleep(ctx, time.Duration(float64(gatherTime)*slowdown()))
	c.mu.Lock()
	c.next = nil
	c.mu.Unlock()
	c.faulted.Store(true)
	defer c.faulted.Store(false)
	close(k.begun)
	k.holding.Wait()
	if k.failDisks {
		k.err = errors.Join(k.err, c.FailDisks())
	}
	close(k.disksFailed)
	k.released.Wait()
	k.err = errors.Join(k.err, c.Crash(ctx))
}

// placeTopics draws which of the world's partitions will be on the disk that can fail.
func (w *world) placeTopics() {
	d := newDice(w.spec.Seed, 9)
	disks := map[kafkaserver.Disk]map[string][]int32{kafkaserver.FirstDisk: {}, kafkaserver.SecondDisk: {}}
	place := func(topic string, partition int32, percent int) {
		on := disks[kafkaserver.Disk(d.chance(percent))]
		on[topic] = append(on[topic], partition)
	}
	place(w.checkpointTopic(), 0, 30)
	for _, topic := range slices.Compact(slices.Sorted(slices.Values(w.topicsToCreate()))) {
		for partition := range int32(3) {
			place(topic, partition, 65)
		}
	}
	for disk, partitions := range disks {
		w.must(w.rig.cluster.Place(w.ctx, disk, partitions))
	}
}

// kafkaTransaction returns the state of the connector's transactional id; the zero value if the brokers do not answer.
func (w *world) kafkaTransaction() kadm.DescribedTransaction {
	ctx, cancel := context.WithTimeout(w.ctx, patience)
	defer cancel()
	described, err := w.kafka.admin.DescribeTransactions(ctx, w.transactionalID())
	if err != nil {
		w.note("describe the transaction: %v", err)
	}
	return described[w.transactionalID()]
}

// holdEndTxn stops a delivery of records before its EndTxn. It returns nil if there was none.
func (w *world) holdEndTxn() *hold {
	for range 3 {
		h := w.kafka.gate.holdEndTxns()
		w.write(3)
		if w.poll(patience, h.struck.Load) {
			if h.txn = w.kafkaTransaction(); len(h.txn.Topics) > 1 {
				return h
			}
		}
		w.write(3)
		h.end(false)
	}
	return nil
}

// lacksLeader reports whether a partition of the transaction has no leader.
func (w *world) lacksLeader(txn kadm.DescribedTransaction) (lacks bool) {
	topics, err := w.kafka.admin.ListTopics(w.ctx, txn.Topics.Topics()...)
	topics.EachPartition(func(p kadm.PartitionDetail) {
		if p.Leader < 0 && txn.Topics.Lookup(p.Topic, p.Partition) {
			lacks = true
		}
	})
	return err == nil && lacks
}

// duringCrash calls strike with an EndTxn that is held back. The nodes are killed when it has returned in all worlds.
func (w *world) duringCrash(d dice, failDisks bool, strike func(*hold) bool) (struck bool) {
	w.catchUp()
	k := w.rig.cluster.joinCrash(w.rig.ctx, failDisks)
	<-k.begun
	h := w.holdEndTxn()
	k.holding.Done()
	<-k.disksFailed
	struck = h != nil && strike(h)
	k.ready.Done()
	k.ready.Wait()
	if h != nil {
		h.end(false)
		w.sleep(time.Duration(d.IntN(5000)) * time.Microsecond)
	}
	k.released.Done()
	if d.chance(40) {
		w.killAll()
	}
	<-k.over
	w.must(k.err)
	if w.write(2); d.chance(40) { // an abort would take the records of a transaction that is still open with it
		killAtStep(w, d)
	}
	return w.catchUp() && struck
}

// endLeaderless calls end once a partition of the held transaction has no leader. It has struck if the coordinator has
// then decided on this outcome, "Commit" or "Abort".
func (w *world) endLeaderless(d dice, outcome string, end func(*hold, kadm.DescribedTransaction)) bool {
	return w.duringCrash(d, true, func(h *hold) bool {
		txn := w.kafkaTransaction()
		if txn.State != "Ongoing" || !w.wait(patience/2, func() bool { return w.lacksLeader(txn) }) {
			return false
		}
		end(h, txn)
		var now kadm.DescribedTransaction
		ended := w.wait(patience, func() bool {
			now = w.kafkaTransaction()
			return now.State != "Ongoing" || now.StartTimestamp != txn.StartTimestamp
		})
		w.note("without a leader, the transaction in %v became %s", txn.Topics.Sorted(), now.State)
		w.linger(d, time.Second)
		switch now.State {
		case "Empty": // the next instance has fenced
			return outcome == "Abort"
		case "Ongoing": // the next transaction
			return ended
		}
		return strings.HasSuffix(now.State, outcome)
	})
}

func leaderlessCommit(w *world, d dice) bool {
	return w.endLeaderless(d, "Commit", func(h *hold, _ kadm.DescribedTransaction) { h.end(false) })
}

// leaderlessAbort kills walrelay in a delivery. The next instance aborts it, or else this program does, as Kafka would
// after the timeout.
func leaderlessAbort(w *world, d dice) bool {
	return w.endLeaderless(d, "Abort", func(h *hold, txn kadm.DescribedTransaction) {
		w.killAll()
		h.end(true)
		if d.chance(50) {
			w.replenish()
			if w.wait(patience/4, func() bool { return w.kafkaTransaction().State != "Ongoing" }) {
				return
			}
		}
		req := kmsg.NewPtrEndTxnRequest()
		req.TransactionalID, req.ProducerID, req.ProducerEpoch = txn.TxnID, txn.ProducerID, txn.ProducerEpoch
		if _, err := req.RequestWith(w.ctx, w.kafka.client); err != nil {
			w.note("abort the transaction: %v", err)
		}
	})
}

// killCluster kills all nodes within milliseconds of an EndTxn. That seldom splits the transaction, so this program
// does it half of the time.
func killCluster(w *world, d dice) bool {
	return w.duringCrash(d, false, func(h *hold) bool {
		if d.chance(50) {
			w.killAll()
			h.end(true)
			w.commitPartly(d, h.txn)
		}
		return true
	})
}

// commitPartly writes commit markers to some partitions, as a coordinator does whose decision is lost afterwards.
func (w *world) commitPartly(d dice, txn kadm.DescribedTransaction) {
	described, err := w.kafka.admin.DescribeProducers(w.ctx, txn.Topics)
	if err != nil { // another world has failed the disks
		w.note("describe the producers: %v", err)
	}
	for _, p := range described.SortedProducers() {
		if p.ProducerID != txn.ProducerID || p.ProducerEpoch != txn.ProducerEpoch || d.chance(50) {
			continue
		}
		m := kadm.TxnMarkers{
			ProducerID: p.ProducerID, ProducerEpoch: p.ProducerEpoch, Commit: true, CoordinatorEpoch: max(p.CoordinatorEpoch, 0),
		}
		m.Topics.Add(p.Topic, p.Partition)
		_, err := w.kafka.admin.WriteTxnMarkers(w.ctx, m)
		w.note("sent a commit marker to partition %d of %s; error: %v", p.Partition, p.Topic, err)
	}
}
