package undelivered

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/extras"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/kafka"
)

// The code in waiting*.go implements dead-letter.events: wait (DESIGN, invariant 12).
//
// An event that cannot be delivered ends the session with a *WaitError, and the next session tries it again. Nothing
// about the wait is stored: the event is still in the WAL or in its table. A WaitBoard shows the wait across those
// sessions. Only an operator's Skip makes the event a dead letter.
//
// A row that may be the copy of an event waits in the same way, with any file. Its Skip sends it or leaves it out.

// ErrWaiting matches every *WaitError.
var ErrWaiting = errors.New("an event waits")

// WaitError ends a session before an event that cannot be delivered, or that may be a copy.
type WaitError struct{ extras.FailedEvent }

// Error names the event, the cause and the remedy.
func (e *WaitError) Error() string { return e.describe(e.Detail) }

// Brief is Error without e.Command.
func (e *WaitError) Brief() string { return e.describe(cmp.Or(e.Why, e.Detail)) }

func (e *WaitError) describe(cause string) string {
	name := fmt.Sprintf("event %q of %s", e.ID, e.Outbox)
	if e.ID == "" {
		name = "an event of " + e.Outbox
	}
	if e.Position != "" {
		name += " at position " + e.Position
	}
	if IsCopy(e.Reason) {
		return fmt.Sprintf("%s may be a copy of one that was sent before (%s): %s", name, e.Reason, cause)
	}
	return fmt.Sprintf("%s cannot be delivered (%s): %s", name, e.Reason, cause)
}

// Unwrap returns ErrWaiting.
func (e *WaitError) Unwrap() error { return ErrWaiting }

// Token names the event and its cause on a command line. It has no text of the row, so it needs no quotes.
func (e *WaitError) Token() string { return digestOf(e.Outbox, e.Identity) + "-" + e.Cause() }

// Cause is equal for the events that have the same outbox, reason and topic.
func (e *WaitError) Cause() string { return digestOf(e.Outbox, e.Reason, e.Topic) }

func digestOf(parts ...string) string {
	return fmt.Sprintf("%.6x", sha256.Sum256(fmt.Appendf(nil, "%q", parts)))
}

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

// The reasons why an inserted row may be the copy of an event.
const (
	CopyMarked      = "copy-marked"
	CopyPartition   = "copy-partition"
	CopyReplacement = "copy-replacement"
)

var copyCauses = map[string]string{
	CopyMarked:      "it was inserted already marked as published",
	CopyPartition:   "it is no known move, and a partition was added beside a default partition during its transaction",
	CopyReplacement: "its table has replaced the outbox, and has had no event yet",
}

// IsCopy reports whether an event with this reason waits because it may be a copy.
func IsCopy(reason string) bool { return copyCauses[reason] != "" }

// Copy describes the first row that may be a copy for a reason, in the transaction that commits at an LSN.
func Copy(outbox, id, reason string, commit checkpoint.LSN) extras.FailedEvent {
	return extras.FailedEvent{
		Outbox: outbox, ID: id, Identity: commit.String(), Commit: uint64(commit), Reason: reason,
		Detail: fmt.Sprintf("%s (commit LSN %s)", copyCauses[reason], commit),
	}
}

// CopiedRows names the rows that an answer is about, which may be all those with the reason.
func CopiedRows(reason string, all bool) string {
	rows := "the rows"
	if reason == CopyMarked {
		rows = "the marked rows"
	} else if all {
		rows = "all rows with this reason, even new events,"
	}
	if all {
		return rows + " that were inserted so far"
	}
	return rows + " of this transaction"
}

// copyRemedy returns the sentences that offer both answers. skip is the command that leaves the rows out.
func copyRemedy(reason, skip string) []string {
	sentences := []string{
		"if " + CopiedRows(reason, false) + " are copies, leave them out: " + problem.Run(skip),
		"if they are new events, send them: " + problem.Run(skip+" --send"),
	}
	if reason == CopyMarked {
		sentences = append(sentences, "to decide for later rows too, write marked-inserts: skip or marked-inserts: send "+
			"into the outbox's entry, and restart")
	}
	return sentences
}

// Answer returns what the operator has said about a row from Copy, or its *WaitError.
func (s *Skips) Answer(ctx context.Context, store SkipStore, row extras.FailedEvent) (send bool, err error) {
	skip, err := s.find(ctx, store, row)
	return skip.Send, err
}
