package admin

import (
	"cmp"
	"encoding/json"
	"slices"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/router"
)

const maxEvents = 20

// event is a line of the log or a kind of dead letter.
type event struct {
	At      time.Time `json:"at,omitzero"`
	Subject string    `json:"subject,omitempty"` // a table or topic
	Text    string    `json:"text"`
	Detail  string    `json:"detail,omitempty"`
	problem.Advice
}

// Events keeps the last warnings, errors and dead letters. The zero value is ready, and safe for concurrent use.
type Events struct {
	mu           sync.Mutex
	errors, dead []event // oldest first
}

// Write ignores a line without a level.
func (e *Events) Write(line []byte) (int, error) { return len(line), nil }

// WriteLevel implements zerolog.LevelWriter. It keeps only the fields below, because others can hold a row's key.
func (e *Events) WriteLevel(level zerolog.Level, line []byte) (int, error) {
	if level != zerolog.WarnLevel && level != zerolog.ErrorLevel {
		return len(line), nil
	}
	var l struct {
		Message, Error, Table, Topic, Hint, Remedy, Key string
		Code                                            problem.Code
	}
	_ = json.Unmarshal(line, &l) // a field of another type stays empty
	v := event{time.Now(), cmp.Or(l.Table, l.Topic), l.Message, l.Error, l.Code.Advice()}
	if l.Message == logmsg.ReloadNeedsRestart { // here it is a key of the configuration
		v.Subject = l.Key
	}
	v.Remedy = cmp.Or(l.Remedy, l.Hint, v.Remedy)
	e.add(&e.errors, v, func(old event) bool { return old.Detail == v.Detail })
	return len(line), nil
}

// DeadLetter records the last dead letter of a table and reason.
func (e *Events) DeadLetter(table, reason, position string) {
	a := problem.Advice{Runbook: "walrelaydeadletters"}
	switch reason {
	case router.ReasonOversize:
		a.Remedy = "Raise max.message.bytes of the topic, then send the row again."
	case router.ReasonRoute:
		a.Remedy = "Create the event's topic or correct the column that names it, then send the row again."
	default:
		a.Remedy = "Read the error in the dead-letter topic, correct the row and send it again."
	}
	e.add(&e.dead, event{time.Now(), table, reason, position, a}, func(event) bool { return true })
}

// add appends v. It removes earlier events with the same subject and text if replaces reports true.
func (e *Events) add(list *[]event, v event, replaces func(event) bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	*list = last(append(slices.DeleteFunc(*list, func(old event) bool {
		return old.Subject == v.Subject && old.Text == v.Text && replaces(old)
	}), v), maxEvents)
}

// lists returns copies. An error may quote a row, so an unprotected page gets only the causes that the status has
// shown too, without their values.
func (e *Events) lists(protected bool) (errors, dead []event) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, v := range e.errors {
		if !protected && v.Detail != "" && v.Text != logmsg.SessionRestart && v.Text != logmsg.PollingRestart {
			v.Detail = "The cause is in the log. Set admin.token to see it here."
		}
		if !protected {
			v.Text, v.Detail = problem.HideValues(v.Text), problem.HideValues(v.Detail)
		}
		errors = append(errors, v)
	}
	return errors, slices.Clone(e.dead)
}
