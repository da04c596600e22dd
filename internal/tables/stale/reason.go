package stale

import (
	"slices"
	"strings"

	"github.com/walrelay/walrelay/checkpoint"
)

// layout is what follows the prefix of a stored reason.
type layout uint8

const (
	nothing layout = iota
	onlyCause
	onlySubject
	causeThenSubject
	subjectThenCause
)

// form is how the marks of one kind are stored.
type form struct {
	prefix    string
	layout    layout
	separator string // between cause and subject
}

var forms = [kindCount]form{
	Unknown:        {layout: onlySubject},
	Due:            {prefix: "due:", layout: causeThenSubject, separator: ":"},
	Doubt:          {prefix: "doubt:", layout: onlySubject},
	RemovalDoubt:   {prefix: "doubt:removed:", layout: causeThenSubject, separator: ": "},
	ReadWaits:      {prefix: "waiting:", layout: onlyCause},
	DeletesWait:    {prefix: "deletes:", layout: onlyCause},
	Events:         {prefix: "events ", layout: onlySubject},
	Lost:           {prefix: "lost ", layout: onlySubject},
	Partition:      {prefix: "partition ", layout: subjectThenCause, separator: " "},
	Child:          {prefix: "child ", layout: subjectThenCause, separator: " "},
	Missed:         {prefix: "missed"},
	Unswept:        {prefix: "unswept"},
	Expired:        {prefix: "expired"},
	Cancelled:      {prefix: "cancelled"},
	Dropped:        {prefix: "dropped"},
	UnsentTruncate: {prefix: "truncate"},
	OtherKeys:      {prefix: "key"},
	Unfilled:       {prefix: "topic"},
	Incomplete:     {prefix: "incomplete"},
	Found:          {prefix: "found:", layout: causeThenSubject, separator: ":"},
	Undecided:      {prefix: "undecided:", layout: onlyCause},
	Approved:       {prefix: "approved:", layout: onlyCause},
	Paused:         {prefix: "paused"},
	OldRecords:     {prefix: "old:", layout: onlySubject},
	PartialRows:    {prefix: "rows:", layout: onlySubject},
	MarkedInserts:  {prefix: "marked"},
}

// WithText returns m as the checkpoint stores it. text says only what has happened.
func (m Mark) WithText(text string) checkpoint.StaleMark {
	return checkpoint.StaleMark{Reason: m.reason(), Text: text, Remedy: string(m.Remedy)}
}

// reason returns the stored form of m.
func (m Mark) reason() string {
	f, cause, subject := forms[m.Kind], string(m.Cause), string(m.Subject)
	switch f.layout {
	case onlyCause:
		return f.prefix + cause
	case onlySubject:
		return f.prefix + subject
	case causeThenSubject:
		return f.prefix + cause + f.separator + subject
	case subjectThenCause:
		if cause == "" { // see cutLastCause
			return f.prefix + subject
		}
		return f.prefix + subject + f.separator + cause
	}
	return f.prefix
}

// Parse returns the Mark of a stored one. Storing the result gives the same reason again, whatever that is.
func Parse(stored checkpoint.StaleMark) Mark {
	found := Mark{Kind: Unknown, Subject: Subject(stored.Reason)}
	for kind := range kindCount {
		isMoreSpecific := len(forms[kind].prefix) > len(forms[found.Kind].prefix) // as "doubt:removed:" than "doubt:"
		if m, fits := kind.parse(stored.Reason); fits && isMoreSpecific {
			found = m
		}
	}
	found.Remedy = Remedy(stored.Remedy)
	return found
}

func (k Kind) parse(reason string) (m Mark, fits bool) {
	f := forms[k]
	rest, fits := strings.CutPrefix(reason, f.prefix)
	if !fits {
		return Mark{}, false
	}
	var cause, subject string
	switch f.layout {
	case nothing:
		fits = rest == ""
	case onlyCause:
		cause = rest
	case onlySubject:
		subject = rest
	case causeThenSubject:
		cause, subject, fits = strings.Cut(rest, f.separator)
	case subjectThenCause:
		subject, cause = cutLastCause(rest, f.separator)
	}
	return Mark{Kind: k, Cause: Cause(cause), Subject: Subject(subject)}, fits
}

// lastCauses can follow a subject. PartVanished precedes PartDropped, with which it ends.
var lastCauses = []Cause{
	PartAttached, PartDetached, PartVanished, PartDropped, PartReattached, PartTruncated, PartUnclear,
	ChildMissed, ChildDeparted,
}

// cutLastCause splits names from their cause. Both may contain the separator, so an unknown cause stays in the subject.
func cutLastCause(text, separator string) (subject, cause string) {
	for _, c := range lastCauses {
		if names, found := strings.CutSuffix(text, separator+string(c)); found {
			return names, string(c)
		}
	}
	return text, ""
}

// MaxAlike limits the marks of one kind and cause whose subjects are only shown, and the gaps that have a Window.
// A retention job loses a partition every day.
const MaxAlike = 5

// WithoutSurplus removes the oldest mark that is like the last one, if there are too many. It is still in the log.
// A gap with a Window is never removed, but joined with another.
func WithoutSurplus(marks []checkpoint.StaleMark) []checkpoint.StaleMark {
	last, n := Parse(marks[len(marks)-1]), 0
	if _, hasWindow := last.gap(); hasWindow {
		return joinOldestGaps(marks)
	}
	for i, mark := range slices.Backward(marks) {
		if m := Parse(mark); m.Kind == last.Kind && m.Cause == last.Cause && !m.subjectDecides() {
			n++
		}
		if n > MaxAlike {
			return slices.Delete(marks, i, i+1)
		}
	}
	return marks
}

// subjectDecides reports whether a decision depends on the subject of m, so that no other mark can stand for it.
func (m Mark) subjectDecides() bool {
	_, isConstant := subjectTexts[m.Subject]
	_, hasWindow := m.gap()
	isNamedGap := m.Kind == Events && slices.Contains(namedGaps, m.Subject)
	return isConstant || hasWindow || isNamedGap
}
