// Package condition gives a stable id to each thing that walrelay check can find.
package condition

import "errors"

// ID names one condition, such as "slot-missing". Scripts rely on it, so it never changes its spelling or its meaning.
// Write it as a constant at the place that finds the condition. A test compares all such constants with the list in
// docs/reference/findings.md.
type ID string

// Name returns err with an id and the same text. It returns nil if err is nil.
func Name(id ID, err error) error {
	if err == nil {
		return nil
	}
	return &named{id, err}
}

// Of returns the id that Name has given to err, or else other.
func Of(err error, other ID) ID {
	if n, ok := errors.AsType[*named](err); ok {
		return n.id
	}
	return other
}

type named struct {
	id ID
	error
}

func (n *named) Unwrap() error { return n.error }
