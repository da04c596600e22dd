package kafka

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"golang.org/x/sync/errgroup"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/problem"
)

// NoCoordinatorRemedy is the next step if Kafka cannot create its transaction log.
const NoCoordinatorRemedy = "start all brokers; with fewer than 3, lower transaction.state.log.replication.factor " +
	"and transaction.state.log.min.isr on them"

// FenceOptions is what the caller of FenceWith knows already. All fields are optional.
type FenceOptions struct {
	// Store and Peeked save decoding the checkpoint once more. See Store.LoadAfterPeek.
	Store  *Store
	Peeked checkpoint.Checkpoint
	// Confirmed is the slot's confirmed LSN, read while holding the slot.
	Confirmed checkpoint.LSN
	// KeepsRunning means that the caller heeds NeedsDelivery, so that a topic without a leader can be checked later.
	KeepsRunning bool
	// ConfirmLoss replaces the refusal if Kafka may have aborted committed records.
	ConfirmLoss ConfirmLoss
}

// ConfirmLoss asks the user before the evidence of a loss is erased. An error cancels that.
type ConfirmLoss func(consequences string) error

// Connect opens the connections that Fence needs, and looks up the checkpoint topic. It fences nobody, and only saves
// time: Fence repeats what has failed here. No other method may run meanwhile.
func (p *Producer) Connect(ctx context.Context) {
	var steps errgroup.Group
	steps.Go(func() error { return p.leftovers.coordinator.find(ctx) })
	steps.Go(func() error { return p.catalog.Ensure(ctx, []string{p.o.CheckpointTopic}, TopicSpec{exists: true}) })
	steps.Go(func() error { // the producing client remembers the coordinator
		_, err := kadm.NewClient(p.client).DescribeTransactions(ctx, p.o.TransactionalID)
		return err
	})
	if err := steps.Wait(); err != nil {
		p.o.Logger.Debug().Err(err).Msg("the producer has not connected in advance")
	}
}

// Fence is FenceWith without options.
func (p *Producer) Fence(ctx context.Context) error { return p.FenceWith(ctx, FenceOptions{}) }

// FenceWith initialises the transactional id. This aborts an older instance's open transaction and fences that
// instance (KIP-98, KIP-360). It then ends what Kafka has left open of the last transaction, or returns
// ErrOpenTransaction, and completes that transaction if Kafka has split it. It blocks while Kafka is unreachable. The
// checkpoint topic must exist.
//
// Invariant 3: only the holder of the slot calls it.
func (p *Producer) FenceWith(ctx context.Context, o FenceOptions) error {
	stopWatch := p.catalog.brokers.start(ctx)
	defer stopWatch()
	for {
		if err := p.fenceOnce(ctx, o); err != nil {
			return err
		}
		completed, err := p.completeSplit(ctx, o.ConfirmLoss)
		p.leftovers.start = startFacts{} // frees the loaded checkpoint
		if !completed {
			return err
		}
		if err := p.useNewClient(forDelivery); err != nil {
			return err
		}
	}
}

// fenceOnce ends the leftovers, and gives the producing client its epoch. That client must be unused.
func (p *Producer) fenceOnce(ctx context.Context, o FenceOptions) error {
	l := p.leftovers
	err := l.fence(ctx, o.ConfirmLoss)
	describable := !errors.Is(err, errNotOffered)
	if !describable {
		l.epoch, err = p.epoch(ctx)
	}
	if err != nil {
		return p.explainFence(err)
	}
	// Load the checkpoint topic's max.message.bytes.
	if err := p.catalog.Ensure(ctx, []string{p.o.CheckpointTopic}, TopicSpec{exists: true}); err != nil {
		return fmt.Errorf("describe checkpoint topic: %w", err)
	}
	if err := l.endAtStart(ctx, o); err != nil {
		return err
	}
	if !describable {
		l.postponed.unlisted = false // no start reads an outcome from these brokers
		return nil
	}
	if l.deliveryPurpose() != forDelivery {
		return p.replaceClient(ctx)
	}
	return p.takeDeliveryEpoch(ctx)
}

// epoch returns the producing client's epoch. The first call initialises the transactional id.
func (p *Producer) epoch(ctx context.Context) (e producerEpoch, err error) {
	e.id, e.epoch, err = p.client.ProducerID(ctx)
	return e, err
}

// errEpochSkipped means that another instance may have had the transactional id for a while.
var errEpochSkipped = errors.New("the transactional id was initialised once more in the meantime; starting over")

// takeDeliveryEpoch lets the producing client, which must be unused, take over from the epoch that ended the leftovers.
func (p *Producer) takeDeliveryEpoch(ctx context.Context) error {
	l := p.leftovers
	if err := l.verifyEpoch(ctx); err != nil {
		return err
	}
	e, err := p.epoch(ctx)
	if err != nil {
		return p.explainFence(err)
	}
	before := l.epoch
	l.epoch, l.purpose = e, l.deliveryPurpose()
	if e.succeeds(before) {
		return nil
	}
	// Either the client has repeated its request, or this process was frozen while another one delivered.
	if p.log != nil {
		return errEpochSkipped
	}
	if err := l.endAtStart(ctx, FenceOptions{}); err != nil {
		return err
	}
	if l.purpose != l.deliveryPurpose() {
		return errEpochSkipped
	}
	return nil
}

// renewEpoch replaces the producing client between two transactions, if deliveries need an epoch with another purpose.
func (p *Producer) renewEpoch(ctx context.Context) error {
	return p.endLeftovers(ctx, func(context.Context) error { return nil })
}

// endLeftovers runs end between two transactions. If that has needed an epoch, the producing client is replaced.
func (p *Producer) endLeftovers(ctx context.Context, end func(context.Context) error) (err error) {
	if p.leftovers.epoch, err = p.epoch(ctx); err != nil {
		return classifyKafka(err)
	}
	if err := end(ctx); err != nil {
		return err
	}
	p.storePostponed()
	if p.leftovers.purpose == p.leftovers.deliveryPurpose() {
		return nil
	}
	return p.replaceClient(ctx)
}

// replaceClient continues with a new producing client, and so with a new epoch.
func (p *Producer) replaceClient(ctx context.Context) error {
	if err := p.useNewClient(p.leftovers.deliveryPurpose()); err != nil {
		return err
	}
	return p.takeDeliveryEpoch(ctx)
}

func (p *Producer) useNewClient(use purpose) error {
	client, err := p.newClient(use)
	if err != nil {
		return err
	}
	p.client.Close()
	p.client = client
	return nil
}

// explainFence adds the remedy to an error of the first requests for the transactional id.
func (p *Producer) explainFence(err error) error {
	switch {
	case checkpoint.IsRefusal(err):
		return err
	case errors.Is(err, kerr.InvalidTransactionTimeout):
		return &checkpoint.Refusal{
			What: fmt.Sprintf("kafka.transaction-timeout %s is more than the brokers allow "+
				"(transaction.max.timeout.ms)", p.o.TransactionTimeout),
			Risk:   "no transaction can begin",
			Remedy: "lower kafka.transaction-timeout, or raise transaction.max.timeout.ms on the brokers",
			Err:    err,
		}
	case RefuseUnsupported(err) != nil:
		return RefuseUnsupported(err)
	case TransactionalIDRefused(err):
		return fmt.Errorf("the Kafka principal is not authorized to use transactional id %s: %w; "+
			"it needs an ACL that allows WRITE and DESCRIBE on it: %s", p.o.TransactionalID, err,
			problem.Sentence(allow(p.client, ResourceTransactionalID, p.o.TransactionalID, "Write", "Describe")))
	case errors.Is(err, kerr.CoordinatorNotAvailable):
		return fmt.Errorf("initialise transactional id %s: %w; if this persists, %s", p.o.TransactionalID, err,
			NoCoordinatorRemedy)
	}
	return fmt.Errorf("initialise transactional id %s: %w", p.o.TransactionalID, err)
}

// fence shuts out every producer of records, and keeps the outcome of the last transaction as the epoch's purpose.
func (l *leftovers) fence(ctx context.Context, confirm ConfirmLoss) error {
	for began, accepted := time.Now(), false; ; {
		s, err := l.coordinator.describe(ctx)
		if err != nil {
			return err
		}
		if s.abortedCommit() && !accepted {
			if err := l.acceptAbortedCommit(ctx, confirm); err != nil {
				return err
			}
			began, accepted = time.Now(), true
		}
		done, err := l.fenceFrom(ctx, s)
		if done {
			return nil
		}
		retry := transient(err) && time.Since(began) < retryTimeout
		if err != nil && !retry {
			return err
		}
		if err := pause(ctx, began); err != nil {
			return err
		}
	}
}

// fenceFrom takes the step that follows state s. Unless it is done, the state must be read again.
func (l *leftovers) fenceFrom(ctx context.Context, s txnState) (done bool, err error) {
	last := lastOutcome(s.state, s.purpose)
	l.formerID = s.id
	if s.purpose.repeats() != undecided && !s.abortedCommit() {
		// The last process was interrupted here. A new epoch would abort what it was about to commit.
		if s.state == stateOngoing {
			return false, l.coordinator.endTransaction(ctx, s.producerEpoch, s.purpose.repeats())
		}
		l.epoch, l.purpose = s.producerEpoch, s.purpose
		return true, nil
	}
	// If a transaction is running, Kafka aborts it and answers CONCURRENT_TRANSACTIONS.
	l.purpose = last.purpose()
	if l.epoch, err = l.coordinator.newEpoch(ctx, l.purpose, l.o.TransactionTimeout); err != nil {
		return false, err
	}
	if l.purpose != forUnknown && !l.epoch.succeeds(s.producerEpoch) { // s was not the last state
		l.purpose = forUnknown
		l.epoch, err = l.coordinator.newEpoch(ctx, l.purpose, l.o.TransactionTimeout)
	}
	return err == nil, err
}

// abortedCommit reports that the transaction that was to repeat a commit has timed out.
func (s txnState) abortedCommit() bool {
	return s.purpose.repeats() == committed && s.state == stateCompleteAbort
}

// acceptAbortedCommit returns a refusal, unless the user can be asked.
func (l *leftovers) acceptAbortedCommit(ctx context.Context, confirm ConfirmLoss) error {
	if confirm != nil {
		return confirm(`Kafka has aborted a repeated commit, so records may be missing. Run "walrelay verify" afterwards.`)
	}
	cp, _, err := l.newStore().Peek(ctx)
	if err != nil {
		return err
	}
	remedy := fmt.Sprintf(`continue with "walrelay checkpoint set --lsn %s"; then run "walrelay verify", `+
		`and send what is missing with "walrelay snapshot" or "walrelay replay"`, cp.Position.LSN)
	if cp.Replay != nil {
		remedy = "start a new replay instead of resuming this one"
	}
	return &checkpoint.Refusal{
		What: fmt.Sprintf("transactional id %s was interrupted while it repeated a commit that Kafka had left open, "+
			"and Kafka has aborted that transaction since", l.o.TransactionalID),
		Risk:   "some partitions may lack the records of the last delivery",
		Remedy: remedy,
	}
}

// verifyEpoch returns ErrFenced if another instance has taken over, so that this one does not fence it in turn.
func (l *leftovers) verifyEpoch(ctx context.Context) error {
	s, err := l.coordinator.describe(ctx)
	switch {
	case err != nil:
		return fmt.Errorf("describe transactional id %s: %w", l.o.TransactionalID, err)
	case s.state == "": // some services describe an id only during a transaction
		return nil
	case s.producerEpoch != l.epoch:
		return fmt.Errorf("%w: transactional id %s has a later epoch", ErrFenced, l.o.TransactionalID)
	}
	return nil
}

// useEpochFor makes sure that the current epoch has the purpose p.
func (l *leftovers) useEpochFor(ctx context.Context, p purpose) error {
	if err := l.verifyEpoch(ctx); err != nil || l.purpose == p {
		return err
	}
	e, err := l.coordinator.newEpoch(ctx, p, l.o.TransactionTimeout)
	if err != nil {
		return fmt.Errorf("initialise transactional id %s: %w", l.o.TransactionalID, err)
	}
	if !e.succeeds(l.epoch) { // p may not show the last outcome, so it must not stay stored
		_, err := l.coordinator.newEpoch(ctx, forUnknown, l.o.TransactionTimeout)
		return errors.Join(errEpochSkipped, err)
	}
	if e.id != l.epoch.id {
		l.formerID = l.epoch.id
	}
	l.epoch, l.purpose = e, p
	return nil
}
