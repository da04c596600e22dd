// Package problem describes what needs an operator's attention, as values. The status, its page, the log and check show
// them, and combine the equal ones by the same rule.
package problem

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/rs/zerolog"
)

// Problem is one thing that is wrong, or that may become so.
type Problem struct {
	Code Code `json:"code"`
	// Warning is set if it does not make the status fail.
	Warning bool `json:"warning,omitempty"`
	// KeepsReady is set if it is no warning, but does not make the connector unready either.
	KeepsReady bool `json:"-"`
	// Harmless is set for a warning of the code Setup that describes a choice. Any other one raises a ticket.
	Harmless bool `json:"harmless,omitempty"`
	// Tables are the tables or topics that it concerns. Text and Remedy speak of the first.
	Tables []string `json:"tables,omitempty"`
	Text   string   `json:"text"`
	Advice
	// Message is for people. The source of a problem sets the parts that it knows, and Summarize the others.
	Message Message `json:"message,omitzero"`
	// RowsDiffer is set if the remedy of a stale topic is to send the table's rows again.
	RowsDiffer bool `json:"rows_differ,omitempty"`
	// ID names the condition for walrelay check and for Accept, and gives it its Class. It may be empty.
	ID ID `json:"id,omitempty"`
	// Accepted is set for a ticket that the file has made a note.
	Accepted bool `json:"accepted,omitempty"`
	// Kind is equal for problems that differ only in details. If it is empty, they may differ only in their table.
	Kind string `json:"-"`
	// Standing is set for a layout that is in use on purpose. It is a note, whatever the class of its id.
	Standing bool `json:"-"`
}

// About returns a warning about a table or topic, which text names.
func (c Code) About(table, text string) Problem {
	return Problem{Code: c, Warning: true, Tables: []string{table}, Text: text}
}

// Table returns the table or topic that Text speaks of, or "".
func (p Problem) Table() string { return cmp.Or(p.Tables...) }

// Warnings returns a warning for each text that is not empty.
func Warnings(code Code, texts ...string) (list []Problem) {
	for _, text := range texts {
		if text != "" {
			list = append(list, Problem{Code: code, Warning: true, Text: text})
		}
	}
	return list
}

// Notes returns a harmless warning about the setup for each text that is not empty.
func Notes(texts ...string) []Problem {
	list := Warnings(Setup, texts...)
	for i := range list {
		list[i].Harmless = true
	}
	return list
}

// ThreatensData reports whether p is a warning about the setup that needs a ticket.
func (p Problem) ThreatensData() bool { return p.Code == Setup && p.Warning && !p.Harmless }

// String returns p as one sentence.
func (p Problem) String() string {
	if p.Remedy == "" {
		return p.Text
	}
	return p.Text + "; to resolve: " + p.Remedy
}

// Report is the part of a status that says what needs attention: when streaming, when polling and offline.
type Report struct {
	// Problems make the status fail. Most of them also make the connector unready; see Unready.
	Problems []string `json:"problems,omitempty"`
	// Warnings describe, for example, what the configuration omits on purpose, such as updates of tables without a
	// replica identity. They do not make the connector unready.
	Warnings []string `json:"warnings,omitempty"`
	// Details has the problems, the warnings, the tables that are set aside and the findings of the audit as values.
	// Equal ones are combined.
	Details []Problem `json:"details,omitempty"`
	// Notes are the risks that need no action now: common ones, and those that the file accepts. No other field has them.
	Notes []Problem `json:"notes,omitempty"`

	keepReady []string // a part of Problems
}

// Unready returns the Problems that make the connector unready.
func (r Report) Unready() []string {
	return slices.DeleteFunc(slices.Clone(r.Problems), func(text string) bool { return slices.Contains(r.keepReady, text) })
}

// NewReport returns the report of list. onlyDetails get no sentence, because the status has other fields for them.
func NewReport(list []Problem, onlyDetails ...Problem) Report {
	var notes, rest []Problem
	for _, p := range list {
		if p.IsNote() {
			notes = append(notes, p)
		} else {
			rest = append(rest, p)
		}
	}
	r := Report{Details: Summarize(slices.Concat(rest, onlyDetails)), Notes: Summarize(notes)}
	r.Problems, r.Warnings = Texts(rest)
	r.keepReady, _ = Texts(slices.DeleteFunc(rest, func(p Problem) bool { return !p.KeepsReady }))
	return r
}

// Texts returns the sentences of the problems, and those of the warnings.
func Texts(list []Problem) (problems, warnings []string) {
	for _, p := range list {
		if p.Warning {
			warnings = append(warnings, p.String())
		} else {
			problems = append(problems, p.String())
		}
	}
	return problems, warnings
}

// Key is equal for equal problems. It is empty for one that concerns no table.
func (p Problem) Key() string {
	if len(p.Tables) == 0 {
		return ""
	}
	_, bare, _ := strings.Cut(p.Tables[0], ".") // PostgreSQL's errors leave out the schema
	unnamed := strings.NewReplacer(p.Tables[0], "", `"`+bare+`"`, "")
	kind := cmp.Or(p.Kind, unnamed.Replace(p.Text))
	return fmt.Sprintln(p.Code, p.ID, p.Warning, p.Harmless, p.Accepted, p.Command == "", kind)
}

// Summarize combines equal problems, adds the advice for their codes, and puts the warnings last.
func Summarize(list []Problem) []Problem {
	var problems, warnings []Problem
	for _, group := range Groups(list, Problem.Key) {
		p, general := group[0], group[0].Code.Advice()
		p.Tables, p.Message = tablesOf(group), p.Explain()
		p.Remedy, p.Runbook = cmp.Or(p.Remedy, general.Remedy), general.Runbook
		if p.Code == SetAside && p.Command != "" && len(group) > 1 {
			p.Command = checkFix
			p.Message.Steps = slices.Concat(p.Message.Steps, Steps("for the fixes of all tables, run:"+Run(checkFix)))
		}
		if p.Command = cmp.Or(p.Command, general.Command); p.Warning {
			warnings = append(warnings, p)
		} else {
			problems = append(problems, p)
		}
	}
	return append(problems, warnings...)
}

func tablesOf(group []Problem) (tables []string) {
	for _, p := range group {
		tables = append(tables, p.Tables...)
	}
	return tables
}

// LogNew logs the problems of now that are not in before. Equal ones get one line.
func LogNew(log zerolog.Logger, before, now []Problem) {
	known := map[string]bool{}
	for _, p := range before {
		known[p.Text] = true
	}
	added := slices.DeleteFunc(slices.Clone(now), func(p Problem) bool { return known[p.Text] })
	for _, group := range Groups(added, Problem.Key) {
		Line(log, group[0].Code, tablesOf(group[1:])).Msg(group[0].String())
	}
}

// Line begins a warning in the log. others are the further tables that have the same problem.
func Line(log zerolog.Logger, code Code, others []string) *zerolog.Event {
	line := log.Warn().Str("code", string(code))
	if len(others) > 0 {
		line = line.Str("same_for", List(others))
	}
	return line
}

// minGroup is the smallest number of equal items that are shown as one.
const minGroup = 3

// Groups combines the items that have the same key, in the order of their first members. An item with an empty key
// stays alone.
func Groups[S ~[]T, T any](items S, key func(T) string) (groups []S) {
	keys, byKey := make([]string, len(items)), map[string]S{}
	for i, item := range items {
		if keys[i] = key(item); keys[i] != "" {
			byKey[keys[i]] = append(byKey[keys[i]], item)
		}
	}
	done := map[string]bool{}
	for i, item := range items {
		if group := byKey[keys[i]]; len(group) < minGroup {
			groups = append(groups, S{item})
		} else if !done[keys[i]] {
			groups, done[keys[i]] = append(groups, group), true
		}
	}
	return groups
}

// List formats the first few names, and counts the rest.
func List(names []string) string {
	const limit = 8
	if len(names) > limit {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:limit], ", "), len(names)-limit)
	}
	return strings.Join(names, ", ")
}

// CodedError has the code of an error whose cause does not show it.
type CodedError struct {
	error
	Code Code
}

// Unwrap returns the cause.
func (e *CodedError) Unwrap() error { return e.error }

// Wrap makes the status report err under c.
func (c Code) Wrap(err error) error { return &CodedError{err, c} }
