package undelivered

import (
	"cmp"
	"context"
	"errors"

	"github.com/walrelay/walrelay/internal/kafka"
)

// ACLFinder finds the event for whose topic Kafka has rejected a batch, which the error does not tell. It asks for the
// right to write only from then until no topic lacks it, because some services that are compatible with Kafka misreport
// that right. The zero value is ready to use.
type ACLFinder struct {
	// Suspected makes Check ask.
	Suspected bool
	found     bool
}

// Check returns a refusal if events may not be written to a topic. Call it before the topic is added to catalog.
func (a *ACLFinder) Check(ctx context.Context, catalog *kafka.Topics, topic string) error {
	if !a.Suspected {
		return nil
	}
	refusals, err := catalog.Unwritable(ctx, []string{topic})
	a.found = a.found || refusals[topic] != nil
	return cmp.Or(err, refusals[topic])
}

// SessionEnded decides whether the next session asks.
func (a *ACLFinder) SessionEnded(err error) {
	stillDenied := a.found && errors.Is(err, ErrWaiting)
	a.Suspected, a.found = stillDenied || kafka.TopicDenied(err), false
}
