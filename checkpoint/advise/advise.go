// Package advise keeps the steps of a remedy as values. The log and JSON have them as one sentence. A person gets
// each on a line of its own, from which a command or a statement can be copied.
package advise

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/base/wording"
)

// With sets the remedy of r, and returns r. A step that is an alternative begins with "or". problem.Run marks
// the commands in it.
func With(r *checkpoint.Refusal, steps ...string) *checkpoint.Refusal {
	r.Remedy, r.Steps = problem.Sentence(steps...), steps
	return r
}

// Values of checkpoint.ServerChange.Effect.
const (
	SetsFull           = "replica identity full" // for a table or one of its partitions
	GrantsCreate       = "grant create"          // on the database
	GrantsOutbox       = "grant outbox"          // the rights to mark or delete delivered rows
	CreatesPublication = "create publication"
)

// WithChange records what the remedy of r changes, and returns r.
func WithChange(r *checkpoint.Refusal, c checkpoint.ServerChange) *checkpoint.Refusal {
	r.Change = c
	return r
}

// Wrap adds a remedy to an error that is no refusal.
func Wrap(err error, steps ...string) error {
	m := problem.Message{Text: err.Error(), Steps: problem.Steps(steps...)}
	return &advised{err, m.Text + "; to resolve: " + problem.Sentence(steps...), m}
}

// Quote returns signal with the text and the remedy of err. It wraps only signal.
func Quote(signal, err error) error {
	both := fmt.Errorf("%s: %w", signal.Error(), err)
	return &advised{signal, both.Error(), Message(both)}
}

type advised struct {
	cause   error
	text    string
	message problem.Message
}

func (e *advised) Unwrap() error { return e.cause }

func (e *advised) Error() string { return e.text }

// WithoutRemedy returns the text of r up to its remedy.
func WithoutRemedy(r *checkpoint.Refusal) string {
	return (&checkpoint.Refusal{What: r.What, Err: r.Err, Risk: r.Risk}).Error()
}

// Message returns err for a person. It has the parts of the refusal or the remedy with which the text of err ends.
func Message(err error) problem.Message {
	switch e := any(err).(type) {
	case *advised:
		return e.message
	case *checkpoint.Refusal:
		bare := checkpoint.Refusal{What: quoting.Terminal(e.What), Err: e.Err}
		return problem.Message{Text: bare.Error(), Impact: quoting.Terminal(e.Risk), Steps: problem.Steps(Steps(e)...)}
	}
	// A wrapper has no other way to show its own words than around those of its cause.
	if cause := errors.Unwrap(err); cause != nil && strings.HasSuffix(err.Error(), cause.Error()) {
		m := Message(cause)
		m.Text = strings.TrimSuffix(err.Error(), cause.Error()) + m.Text
		return m
	}
	return problem.Message{Text: err.Error()}
}

// Escape escapes line breaks, with which a table's name could imitate a step.
func Escape(m problem.Message) problem.Message {
	m.Text, m.Impact, m.Steps = quoting.Terminal(m.Text), quoting.Terminal(m.Impact), slices.Clone(m.Steps)
	for i, step := range m.Steps {
		m.Steps[i].Text = quoting.Terminal(step.Text)
	}
	return m
}

// Format returns m as lines. The first begins with head, and the others are indented as far. width is that of the
// terminal, or 0 for a file or a pipe, in which nothing is wrapped. A command is never wrapped.
func Format(m problem.Message, head string, width int) string {
	text, margin := wording.WrapProse(head, m.Text, width), strings.Repeat(" ", len(head))
	if m.Impact != "" {
		text += wording.WrapProse(margin+"impact: ", m.Impact, width)
	}
	label, below := margin+"fix: ", margin+"     "
	for i, step := range m.Steps {
		switch {
		case step.Command == "":
			text += wording.WrapProse(label, step.Text, width)
		case i > 0:
			text += wording.WrapProse(below+"  ", step.Command, 0)
		case width == 0: // grep finds it by the label
			text += wording.WrapProse(label, step.Command, 0)
		default:
			text += label + "run:\n" + wording.WrapProse(below+"  ", step.Command, 0)
		}
		label = below
	}
	if m.Runbook != "" {
		text += margin + "see: " + problem.RunbookURL + m.Runbook + "\n"
	}
	return text
}

// Steps returns the steps of r's remedy. A Remedy that was assigned directly is one step.
func Steps(r *checkpoint.Refusal) []string {
	if r.Remedy == "" {
		return nil
	}
	if problem.Sentence(r.Steps...) == r.Remedy {
		return r.Steps
	}
	return []string{r.Remedy}
}
