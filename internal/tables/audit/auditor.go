package audit

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/kafka/fold"
	"github.com/walrelay/walrelay/internal/tables/sweep"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/snapshot"
)

// Options configures an Auditor.
type Options struct {
	// Enabled compares all tables. Otherwise only a request causes a comparison.
	Enabled bool
	Budget  float64 // share of the time
	Repair  bool
	// RepairLimit is how many rows of a table may differ for it to be repaired.
	RepairLimit int64
	// Interval is the least time between two comparisons of a table.
	Interval time.Duration
	// Period, if not 0, is the time between two rounds of a table, also across sessions.
	Period time.Duration
	// Limit is how many rows a table may have to be compared unasked; 0 for any number. See also restAfter.
	Limit int64
	// Compare is nil if nothing can be compared.
	Compare Compare
	Lagging func() bool // called concurrently
	Board   *Board
	Logger  zerolog.Logger
}

// Host owns the tables. The Auditor calls it on the loop's goroutine.
type Host interface {
	// Tables returns the captured tables.
	Tables() []snapshot.Table
	Phase(t snapshot.Table) tablestate.Phase
	// OnlyCompletes is tablestate.OnlyCompletes.
	OnlyCompletes(t snapshot.Table) bool
	// Wanted is the opposite of Task.Unread.
	Wanted(t snapshot.Table) bool
	// Cancelled reports whether an operator has cancelled a read whose rows the topic may lack.
	Cancelled(t snapshot.Table) bool
	// Member returns a table's member as of the next checkpoint. SetAudit changes it, and causes a checkpoint.
	Member(table string) checkpoint.Member
	SetAudit(table, state string)
	// Marks returns the warnings about a table's topic, which leave it to the operator.
	Marks(table string) []checkpoint.StaleMark
	// RowsWhole is called if a comparison has found every row in the topic, with all its values.
	RowsWhole(table string)
	// EventsSent is called once every missing event of an outbox table is in a batch.
	EventsSent(table string)
	// HoldDeletes is called with the outcome of each sweep.
	HoldDeletes(t sweep.Table, cause string, o sweep.Outcome)
}

const (
	// Small tables share a job, because they can share its connections and its wait for the stream.
	batchTables, smallTable = 100, 20_000
	// leastRows is what any table counts as in a job, whose tables share the memory for their differences.
	leastRows = 1000
	// splitAfter is how long a comparison must have run for a restart to continue with half as many keys.
	splitAfter = time.Minute
	// storeInterval is how old the stored time of an equal table may get.
	storeInterval = time.Minute
	// maxPending limits the keys that wait for their repair, over all tables.
	maxPending = 50_000
)

// lane is a queue of tables. Each has one job at a time, so an outbox or an operator never waits for a large table.
type lane uint8

const (
	laneRequests lane = iota
	laneOutboxes
	laneTables
	lanes
)

// step is what happens to a table. The steps follow each other in this order.
type step uint8

const (
	idle      step = iota
	comparing      // a job runs, or is about to
	held           // differences wait for the catalog polls that could explain them
	sending        // the Sender has the difference
)

type table struct {
	def   snapshot.Table
	state tablestate.AuditState
	shown TableStatus
	saved time.Time // when state was stored
	due   time.Time

	failures int            // in a row
	readAt   checkpoint.LSN // see followRepairs

	step       step
	job        *job // nil if the result is of no use any more
	task       Task
	result     Result
	difference *sweep.Difference // while it is sent
	// answers means that the current work began after the last request.
	answers bool
	until   int // the poll that ends held
	repairs repairLog
	gap     fold.Gap // of the current round; a restart keeps only that there was one
	// lostValue means that a row has become a dead letter or lost a value since the comparison began.
	lostValue bool
}

type job struct {
	began  time.Time
	tables []*table
	cancel context.CancelFunc
	// work is nil once it runs. Until then it waits for the checkpoint after.
	work  sweep.Job
	after int
	split bool // see splitAfter
}

// Auditor takes tables from their comparison to the last record of their repair. It belongs to the loop's goroutine,
// and does no I/O there. DESIGN.md has its invariants.
type Auditor struct {
	o       Options
	host    Host
	sweeps  sweep.Options
	records router.Options // the settings with which records are written
	sender  *sweep.Sender
	keeps   func(snapshot.Table) bool // see sweep.Host
	pacer   *pacer

	tables map[string]*table    // by schema.table
	active map[string]*table    // those that are not idle
	logged map[string]time.Time // when each cause for not comparing a table was last logged
	jobs   [lanes]*job
	wake   bool // a job may be due
	now    time.Time

	polls, checkpoints int
}

// New returns an Auditor for a session that continues after committed. Its jobs run like those of sweeps.
func New(o Options, sends sweep.SenderOptions, host Host, committed checkpoint.Position) *Auditor {
	a := &Auditor{
		o: o, host: host, sweeps: sends.Sweep, pacer: &pacer{budget: o.Budget, lagging: o.Lagging},
		tables: map[string]*table{}, active: map[string]*table{}, logged: map[string]time.Time{},
	}
	a.records, a.sender = sends.Sweep.Format.Router, sweep.NewSender(sends, committed)
	a.keeps = func(t snapshot.Table) bool { return sends.Tables.Keeps(sends.Tables.Describe(t)) }
	return a
}

// Close releases temporary files, and withdraws the status. No job may be running.
func (a *Auditor) Close() {
	a.sender.Deletes.Close()
	for name := range a.tables {
		a.o.Board.remove(name)
	}
}

// Watch gives up the work on tables that have become busy. Call it before a read or a sweep can end, and after one can
// begin.
func (a *Auditor) Watch() {
	for _, t := range a.active {
		if a.isDisturbed(t) {
			a.abandon(t)
		}
	}
}

// isDisturbed reports whether a table is too busy for its step. With topics.compact-after, ordinary writes have rows
// read at any rate. A comparison allows for that, but a repair needs the Merger for itself.
func (a *Auditor) isDisturbed(t *table) bool {
	if !a.host.Phase(t.def).Busy() {
		return false
	}
	return t.step == sending || !a.records.WholeRows || !a.host.OnlyCompletes(t.def)
}

// Step starts the work that is due. polled means that the Host has the result of a new catalog poll.
func (a *Auditor) Step(now time.Time, polled bool) {
	a.now = now
	if a.o.Compare == nil {
		return
	}
	if polled {
		a.polls++
		a.followTables()
	}
	a.Watch()
	for _, name := range slices.Sorted(maps.Keys(a.active)) {
		a.advance(a.active[name])
	}
	if a.wake || polled {
		a.wake = false
		for l := range lanes {
			a.startJob(l)
		}
	}
	a.sender.Deletes.Dispatch()
}

// table returns the entry of a table, which it adds if necessary.
func (a *Auditor) table(def snapshot.Table) *table {
	name := def.String()
	if t := a.tables[name]; t != nil {
		return t
	}
	state, err := tablestate.ParseAuditState(a.host.Member(name).Audit)
	if err != nil {
		a.o.Logger.Warn().Err(err).Str("table", name).Msg("the audit of the table starts from the beginning")
	}
	t := &table{def: def, state: state, due: a.nextRound(state), readAt: a.host.Member(name).ReadAt}
	a.tables[name] = t
	a.show(t)
	return t
}

// followTables adds and removes entries.
func (a *Auditor) followTables() {
	left := maps.Clone(a.tables)
	for _, def := range a.host.Tables() {
		switch t := left[def.String()]; {
		case t != nil && t.def.OID == def.OID && t.def.Outbox == def.Outbox:
			t.def = def
			a.followRepairs(t)
			if t.shown.AboveLimit != a.leavesOut(t) {
				a.show(t)
			}
			delete(left, def.String())
		case t != nil: // another table has taken the name
		case a.o.Enabled, a.host.Member(def.String()).Audit != "":
			a.table(def)
		}
	}
	for name, t := range left {
		a.abandon(t)
		delete(a.tables, name)
		a.o.Board.remove(name)
	}
}

func (a *Auditor) setStep(t *table, s step) {
	t.step = s
	if s == idle {
		t.result, t.difference, a.wake = Result{}, nil, true
		delete(a.active, t.def.String())
	} else {
		a.active[t.def.String()] = t
	}
	a.show(t)
}

// abandon discards the result of a table. It is compared again.
func (a *Auditor) abandon(t *table) {
	t.answers = false
	if t.step == sending {
		a.sender.Stop(t.difference)
		a.endRepair(t)
		return
	}
	if t.job != nil && len(t.job.tables) == 1 {
		t.job.cancel()
	}
	t.job = nil
	a.setStep(t, idle)
}

func (a *Auditor) store(t *table) { a.storeAs(t, t.state) }

func (a *Auditor) storeAs(t *table, s tablestate.AuditState) {
	text, err := s.Encode()
	if err != nil { // the clock is beyond the year 9999
		a.o.Logger.Error().Err(err).Stringer("table", t.def).Msg("cannot store the progress of the audit")
	}
	a.host.SetAudit(t.def.String(), text)
	t.saved = a.now
}

func (t *table) lane() lane {
	switch {
	case t.state.Requested:
		return laneRequests
	case t.def.Outbox:
		return laneOutboxes
	}
	return laneTables
}

// dueTables returns the tables for a lane's next job: one large table, or several small ones.
func (a *Auditor) dueTables(l lane) (due []*table) {
	for _, t := range a.tables {
		if t.lane() == l && t.step == idle && a.isDue(t) && !a.isDisturbed(t) {
			due = append(due, t)
		}
	}
	slices.SortFunc(due, a.compareTurns)
	due = Batch(due, func(t *table) int64 { return t.def.Estimate })
	return due[:min(len(due), batchTables)] // a paced job takes long, and a restart loses its results
}

func (a *Auditor) pendingKeys() (n int) {
	for _, t := range a.active {
		n += len(t.result.Rows) + len(t.result.Gone)
	}
	return n
}

func (a *Auditor) startJob(l lane) {
	disabled := l != laneRequests && !a.o.Enabled
	if a.jobs[l] != nil || disabled || a.pendingKeys() >= maxPending {
		return
	}
	due := a.dueTables(l)
	if len(due) == 0 {
		return
	}
	j, tasks := &job{began: a.now, tables: due}, make([]Task, len(due))
	for i, t := range due {
		t.job, t.answers, t.state.Tried = j, l == laneRequests, a.now.UTC().Truncate(time.Second)
		t.task, t.lostValue = a.taskOf(t), false
		tasks[i] = t.task
		a.setStep(t, comparing)
	}
	// The last records of a read or a repair may not be in Kafka yet. Their keys would be repaired a second time.
	a.jobs[l], j.after = j, a.checkpoints+1
	a.store(due[0])
	topics := a.topicsToBind(tasks)
	j.work, j.cancel = sweep.Cancellable(func(ctx context.Context) func() {
		results, err := a.compareBound(ctx, tasks, topics, l != laneRequests)
		return func() {
			a.jobs[l], a.wake = nil, true
			for i, t := range due {
				if t.job == j && err != nil {
					a.compared(t, Result{Problem: err.Error()})
				} else if t.job == j {
					a.compared(t, results[i])
				}
			}
		}
	})
}

// compare runs on a job's goroutine.
func (a *Auditor) compare(ctx context.Context, tasks []Task, paced bool) ([]Result, error) {
	if !paced {
		return a.o.Compare(ctx, tasks, nil)
	}
	m := &Meter{pacer: a.pacer, since: time.Now()}
	if err := m.Sleep(ctx, 0); err != nil {
		return nil, err
	}
	defer func() { a.pacer.charge(time.Since(m.since), time.Now()) }() // the next job pauses for it
	return a.o.Compare(ctx, tasks, m)
}

func (a *Auditor) taskOf(t *table) Task {
	task := Task{
		Table: t.def, To: tablestate.AuditSlots, Events: t.state.Events, Unread: !a.host.Wanted(t.def),
		Strict: t.answers && !t.def.Outbox, // an expired event must not be sent again
		Repair: t.answers || a.repairsUnasked(t.def), Cost: &Cost{Since: a.now.Add(-a.turn())},
	}
	if !t.answers {
		task.Limit = a.o.Limit
	}
	if t.answers && len(t.state.Differences) == 0 {
		task.Events.Full = time.Time{} // the operator has found something before the floor
	}
	if r := t.state.Round; r.Width > 0 && r.Done < tablestate.AuditSlots && !t.answers && t.splittable() {
		task.From, task.To = r.Done, min(r.Done+r.Width, tablestate.AuditSlots)
	}
	return task
}

// repairsUnasked reports whether a table's differences are repaired without a request. A repair sends snapshot rows, so
// it stays away from a table whose snapshots the file or an operator has stopped.
func (a *Auditor) repairsUnasked(t snapshot.Table) bool {
	return a.o.Repair && !t.Outbox && a.host.Wanted(t) && !a.host.Cancelled(t)
}

func (t *table) splittable() bool { return !t.def.Outbox && !t.def.Whole }

// compared handles the result of a table's comparison.
func (a *Auditor) compared(t *table, r Result) {
	if t.job.split {
		t.saved = time.Time{}
	}
	t.job, t.result = nil, r
	t.state.TooLarge = r.TooLarge
	if r.TooLarge {
		r.Problem = "" // the file has chosen that
	}
	if a.retriesQuietly(t, r.Problem) {
		return
	}
	if len(r.Differences) > 0 {
		t.until = a.polls + 2 // the next poll may have begun before the comparison ended
		a.setStep(t, held)
		return
	}
	cause := problem.Problem{Tables: []string{t.def.String()}, Text: r.Problem}.Key()
	if r.Problem != "" && r.Problem != t.shown.Problem && a.now.Sub(a.logged[cause]) > 24*time.Hour {
		a.logged[cause] = a.now
		a.o.Logger.Warn().Stringer("table", t.def).Str("why", r.Problem).
			Msg("the audit cannot compare a table; walrelay status lists others with the same cause")
	}
	t.shown.Problem = r.Problem
	a.finish(t)
}

// advance moves an active table on to its next step, if the current one is over.
func (a *Auditor) advance(t *table) {
	switch t.step {
	case comparing:
		if j := t.job; !j.split && len(j.tables) == 1 && a.now.Sub(j.began) >= splitAfter && !t.answers {
			j.split = true
			s := t.state
			s.Round.Width = max(1, (t.task.To-t.task.From)/2)
			a.storeAs(t, s)
		}
	case held:
		if mergerTaken := t.task.Repair && a.host.Phase(t.def).Busy(); a.polls >= t.until && !mergerTaken {
			a.report(t)
		}
	case sending:
		a.continueRepair(t)
	}
}

// finish ends a comparison that no repair follows.
func (a *Auditor) finish(t *table) {
	s, r := &t.state, &t.result
	before := *s
	s.Requested, t.repairs.stalls = s.Requested && !t.answers, 0
	t.due = a.now.Add(a.o.Interval)
	if r.Problem == "" {
		a.judgePartialRows(t)
		t.endPart()
	}
	a.schedule(t)
	if s.Round.Done == 0 && !t.def.Outbox {
		s.NotBefore = a.restAfter(*t.task.Cost)
	}
	if s.Requested != before.Requested || s.Round != before.Round || !s.Kept.Equal(before.Kept) ||
		!s.Ended.Equal(before.Ended) || !s.NotBefore.Equal(before.NotBefore) ||
		a.now.Sub(t.saved) >= storeInterval || s.Equal.Compare(s.Differed) != before.Equal.Compare(before.Differed) {
		a.store(t)
	}
	a.setStep(t, idle)
}

// endPart adds the result to the round, and ends that after its last slot.
func (t *table) endPart() {
	s, r := &t.state, &t.result
	if t.task.From == 0 {
		s.Round = tablestate.AuditRound{Began: r.Began.UTC().Truncate(time.Millisecond), Width: s.Round.Width}
		t.shown.Unchecked, t.shown.Intended, t.gap = 0, 0, fold.Complete
	}
	if s.Reloaded && r.Kept > 0 {
		r.Gap = cmp.Or(r.Gap, fold.ReloadedRows)
	}
	if r.Gap != fold.Complete && len(r.Differences) == 0 && !s.Round.Differs {
		t.gap, s.Differed = r.Gap, s.Round.Began
	}
	t.shown.Unchecked += r.Unchecked
	t.shown.Intended += r.Kept + r.Skipped
	if t.task.To-t.task.From == tablestate.AuditSlots && r.Kept+r.Skipped+r.Differences["extra"] == 0 {
		s.Kept, s.Reloaded = time.Time{}, false
	}
	s.Round.Done, s.Round.Differs = t.task.To, s.Round.Differs || len(r.Differences) > 0
	if s.Round.Done < tablestate.AuditSlots {
		t.due = time.Time{}
		return
	}
	if !s.Round.Differs {
		s.Equal, s.Differences, s.Events = s.Round.Began, nil, r.Events
		t.shown.Incomplete = string(t.gap)
		if s.Equal.After(s.Differed) {
			s.Proved = s.Equal
		}
		if t.task.From == 0 {
			s.Floor = r.Floor
		}
		t.shown.Examples, t.shown.Advice, t.repairs = nil, "", repairLog{}
	}
	s.Round = tablestate.AuditRound{}
}

// show publishes what is known about a table.
func (a *Auditor) show(t *table) {
	s := &t.shown
	s.Table, s.Equal, s.Differences = t.def.String(), t.state.Equal, t.state.Differences
	s.Repairing, s.differed = t.step == sending, t.state.Differed
	s.AboveLimit, s.proved, s.due = a.leavesOut(t), t.state.LastProof(), time.Time{}
	if !s.Equal.IsZero() {
		s.due = s.Equal.Add(max(a.o.Period, t.state.NotBefore.Sub(t.state.Tried)))
	}
	if a.o.Enabled {
		a.o.Board.set(*s, t.def.Outbox)
	}
}
