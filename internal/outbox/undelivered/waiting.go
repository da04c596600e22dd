package undelivered

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"

	"github.com/walrelay/walrelay/internal/base/extras"
)

// ErrWaiting matches every *Error.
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
