// Package advise keeps the steps of a remedy as values. A log or a status shows them as one sentence. A terminal gets
// each on a line of its own, from which a command or a statement can be copied.
package advise

import (
	"strings"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/sealed"
)

const separator = "; "

// With sets the remedy of r, and returns r. A step that is an alternative begins with "or".
func With(r *checkpoint.Refusal, steps ...string) *checkpoint.Refusal {
	r.Remedy, sealed.Open(r).Steps = strings.Join(steps, separator), &steps
	return r
}

// ServerChange is a remedy that takes another form on a managed server. It sets Setting to Value, or lets
// ReplicationRole use slots.
type ServerChange struct{ Setting, Value, ReplicationRole string }

// WithChange records what the SQL of r changes, and returns r.
func WithChange(r *checkpoint.Refusal, c ServerChange) *checkpoint.Refusal {
	sealed.Open(r).Change = c
	return r
}

// Change returns what WithChange has recorded, or the zero value.
func Change(r *checkpoint.Refusal) ServerChange { return sealed.Open(r).Change }

// Wrap adds a remedy to an error that is no refusal.
func Wrap(err error, steps ...string) error { return &advised{err, steps} }

type advised struct {
	cause error
	steps []string
}

func (e *advised) Unwrap() error { return e.cause }

func (e *advised) Error() string {
	return e.cause.Error() + "; to resolve: " + strings.Join(e.steps, separator)
}

// Split returns the text of err without its remedy, and the remedy's steps. It ignores the errors that err wraps.
func Split(err error) (text string, steps []string) {
	switch e := any(err).(type) {
	case *advised:
		return e.cause.Error(), e.steps
	case *checkpoint.Refusal:
		bare := checkpoint.Refusal{What: e.What, Err: e.Err, Risk: e.Risk}
		return bare.Error(), Steps(e)
	}
	return err.Error(), nil
}

// Steps returns the steps of r's remedy. A Remedy that was assigned directly is one step.
func Steps(r *checkpoint.Refusal) []string {
	if r.Remedy == "" {
		return nil
	}
	if steps := sealed.Open(r).Steps; steps != nil && strings.Join(*steps, separator) == r.Remedy {
		return *steps
	}
	return []string{r.Remedy}
}
