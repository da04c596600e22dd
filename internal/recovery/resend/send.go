package resend

import (
	"context"
	"errors"
	"iter"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/internal/outbox/absent"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
)

var (
	errDone = errors.New("all absent events are routed")
	// errOtherEvents can follow a change of a publication: two walsenders may then number the changes differently.
	errOtherEvents = errors.New("the server has sent other events than for the comparison")
)

// Send passes the absent events to deliver: first the older rows, and then the WAL in commit order. It creates their
// topics in topics. Nobody else may have sent any of them since Compare.
func (c *Comparison) Send(ctx context.Context, topics *kafka.Topics, deliver func(*router.Batch) error) error {
	if err := c.sendOlder(ctx, topics, deliver); err != nil {
		return err
	}
	var listErr error
	next, stop := iter.Pull(func(yield func(entry) bool) {
		listErr = c.each(func(e entry, verdict absent.Verdict) error {
			if send, _ := c.judge(e, verdict); send && !yield(e) {
				return errDone
			}
			return nil
		})
	})
	defer stop()
	due, more := next()
	if !more {
		return listErr
	}
	b := router.NewBatch(c.o.WAL.Spec.Limits)
	w := &walk{o: &c.o, topics: topics, onEnd: func(checkpoint.Position) {}}
	w.onEvent = func(id checkpoint.ChangeID, change *replication.Change) error {
		if id.Before(due.ID) {
			return nil
		}
		before := b.Records()
		if err := w.route(ctx, change, b); err != nil {
			return err
		}
		if id != due.ID || b.Records() == before || b.LastIsDeadLetter() != (due.Kind == isLetter) {
			return errOtherEvents
		}
		b.Advance(c.Position, false)
		if due, more = next(); more && !b.Full() {
			return nil
		}
		if err := deliver(b); err != nil {
			return err
		}
		if b.Reset(); !more {
			return errDone
		}
		return nil
	}
	err := w.run(ctx, due.ID.CommitLSN, endOf(c.Position))
	switch {
	case errors.Is(err, errDone):
		return listErr
	case err == nil:
		return errOtherEvents
	}
	return err
}
