package capture

import (
	"fmt"
	"slices"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
	"github.com/walrelay/walrelay/snapshot"
)

// SignalRead is a table that a signal names.
type SignalRead struct {
	snapshot.Table
	Condition string // not checked yet; empty for all rows
}

// SignalMatcher reports whether match accepts the name of a table, or that of a table that it is a partition of.
type SignalMatcher func(t snapshot.Table, match func(schema, table string) bool) bool

// NamesTables reports whether the signal applies only to certain tables.
func (s Signal) NamesTables() bool { return len(s.tables) > 0 }

// Resolve finds the signal's tables among the captured ones. As in Debezium, a name without a table does not affect
// the others; it is returned as a problem.
func (s Signal) Resolve(captured []snapshot.Table, matches SignalMatcher) (reads []SignalRead, problems []error) {
	used := make([]bool, len(s.tables))
	for _, t := range captured {
		named := false
		for i, p := range s.tables {
			if !t.Outbox && matches(t, p.match) {
				used[i], named = true, true
			}
		}
		if !named {
			continue
		}
		read, ok := SignalRead{Table: t}, true
		if i := slices.IndexFunc(s.conditions, func(c condition) bool { return matches(t, c.tables.match) }); i >= 0 {
			read.Condition = s.conditions[i].filter
			if s.blocking { // its filter is a whole statement
				read.Condition, ok = postgres.ConditionOfSelect(read.Condition, t.Schema, t.Name)
			}
		}
		if ok {
			reads = append(reads, read)
		} else {
			problems = append(problems, fmt.Errorf("the filter of a blocking snapshot must be SELECT * FROM %s WHERE …", t))
		}
	}
	for i, p := range s.tables {
		if !used[i] {
			problems = append(problems,
				fmt.Errorf("%q matches no captured table, or only outbox tables; write schema.table", p.text))
		}
	}
	// A misspelled table in a condition must not turn a small read into one of all rows.
	for _, c := range s.conditions {
		if slices.ContainsFunc(reads, func(r SignalRead) bool { return r.Condition == "" }) && s.Type == SignalExecute &&
			!slices.ContainsFunc(captured, func(t snapshot.Table) bool { return matches(t, c.tables.match) }) {
			return nil, append(problems, fmt.Errorf("the condition for %q applies to none of the captured tables",
				c.tables.text))
		}
	}
	return reads, problems
}

const (
	// A request must fit into a record, and so must the progress of its tables, each of which repeats the condition.
	maxTables         = 1000
	maxConditionBytes = 256 << 10
)

// Requests returns the requests for a signal and its checked reads. Tables with equal conditions share one.
func (s Signal) Requests(reads []SignalRead, now time.Time) (list []checkpoint.Request, err error) {
	add := func(condition string) int {
		r := checkpoint.Request{ID: checkpoint.NewRequestID(now), Where: condition, At: now}
		if s.Action != "" {
			r = checkpoint.NewControl(s.Action, nil, now)
		}
		r.ID = tablestate.BySignal.ID(r.ID)
		list = append(list, r)
		return len(list) - 1
	}
	if !s.NamesTables() {
		add("")
	}
	size, open := 0, map[string]int{}
	for _, r := range reads {
		i, ok := open[r.Condition]
		if !ok || len(list[i].Tables) == maxTables {
			i = add(r.Condition)
			open[r.Condition] = i
		}
		list[i].Tables = append(list[i].Tables, r.String())
		size += len(r.Condition)
	}
	if size > maxConditionBytes {
		return nil, fmt.Errorf("the filters of all tables have more than %d bytes; name fewer tables", maxConditionBytes)
	}
	return list, nil
}

// Spares reports whether a control request leaves a read alone. As in Debezium, stop-snapshot ends only reads that
// somebody has requested. Without a first snapshot or an automatic re-read, the topic would be wrong.
func Spares(r checkpoint.Request, read checkpoint.TableProgress) bool {
	return r.Action == checkpoint.ActionCancel && tablestate.RequesterOf(&r) == tablestate.BySignal &&
		!tablestate.RequesterOf(read.Request).IsUser()
}

// SignalQueue holds the requests of signals until they have been read back from the checkpoint topic. The zero value is
// empty.
type SignalQueue struct {
	unwritten []queued // in the order of the stream
	unread    map[string]bool
}

type queued struct {
	checkpoint.Request
	commit checkpoint.LSN
	seq    uint64
}

// Add queues the requests of the signal in a change.
func (q *SignalQueue) Add(commit checkpoint.LSN, seq uint64, requests []checkpoint.Request) {
	for _, r := range requests {
		q.unwritten = append(q.unwritten, queued{r, commit, seq})
	}
}

// Due reports whether a request needs a checkpoint, once the stream has sent everything up to received.
func (q *SignalQueue) Due(received checkpoint.LSN) bool {
	return len(q.unwritten) > 0 && q.unwritten[0].commit < received
}

// Checkpoint adds the requests of the signals that the position of cp has passed.
func (q *SignalQueue) Checkpoint(cp *checkpoint.Checkpoint) {
	for len(q.unwritten) > 0 {
		r := q.unwritten[0]
		if !cp.Position.HasTransaction(r.commit) && r.seq >= cp.Position.Skip(r.commit) {
			return
		}
		if q.unread == nil {
			q.unread = map[string]bool{}
		}
		cp.NewRequests, q.unwritten, q.unread[r.ID] = append(cp.NewRequests, r.Request), q.unwritten[1:], true
	}
}

// Loaded records that requests were read from the checkpoint topic.
func (q *SignalQueue) Loaded(requests []checkpoint.Request) {
	for _, r := range requests {
		delete(q.unread, r.ID)
	}
}

// Empty reports whether all requests have been read back.
func (q *SignalQueue) Empty() bool { return len(q.unwritten)+len(q.unread) == 0 }
