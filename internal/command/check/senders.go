package check

import (
	"context"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/internal/outbox/ownership"
	"github.com/walrelay/walrelay/replication"
)

// checkSenders finds the other connectors that send an outbox to the same topics. They must not decide about a reload,
// which cannot change an outbox.
func (d *database) checkSenders(ctx context.Context) error {
	if d.kafka == nil || d.o.skipRows {
		return nil
	}
	sender, err := ownership.NewSender(ctx, d.o.Spec, d.conn, d.kafka, d.o.Polling)
	if err != nil {
		return err
	}
	if err := sender.Verify(ctx, d.conn, d.facts.Checkpoint); err != nil {
		return err
	}
	switch err := sender.VerifyOriginal(ctx, d.conn, d.kafka, d.facts); {
	case checkpoint.IsRefusal(err):
		return err
	case kafka.TopicDenied(err), replication.HasCode(err, replication.CodeInsufficientPrivilege): // other findings say so
	case err != nil:
		d.add("outbox-copy-not-checked", Warning,
			"cannot check whether another connector has sent the outboxes' rows: %v", err)
	}
	problems, err := sender.Problems(ctx, d.conn)
	for _, p := range problems {
		status := Problem
		if p.Warning {
			status = Warning
		}
		d.add("outbox-has-other-sender", status, "%s", p.Text).Remedy = p.Remedy
	}
	return err
}
