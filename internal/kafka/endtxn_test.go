package kafka

import (
	"errors"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/walrelay/walrelay/internal/dev/harness"
)

func TestARepeatedEndTxnEndsTheEpoch(t *testing.T) {
	// For all the client knows, both are only delayed.
	t.Run("a lost request", func(t *testing.T) { repeatEndTxn(t, loseRequest) })
	t.Run("a lost answer", func(t *testing.T) { repeatEndTxn(t, loseReply) })
}

func repeatEndTxn(t *testing.T, first fate) {
	for name, versions := range map[string]*kversion.Versions{"Kafka 3.9": kversion.V3_9_0(), "Kafka 4": kversion.Stable()} {
		t.Run(name, func(t *testing.T) {
			s := newShop(t, harness.Kafka(t, harness.FakeOption(kfake.MaxVersions(versions))))
			p, _ := s.start()
			rel := testTable(t)
			s.deliver(p, s.batch(ids(rel, "0")...))
			_, before, err := p.client.ProducerID(s.context())
			if err != nil {
				t.Fatal(err)
			}
			s.faults.set(func(api int16, n int) fate {
				if api == apiEndTxn && n == 1 {
					return first
				}
				return pass
			})
			b := s.batch(ids(rel, "1", "2")...)
			delivered := p.Deliver(s.context(), b, s.checkpoint(b))
			// A real coordinator has the client try again until it has finished the first copy's commit.
			if n := s.faults.count(apiEndTxn); n < 2 || n > 2 && !harness.KafkaIsReal() {
				t.Fatalf("%d EndTxn requests, want 2", n)
			}
			_, after, err := p.client.ProducerID(s.context())
			if err != nil {
				t.Fatal(err)
			}
			renewed := after != before
			if renewed != (name == "Kafka 4") && !harness.KafkaIsReal() {
				t.Fatalf("the epoch went from %d to %d", before, after)
			}
			if renewed && delivered != nil || !renewed && !errors.Is(delivered, ErrUnknownOutcome) {
				t.Errorf("error %v, with a new epoch: %t", delivered, renewed)
			}
			if _, cp := s.start(); cp.Position.LSN != b.Position().LSN {
				t.Errorf("the next session starts at %s, want %s", cp.Position, b.Position())
			}
		})
	}
}
