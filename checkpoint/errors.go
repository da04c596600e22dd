package checkpoint

import (
	"errors"
	"strconv"
	"strings"
)

// Refusal means that the state of the database or of Kafka makes it unsafe to continue, and that nothing was
// repaired (DESIGN, invariant 7). The program exits with code 4 if an error chain contains one. It is defined here
// because every higher package may return it.
type Refusal struct {
	What   string // what was found, with the facts: names, LSNs, offsets
	Risk   string // what continuing would lose or repeat
	Remedy string // the command or change that resolves it
	Err    error  // the cause, or nil

	SQL     string // the remedy as a runnable statement, if it needs no decision
	Restart bool   // the remedy needs a restart of PostgreSQL

	FromRows bool // Err comes from reading rows, so it may quote one

	// Steps and Change are the parts of Remedy, if package advise has set it.
	Steps  []string
	Change ServerChange
}

// ServerChange is what a remedy changes on the server. It sets Setting to Value, or lets ReplicationRole use slots;
// those two take another form on a managed server. Any other change that code must recognize has an Effect.
type ServerChange struct{ Setting, Value, ReplicationRole, Effect string }

// Error returns "what: cause; at risk: risk; to resolve: remedy".
func (r *Refusal) Error() string {
	var b strings.Builder
	b.WriteString(r.What)
	if r.Err != nil {
		b.WriteString(": ")
		b.WriteString(r.Err.Error())
	}
	if r.Risk != "" {
		b.WriteString("; at risk: ")
		b.WriteString(r.Risk)
	}
	if r.Remedy != "" {
		b.WriteString("; to resolve: ")
		b.WriteString(r.Remedy)
	}
	return b.String()
}

// Unwrap returns the cause.
func (r *Refusal) Unwrap() error { return r.Err }

// IsRefusal reports whether err, or an error that it wraps, is a Refusal.
func IsRefusal(err error) bool {
	var r *Refusal
	return errors.As(err, &r)
}

// ErrInvariant means that a position would violate its invariants. That is a bug, and the process exits before it
// commits anything.
var ErrInvariant = errors.New("this is a bug; nothing was committed")

// VersionError means that this release cannot read a record's format. Guessing could lose the position, so no part
// of the record is used.
type VersionError struct {
	Kind    string // "position" or "state"
	Version string // as found in the record
}

// Error names both versions and the remedy.
func (e *VersionError) Error() string {
	return "checkpoint record \"" + e.Kind + "\" has format version " + quote(e.Version) +
		", this release reads " + quote(formatVersion) + ": run the release that wrote it, or a newer one"
}

// quote quotes s for an error message, truncated to 32 bytes.
func quote(s string) string {
	if len(s) > 32 {
		s = s[:32] + "…"
	}
	return strconv.Quote(s)
}
