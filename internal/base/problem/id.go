package problem

import "errors"

// ID names one condition that walrelay check can find, such as "slot-missing". Scripts rely on it, so it never changes
// its spelling or its meaning. Write it as a constant at the place that finds the condition. A test compares all such
// constants with the lists in internal/dev/lint/testdata.
type ID string

// WithID returns err with an id and the same text. It returns nil if err is nil.
func WithID(id ID, err error) error {
	if err == nil {
		return nil
	}
	return &identified{id, err}
}

// IDOf returns the id that WithID has given to err, or "".
func IDOf(err error) ID {
	if e, ok := errors.AsType[*identified](err); ok {
		return e.id
	}
	return ""
}

type identified struct {
	id ID
	error
}

func (e *identified) Unwrap() error { return e.error }
