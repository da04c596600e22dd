package waiting

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"

	"github.com/walrelay/walrelay/internal/base/extras"
)

// ErrEvent matches every *Error.
var ErrEvent = errors.New("an event waits")

// Error ends a session before an event that cannot be delivered, or that may be a copy.
type Error struct{ extras.FailedEvent }

// Error names the event, the cause and the remedy.
func (e *Error) Error() string { return e.describe(e.Detail) }

// Brief is Error without e.Command.
func (e *Error) Brief() string { return e.describe(cmp.Or(e.Why, e.Detail)) }

func (e *Error) describe(cause string) string {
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

// Unwrap returns ErrEvent.
func (e *Error) Unwrap() error { return ErrEvent }

// Token names the event and its cause on a command line. It has no text of the row, so it needs no quotes.
func (e *Error) Token() string { return digest(e.Outbox, e.Identity) + "-" + e.Cause() }

// Cause is equal for the events that have the same outbox, reason and topic.
func (e *Error) Cause() string { return digest(e.Outbox, e.Reason, e.Topic) }

func digest(parts ...string) string {
	return fmt.Sprintf("%.6x", sha256.Sum256(fmt.Appendf(nil, "%q", parts)))
}
