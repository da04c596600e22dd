package kafka

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/internal/dev/kafkaserver"
	"github.com/walrelay/walrelay/router"
)

// dropShop is a shop that has delivered row 1 to a topic with one partition. Its broker can drop markers.
type dropShop struct {
	*shop
	markers *kafkaserver.MarkerFilter // nil with kfake
	p       *Producer
	rows    string // the topic
}

func newDropShop(t *testing.T, markers *kafkaserver.MarkerFilter) *dropShop {
	s := newIdleDropShop(t, markers)
	s.deliver(s.p, s.row("1"))
	return s
}

// newIdleDropShop has delivered only a checkpoint.
func newIdleDropShop(t *testing.T, markers *kafkaserver.MarkerFilter) *dropShop {
	s := &dropShop{shop: newShop(t, harness.Kafka(t)), markers: markers}
	s.rows = s.topic("t")
	s.must(s.catalog.Ensure(s.context(), []string{s.rows}, TopicSpec{Partitions: 1, ReplicationFactor: -1, Create: true}))
	s.restart()
	s.deliver(s.p, s.batch())
	return s
}

func (s *dropShop) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *dropShop) row(id string) *router.Batch { return s.batch(ids(testTable(s.t), id)...) }

func (s *dropShop) restart() {
	s.t.Helper()
	s.p, _ = s.start()
}

// killAt runs f, and cuts p off at its next request of one kind, which the broker does not get.
func (s *dropShop) killAt(p *Producer, key kmsg.Key, f func(context.Context) error) {
	s.t.Helper()
	ctx, kill := context.WithCancel(s.context())
	defer kill()
	context.AfterFunc(ctx, p.leftovers.cl.Close)
	s.faults.set(func(api int16, _ int) fate {
		if api == key.Int16() || ctx.Err() != nil {
			kill()
			return loseRequest
		}
		return pass
	})
	if err := f(ctx); err == nil || ctx.Err() == nil {
		s.t.Fatalf("the producer was not killed; error %v", err)
	}
	s.faults = newFaults() // the old ones keep p cut off
}

// dieBeforeCommit leaves b in a running transaction, whose abort will not reach these topics.
func (s *dropShop) dieBeforeCommit(b *router.Batch, topics ...string) {
	s.t.Helper()
	s.killAt(s.p, kmsg.EndTxn, func(ctx context.Context) error { return s.p.Deliver(ctx, b, s.checkpoint(b)) })
	for _, topic := range topics {
		s.markers.Drop(topic, 1)
	}
}

// dieAfterCommit commits b without a marker in these topics.
func (s *dropShop) dieAfterCommit(b *router.Batch, topics ...string) {
	s.t.Helper()
	for _, topic := range topics {
		s.markers.Drop(topic, 1)
	}
	s.killAt(s.p, kmsg.InitProducerID, func(ctx context.Context) error { return s.p.Deliver(ctx, b, s.checkpoint(b)) })
}

// eraseOutcome fences as a release does that does not check markers.
func (s *dropShop) eraseOutcome() {
	s.t.Helper()
	_, _, err := s.kafka.Client(s.t, kgo.TransactionalID(s.name)).ProducerID(s.context())
	s.must(err)
}

// confirmLoss requires a question with this text. It declines once, which must change nothing.
func (s *dropShop) confirmLoss(text string) {
	s.t.Helper()
	for _, answer := range []error{errors.New("declined"), nil} {
		var asked string
		err := s.newProducer().FenceWith(s.context(), FenceOptions{ConfirmLoss: func(question string) error {
			asked += question
			return answer
		}})
		if !errors.Is(err, answer) || !strings.Contains(asked, text) {
			s.t.Fatalf("asked %q; error %v, want %v", asked, err, answer)
		}
	}
}

// wantWait requires that a start ends nothing, and that its error has this text.
func (s *dropShop) wantWait(p *Producer, text string) {
	s.t.Helper()
	p.leftovers.patience = 0
	if err := p.Fence(s.context()); !errors.Is(err, ErrOpenTransaction) || !strings.Contains(err.Error(), text) {
		s.t.Fatalf("error %v, want one with %q", err, text)
	}
}

// want requires that all markers were dropped as planned, that nothing is open, and that consumers get these rows.
func (s *dropShop) want(ids ...string) {
	s.t.Helper()
	for _, topic := range []string{s.rows, s.checkpointTopic()} {
		if s.markers != nil && s.markers.Remaining(topic) > 0 {
			s.t.Fatalf("a marker of %s was not dropped", topic)
		}
		if stable, err := s.stable(topic); !stable {
			s.t.Fatalf("a transaction is open in %s; error %v", topic, err)
		}
	}
	s.wantIDs(s.rows, ids...)
}

func (s *dropShop) wantPosition(lsn checkpoint.LSN) {
	s.t.Helper()
	if cp, _, err := s.store.Load(s.context()); err != nil || cp.Position.LSN != lsn {
		s.t.Fatalf("the checkpoint is at %s, want %s; error %v", cp.Position.LSN, lsn, err)
	}
}

func (s *dropShop) allow(acl *kadm.ACLBuilder, ops ...kadm.ACLOperation) {
	s.t.Helper()
	acl.Allow("User:ANONYMOUS").AllowHosts("*").ResourcePatternType(kadm.ACLPatternLiteral).Operations(ops...)
	created, err := kadm.NewClient(s.admin).CreateACLs(s.context(), acl)
	s.must(err)
	for _, c := range created {
		s.must(c.Err)
	}
}

// setRead leaves the documented ACLs of an event topic, or adds Read to them.
func (s *dropShop) setRead(read bool) {
	s.t.Helper()
	ops := []kadm.ACLOperation{kadm.OpWrite, kadm.OpDescribe, kadm.OpDescribeConfigs}
	if read {
		ops = append(ops, kadm.OpRead)
	}
	s.allow(kadm.NewACLs().Topics(s.rows), ops...)
	harness.WaitFor(s.t, "the ACLs to apply", time.Minute, func() (bool, error) {
		req := metadataRequest(s.rows)
		req.IncludeTopicAuthorizedOperations = true
		resp, err := req.RequestWith(s.context(), s.admin)
		if err != nil {
			return false, err
		}
		return slices.Contains(kadm.DecodeACLOperations(resp.Topics[0].AuthorizedOperations), kadm.OpRead) == read, nil
	})
}

// beginForeign writes row 9 in another producer's transaction. The result requires that it is still open, and commits.
func (s *dropShop) beginForeign() (commit func()) {
	s.t.Helper()
	other := s.kafka.Client(s.t, kgo.TransactionalID(s.name+"-other"), kgo.TransactionTimeout(10*time.Minute))
	s.must(other.BeginTransaction())
	s.must(other.ProduceSync(s.context(), &kgo.Record{Topic: s.rows, Key: []byte("9")}).FirstErr())
	return func() {
		s.t.Helper()
		if stable, err := s.stable(s.rows); stable || err != nil {
			s.t.Fatalf("the other producer's transaction has ended; error %v", err)
		}
		s.must(other.EndTransaction(s.context(), kgo.TryCommit))
		harness.WaitFor(s.t, "its marker", time.Minute, func() (bool, error) { return s.stable(s.rows) })
	}
}
