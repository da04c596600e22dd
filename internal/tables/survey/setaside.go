package survey

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/replication"
)

// SetAside is a table that the configuration selects but that cannot be captured for now. It is captured automatically
// once the remedy is applied.
type SetAside struct {
	Table  string `json:"table"` // schema.table
	Reason string `json:"reason"`
	Remedy string `json:"remedy"` // runnable SQL, or a configuration change
	// Captured is set if the table was captured before, has dropped changes, or is an outbox.
	// Its topic is falling behind.
	Captured bool `json:"captured,omitempty"`

	oid     uint32
	cause   string              // see Cause
	refusal *checkpoint.Refusal // the source of Reason, if any
	fix     []Statement         // Remedy, if check --fix may put it into its script; see fixedBy
	// noExclusion is set if Remedy already offers to exclude the table, or if source.tables cannot exclude it.
	noExclusion bool
	// obstructed is set if the table must not be published as it is, and no statement would safely change that.
	obstructed bool

	passing  bool // the problem can pass by itself, so the stream waits for an intact table; see ErrHeld
	intact   bool // the table was captured until now, and none of its changes were dropped
	mistake  bool // the configuration does not match the table; see refuseMistakes
	misnamed bool // an entry for a table that does not exist may be meant for it; see findMisnamed
	narrowed bool // an outbox that is published in part; the published events are still sent
	// topic, if not empty, is the topic that Kafka does not provide. The table has passed all other checks.
	topic string
	// unpublish is set if its row filter cannot be applied. In the publication it could make the application's writes
	// fail, or put rows into the stream that must not be sent.
	unpublish bool
}

// OID returns the OID of the table, or 0 if it does not exist.
func (a SetAside) OID() uint32 { return a.oid }

// String formats a for a list of problems.
func (a SetAside) String() string {
	if a.narrowed {
		return fmt.Sprintf("outbox %s misses events: %s; to resolve: %s", a.Table, a.Reason, a.Remedy)
	}
	return fmt.Sprintf("table %s is not captured: %s; to resolve: %s", a.Table, a.Reason, a.Remedy)
}

// Problem returns a for the status. It is a warning unless the table's topic is falling behind.
func (a SetAside) Problem() problem.Problem {
	return problem.Problem{
		Code: problem.SetAside, Warning: !a.Captured, Tables: []string{a.Table}, Text: a.Table + ": " + a.Reason,
		Advice: problem.Advice{Remedy: a.Remedy, Command: JoinSQL(a.fix)}, Kind: a.cause,
	}
}

// markedRemedy returns Remedy for problem.Steps.
func (a SetAside) markedRemedy() string {
	switch {
	case a.fix != nil && JoinSQL(a.fix) == a.Remedy: // a Preview may have combined it with others
		return problem.Run(a.Remedy)
	case a.refusal != nil && a.refusal.Remedy == a.Remedy:
		return strings.Join(advise.Steps(a.refusal), "; ")
	}
	return a.Remedy
}

// remedyParts returns the statements or steps of Remedy, without marks.
func (a SetAside) remedyParts() (steps []string) {
	switch {
	case a.fix != nil:
		for _, s := range a.fix {
			steps = append(steps, s.SQL)
		}
	case a.refusal != nil:
		for _, step := range advise.Steps(a.refusal) {
			steps = append(steps, problem.Sentence(step))
		}
	case a.Remedy != "":
		steps = []string{a.Remedy}
	}
	return steps
}

// RefuseNarrowed returns a refusal if a is an outbox whose publication leaves out events, or parts of them.
func (a SetAside) RefuseNarrowed() error {
	if !a.narrowed {
		return nil
	}
	return &checkpoint.Refusal{What: "outbox " + a.Table + ": " + a.Reason, Risk: "events are missing", Remedy: a.Remedy}
}

// Cause is Reason without the names of partitions and columns, so it is equal for tables that have the same problem.
func (a SetAside) Cause() string { return cmp.Or(a.cause, a.Reason) }

// Advice returns Steps as one sentence.
func (a SetAside) Advice() string { return problem.Sentence(a.Steps()...) }

// Steps returns Remedy, in which problem.Run marks the commands, and the alternative of not capturing the table.
func (a SetAside) Steps() []string {
	if a.noExclusion {
		return []string{a.markedRemedy()}
	}
	return []string{a.markedRemedy(), "or " + exclusion(a.Table)}
}

func exclusion(table string) string {
	return fmt.Sprintf("exclude it under source.tables (%s)", quoting.Exclusion(table))
}

// FromRefusal converts the refusal in err to a SetAside. It returns false if err is not a refusal.
func FromRefusal(oid uint32, table string, err error) (SetAside, bool) {
	var r *checkpoint.Refusal
	if !errors.As(err, &r) {
		return SetAside{}, false
	}
	reason := r.What
	if r.FromRows {
		reason += ": " + replication.WithoutRowData(r.Err)
	} else if r.Err != nil {
		reason += ": " + r.Err.Error()
	}
	return SetAside{oid: oid, Table: table, Reason: reason, Remedy: r.Remedy, refusal: r}, true
}

// SetAsideList holds the tables that are currently set aside. Surveys find most of them. The others failed while their
// changes were routed or their rows were read. It is safe for concurrent use.
type SetAsideList struct {
	// Hold is source.hold. Set it before the first use.
	Hold time.Duration

	count func(int)
	log   zerolog.Logger

	mu       sync.Mutex
	surveyed map[uint32]SetAside // by OID
	missing  map[string]SetAside // tables that do not exist, by name
	blocked  map[uint32]SetAside // see BlockedTopics
	failed   map[uint32]failure
	failures map[uint32]int // how often each table has failed
	holds    holds
	dropped  map[uint32]bool // surveyed tables that have lost changes
	behind   map[uint32]bool // see SetBehind
}

type failure struct {
	SetAside
	retryAt time.Time
	// walEnd is the end of WAL when a survey first found no problem, or 0. Changes before it may still fail.
	walEnd checkpoint.LSN
}

// The delay before a failed table is retried grows quickly, because each attempt may read most of the table. A problem
// that can pass shows at the first row, as does a missing right, so these are retried more often.
const (
	firstRetryDelay = 5 * time.Second
	retryFactor     = 12
	maxRetryDelay   = 6 * time.Hour
	maxPassingDelay = time.Minute
)

// NewSetAsideList returns an empty SetAsideList. After each update it calls count with the number of tables.
func NewSetAsideList(count func(int), log zerolog.Logger) *SetAsideList {
	return &SetAsideList{
		count: count, log: log, failed: map[uint32]failure{}, failures: map[uint32]int{}, holds: holds{},
		dropped: map[uint32]bool{},
	}
}

// SetSurveyed replaces the tables that the previous survey set aside. It leaves out those of BlockedTopics. It also
// leaves out those that the stream must wait for, and then returns ErrHeld.
func (r *SetAsideList) SetSurveyed(found []SetAside) (held error) {
	r.update(func() {
		before := r.blocked
		r.surveyed, r.missing, r.blocked = map[uint32]SetAside{}, map[string]SetAside{}, map[uint32]SetAside{}
		for _, a := range found {
			a.intact = a.intact || before[a.oid].intact // the Surveyor does not know that it has stayed captured
			if _, failed := r.failed[a.oid]; a.topic != "" && a.intact && !failed {
				r.blocked[a.oid] = a
			} else if err := r.waitLocked(a); err != nil {
				held = cmp.Or(held, err)
			} else if a.oid == 0 {
				r.missing[a.Table] = a
			} else {
				r.surveyed[a.oid] = a
			}
		}
	})
	return held
}

func (r *SetAsideList) waitLocked(a SetAside) error {
	if _, failed := r.failed[a.oid]; failed {
		return nil
	}
	return r.holds.wait(a, r.Hold, time.Now())
}

// AddFailed sets aside a table that could not be routed or read. If the stream must wait for the table instead, it
// returns ErrHeld.
func (r *SetAsideList) AddFailed(a SetAside) (held error) {
	r.update(func() {
		_, blocked := r.blocked[a.oid]
		if blocked || !a.isUncompacted() { // see Surveyor.waitsForTopic
			held = r.waitLocked(a)
		}
		if held == nil {
			r.failLocked(a)
		}
		if !blocked {
			return
		}
		for _, other := range r.blocked { // they share the wait, or each would stop the stream for source.hold
			if r.waitLocked(other) == nil {
				r.failLocked(other)
			}
		}
	})
	return held
}

func (r *SetAsideList) failLocked(a SetAside) {
	delay := firstRetryDelay
	for range min(r.failures[a.oid], 10) {
		delay = min(retryFactor*delay, maxRetryDelay)
	}
	denied := a.refusal != nil && replication.HasCode(a.refusal.Err, replication.CodeInsufficientPrivilege)
	if a.passing || denied {
		delay = min(delay, maxPassingDelay)
	}
	r.failures[a.oid]++
	r.failed[a.oid] = failure{SetAside: a, retryAt: time.Now().Add(delay)}
	delete(r.blocked, a.oid)
}

// ForgetFailed releases all failed tables. Call it if another instance has delivered since they failed.
func (r *SetAsideList) ForgetFailed() { r.update(func() { clear(r.failed) }) }

// RetryFailed releases a failed table once a survey finds no problem with it and the committed position has passed
// that survey. walEnd is the end of WAL after the latest survey.
func (r *SetAsideList) RetryFailed(walEnd, committed checkpoint.LSN) {
	r.update(func() {
		r.holds.end(walEnd, committed)
		for oid, f := range r.failed {
			_, surveyed := r.surveyed[oid]
			switch {
			case surveyed:
				f.walEnd = 0
			case f.walEnd == 0:
				f.walEnd = walEnd
			case committed >= f.walEnd && time.Now().After(f.retryAt):
				delete(r.failed, oid)
				continue
			}
			r.failed[oid] = f
		}
	})
}

// HasFailed reports whether any table waits for RetryFailed.
func (r *SetAsideList) HasFailed() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.failed)+len(r.holds) > 0
}

// Dropped records that a change of a table was dropped, and returns the table's name. ok is false if it is not listed.
func (r *SetAsideList) Dropped(oid uint32) (name string, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	a, ok := r.surveyed[oid]
	if !ok {
		f, failed := r.failed[oid]
		return f.Table, failed
	}
	r.dropped[oid] = true
	return a.Table, true
}

// SetBehind records the tables whose topics lack changes, under any of their names.
func (r *SetAsideList) SetBehind(oids map[uint32]bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.behind = oids
}

// OIDs returns the tables as a new set.
func (r *SetAsideList) OIDs() map[uint32]bool {
	oids := r.Failed()
	r.mu.Lock()
	defer r.mu.Unlock()
	for oid := range r.surveyed {
		oids[oid] = true
	}
	return oids
}

// Failed is OIDs for only the tables of AddFailed.
func (r *SetAsideList) Failed() map[uint32]bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	oids := map[uint32]bool{}
	for oid := range r.failed {
		oids[oid] = true
	}
	return oids
}

// List returns the tables, ordered by name.
func (r *SetAsideList) List() []SetAside {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.listLocked()
}

func (r *SetAsideList) listLocked() []SetAside {
	list := slices.AppendSeq(slices.Collect(maps.Values(r.surveyed)), maps.Values(r.missing))
	for i, a := range list {
		list[i].Captured = a.Captured || r.dropped[a.oid] || r.behind[a.oid]
	}
	for oid, f := range r.failed {
		if _, listed := r.surveyed[oid]; !listed {
			list = append(list, f.SetAside)
		}
	}
	slices.SortFunc(list, func(a, b SetAside) int { return cmp.Compare(a.Table, b.Table) })
	return list
}

// maxLogged limits how many lines are logged at once.
const maxLogged = 20

// update runs change under the lock, and logs the tables that it added or removed.
func (r *SetAsideList) update(change func()) {
	r.mu.Lock()
	before := r.listLocked()
	change()
	after := r.listLocked()
	r.mu.Unlock()

	r.count(len(after))
	gone := map[string]string{} // reasons by table
	for _, b := range before {
		gone[b.Table] = b.Reason
	}
	var added []SetAside
	for _, a := range after {
		if gone[a.Table] != a.Reason {
			added = append(added, a)
		}
		delete(gone, a.Table)
	}
	r.logAdded(added)
	for _, table := range slices.Sorted(maps.Keys(gone)) {
		r.log.Info().Str("table", table).Msg("table is no longer set aside")
	}
}

// logAdded logs each table with its own remedy. If they are too many, those with the same problem share a line.
func (r *SetAsideList) logAdded(added []SetAside) {
	left := len(added)
	groups := problem.Groups(added, func(a SetAside) string {
		if len(added) <= maxLogged {
			return ""
		}
		return a.Problem().Key()
	})
	for _, group := range groups[:min(len(groups), maxLogged)] {
		var others []string
		for _, a := range group[1:] {
			others = append(others, a.Table)
		}
		a, line := group[0], problem.Line(r.log, problem.SetAside, others)
		if a.refusal != nil && a.refusal.FromRows {
			line = line.Err(a.refusal.Err)
		}
		message := logmsg.TableSetAside
		if a.narrowed {
			message = "outbox is published only in part; the published events are sent, and the others are missing"
		}
		line.Str("table", a.Table).Str("reason", a.Reason).Str("remedy", a.Remedy).
			Bool("captured_before", a.Captured).Msg(message)
		left -= len(group)
	}
	if left > 0 {
		r.log.Warn().Int("more", left).Msg("more tables are set aside; run walrelay status to list them")
	}
}
