package kafka

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/connect"
	"github.com/walrelay/walrelay/internal/base/testhook"
	"github.com/walrelay/walrelay/router"
)

// ErrFenced means that this producer's epoch has ended, and its open transaction will never be visible. Either
// another producer initialised the transactional id, or the broker timed out the transaction.
var ErrFenced = errors.New("producer is fenced")

// ErrUnknownOutcome means that the transaction may or may not have committed.
//
// Invariant 5 (unknown outcome means start over): the caller closes the stream and reloads the checkpoint. It never
// guesses, and never resends the batch.
var ErrUnknownOutcome = errors.New("outcome of the Kafka transaction is not known")

// ProducerOptions configures a Producer.
type ProducerOptions struct {
	Client             ClientOptions
	TransactionalID    string
	TransactionTimeout time.Duration
	Compression        kgo.CompressionCodec
	CheckpointTopic    string
	MaxRecords         int // per batch
	Logger             zerolog.Logger
	OnDelivery         DeliveryHook
	// OnUnchecked, if not nil, is called if a split cannot be ruled out after an election.
	OnUnchecked func(question, cause string)
}

// DeliveryHook may be nil. It is called after each attempt to deliver a batch. It must not block or keep the batch.
type DeliveryHook func(b *router.Batch, began time.Time, err error)

// Producer delivers each batch and its checkpoint in one Kafka transaction. Only the current epoch may write, so
// every session needs a new Producer. It is not safe for concurrent use.
type Producer struct {
	o       ProducerOptions
	client  *kgo.Client
	catalog *Topics
	watch   *topicWatch
	metrics *Metrics
	log     *checkpoint.Log

	// These are reused from batch to batch.
	records []kgo.Record
	headers []kgo.RecordHeader
	layout  layout

	topics  map[*router.Topic]int // records per topic in the current batch; counted after the commit
	names   []string
	stamped int64         // the last transaction's timestamp, in milliseconds
	ended   time.Time     // when the last transaction ended
	endTxn  time.Duration // how long its EndTxn took
	markers *markerWaiter
	results produceResults
	endTxns endTxnCounter
	dropped droppedRequests

	usedOnce  usedOnce
	leftovers *leftovers
	unproved  firstOffsets // the partitions of the last transaction whose markers were not seen yet
}

// NewProducer returns a Producer. Call Fence, then Resume, then Deliver.
func NewProducer(o ProducerOptions, catalog *Topics, m *Metrics) (*Producer, error) {
	l, err := newLeftovers(o, catalog, m)
	if err != nil {
		return nil, err
	}
	p := &Producer{
		o: o, catalog: catalog, metrics: m, topics: map[*router.Topic]int{}, usedOnce: newUsedOnce(),
		leftovers: l, unproved: firstOffsets{}, markers: newMarkerWaiter(l.coordinator.markersPending),
		watch: newTopicWatch(catalog),
	}
	if p.client, err = p.newClient(forDelivery); err != nil {
		l.cl.Close()
		return nil, err
	}
	go p.watch.run(l.cl.Context(), o.Logger) // until Close
	return p, nil
}

func (p *Producer) newClient(use purpose) (*kgo.Client, error) {
	return p.catalog.newProducerClient(p.o.Client, p.o.Compression, p.o.MaxRecords,
		kgo.TransactionalID(p.o.TransactionalID),
		kgo.TransactionTimeout(time.Duration(use.timeout(p.o.TransactionTimeout))*time.Millisecond),
		kgo.WithHooks(&p.endTxns, &p.dropped),
		kgo.ConcurrentTransactionsBackoff(2*time.Millisecond),
		kgo.RetryBackoffFn(retryBackoff),
	)
}

// Close closes the clients. The next Fence aborts any open transaction.
func (p *Producer) Close() {
	p.client.Close()
	p.leftovers.cl.Close()
}

// Resume sets the checkpoint that deliveries continue from.
func (p *Producer) Resume(cp checkpoint.Checkpoint) {
	p.log = checkpoint.NewLog(cp)
	p.catalog.SetKeyPartitions(cp.KeyCounts())
}

// produceResults collects the results of the records of one transaction.
type produceResults struct {
	mu          sync.Mutex
	err         error
	failed      atomic.Int64
	acked       atomic.Int64
	stateOffset int64
}

func (a *produceResults) reset() {
	a.err, a.stateOffset = nil, checkpoint.StateInSameTxn
	a.failed.Store(0)
	a.acked.Store(0)
}

func (a *produceResults) promise(r *kgo.Record, err error) {
	if err == nil {
		a.acked.Add(1)
		return
	}
	a.failed.Add(1)
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.err == nil {
		a.err = fmt.Errorf("produce to topic %s, partition %d: %w", r.Topic, r.Partition, err)
	}
}

// Deliver writes the batch's records and then the checkpoint cp in one Kafka transaction. If it returns nil, both
// are committed and cp may be confirmed.
//
// After any error the Producer is unusable, and only the checkpoint shows whether the transaction has committed.
// ErrFenced means that the epoch has ended.
//
// It returns once every partition has the commit marker. The caller can fill the next batch until then. A call that
// follows within SettleTime may cost one more request.
//
// Invariant 2 (records and checkpoint commit together).
func (p *Producer) Deliver(ctx context.Context, b *router.Batch, cp *checkpoint.Checkpoint) error {
	stopWatch := p.catalog.brokers.start(ctx)
	defer stopWatch()
	return p.transact(ctx, b, cp)
}

// RoundTrip returns about the shortest recent time of a commit, or 0 before the first.
func (p *Producer) RoundTrip() time.Duration { return p.markers.roundTrip }

// Partitions returns the number of partitions that the last batch has gone to.
func (p *Producer) Partitions() int { return p.layout.partitions }

// transact runs the Kafka transaction of Deliver.
func (p *Producer) transact(ctx context.Context, b *router.Batch, cp *checkpoint.Checkpoint) (err error) {
	if p.o.OnDelivery != nil {
		defer func(began time.Time) { p.o.OnDelivery(b, began, err) }(time.Now())
	}
	if err := p.refreshTopics(ctx, b, cp); err != nil {
		return err
	}
	if err := p.recheck(ctx); err != nil {
		return err
	}
	if err := p.checkNewPartitions(ctx); err != nil {
		return err
	}
	testhook.KillAt(testhook.BatchFilled)
	id, epoch, err := p.client.ProducerID(ctx)
	if err != nil {
		return fmt.Errorf("begin Kafka transaction: %w", classifyKafka(err))
	}
	if err := p.markers.wait(ctx, producerEpoch{id, epoch}); err != nil { // the broker waits instead
		p.o.Logger.Debug().Err(err).Msg("cannot wait for transaction markers; latency may be higher")
	}
	p.client.PurgeTopicsFromProducing(p.usedOnce.begin(p.names, producerEpoch{id, epoch})...)
	if err := p.client.BeginTransaction(); err != nil {
		return fmt.Errorf("begin Kafka transaction: %w", classifyKafka(err))
	}
	testhook.KillAt(testhook.Begun)
	p.results.reset()
	p.dropped.n.Store(0)
	deadline := time.Now().Add(p.o.TransactionTimeout)
	now := p.nextTimestamp()
	n := p.produce(ctx, b, now)
	if testhook.KillArmed(testhook.RecordsAcked) {
		// Flush only for the test that kills the process here. Normally records and checkpoint share requests.
		if err := p.client.Flush(ctx); err != nil {
			return p.abort(err)
		}
		testhook.KillAt(testhook.RecordsAcked)
	}
	p.log.SetProducer(id)
	records, err := p.log.Records(cp)
	if err != nil {
		return p.abort(err)
	}
	checkpoints := make([]kgo.Record, len(records))
	for i, r := range records {
		n++
		checkpoints[i] = kgo.Record{Topic: p.o.CheckpointTopic, Key: r.Key, Value: r.Value}
		if string(r.Key) == checkpoint.KeyPosition {
			checkpoints[i].Headers = stamp{producer: id, millis: now.UnixMilli(), records: len(p.records)}.headers()
		}
		p.client.Produce(ctx, &checkpoints[i], p.checkpointPromise(r.Key))
	}
	if err := p.dropped.flush(ctx, p.client, deadline); err != nil {
		return p.abort(fmt.Errorf("flush Kafka transaction: %w", err))
	}
	if err := p.checkAcks(n); err != nil {
		return p.abort(err)
	}
	testhook.KillAt(testhook.CheckpointAcked)
	clear(p.unproved)
	p.unproved.add(p.records)
	p.unproved.add(checkpoints)
	if err := p.awaitListed(ctx); err != nil {
		return p.abort(err)
	}
	if err := p.commit(ctx, id, epoch); err != nil {
		return err
	}
	testhook.KillAt(testhook.Committed)
	p.log.Committed(p.results.stateOffset)
	p.count(b)
	if err := p.proveMarkers(ctx, id, b.Bytes()); err != nil {
		return err
	}
	p.markers.proved(producerEpoch{id, epoch}, b.Bytes(), p.endTxn)
	return nil
}

// WaitVisible waits until the last delivery is visible to read_committed consumers. Its markers are written, but
// another producer's open transaction can hide it. Use it at the end of a run, because the user may read the topics
// immediately. An error only means that visibility was not confirmed.
func (p *Producer) WaitVisible(ctx context.Context) error {
	admin := kadm.NewClient(p.client)
	names := append([]string{p.o.CheckpointTopic}, p.names...)
	for {
		ends, err := admin.ListEndOffsets(ctx, names...)
		if err != nil {
			return fmt.Errorf("read end offsets: %w", err)
		}
		stable, err := admin.ListCommittedOffsets(ctx, names...)
		if err != nil {
			return fmt.Errorf("read stable offsets: %w", err)
		}
		behind := false
		ends.Each(func(end kadm.ListedOffset) {
			at, ok := stable.Lookup(end.Topic, end.Partition)
			behind = behind || !ok || at.Offset < end.Offset
		})
		if !behind {
			return nil
		}
		if err := connect.Sleep(ctx, 5*time.Millisecond); err != nil {
			return err
		}
	}
}

// checkAcks verifies that all n records of the transaction, including the checkpoint, were acknowledged.
func (p *Producer) checkAcks(n int) error {
	if p.results.failed.Load() > 0 {
		return classifyKafka(p.results.err)
	}
	if got := p.results.acked.Load(); got != int64(n) {
		return fmt.Errorf("%d of %d records are acknowledged after a flush", got, n)
	}
	return nil
}

// commit commits the transaction. Two behaviours of the client must be ruled out first:
//
//   - It silently aborts a transaction without acknowledged records. checkAcks rules that out.
//   - It recovers from a lost epoch by getting a new one, which aborts earlier writes. That is checked here.
func (p *Producer) commit(ctx context.Context, id int64, epoch int16) error {
	nowID, nowEpoch, err := p.client.ProducerID(ctx)
	if err != nil {
		return p.abort(fmt.Errorf("commit Kafka transaction: %w", classifyKafka(err)))
	}
	if nowID != id || nowEpoch != epoch {
		return p.abort(fmt.Errorf("commit Kafka transaction: "+
			"producer id changed from %d:%d to %d:%d during the transaction", id, epoch, nowID, nowEpoch))
	}
	waitForPoll := p.pollDuringCommit(ctx)
	defer waitForPoll()
	// The client repeats an EndTxn for as long as its context lasts. Invariant 5 starts over instead.
	endCtx, cancel := context.WithTimeout(ctx, max(p.o.TransactionTimeout, requestTimeoutAt(p.o.Client.Brokers)))
	defer cancel()
	began := time.Now()
	if err := p.client.EndTransaction(endCtx, kgo.TryCommit); err != nil {
		if isFenced(err) {
			return fmt.Errorf("commit Kafka transaction: %w: %w", ErrFenced, err)
		}
		return fmt.Errorf("commit Kafka transaction: %w: %w", ErrUnknownOutcome, err)
	}
	p.ended, p.endTxn = time.Now(), time.Since(began)
	if p.endTxns.takeUnanswered() { // see endTxnCounter
		if nowID, nowEpoch, err := p.client.ProducerID(ctx); err != nil || nowID == id && nowEpoch == epoch {
			return fmt.Errorf("commit Kafka transaction: %w: %w", ErrUnknownOutcome, errors.Join(errEndTxnRepeated, err))
		}
	}
	return nil
}

// abort briefly tries to abort the transaction, so that read_committed consumers need not wait for its timeout. It
// returns cause. If the attempt fails, the next Fence aborts the transaction.
func (p *Producer) abort(cause error) error {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	if err := p.client.AbortBufferedRecords(ctx); err == nil {
		err = p.client.EndTransaction(ctx, kgo.TryAbort)
		p.o.Logger.Debug().AnErr("abort", err).Err(cause).Msg("kafka transaction aborted")
	}
	return cause
}

// isFenced reports whether err means that the producer's epoch has ended.
func isFenced(err error) bool {
	return errors.Is(err, kerr.ProducerFenced) || errors.Is(err, kerr.InvalidProducerEpoch) ||
		errors.Is(err, kerr.InvalidProducerIDMapping)
}

func classifyKafka(err error) error {
	if isFenced(err) {
		return fmt.Errorf("%w: %w", ErrFenced, err)
	}
	return err
}
