package repair

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/internal/kafka/fold"
	"github.com/walrelay/walrelay/internal/tables/audit"
	"github.com/walrelay/walrelay/internal/tables/stale"
	"github.com/walrelay/walrelay/internal/tables/sweep"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
	"github.com/walrelay/walrelay/snapshot"
)

// maxPending limits the memory of the differences that one job finds, and of those that wait to be sent.
const maxPending = 24 << 20

// step is how far a comparison has come. The steps follow each other in this order.
type step uint8

const (
	comparing step = iota
	held           // the result waits for the catalog polls that could explain it
	sending        // the Sender has the difference
)

// comparison is the work for one table's question.
type comparison struct {
	question
	table  snapshot.Table
	topic  checkpoint.Topic
	member checkpoint.Member // before it began
	began  checkpoint.LSN

	step     step
	progress fold.Progress
	result   audit.Result
	until    int // the poll that ends held

	difference *sweep.Difference // nil before the step sending
	announced  bool
	swept      sweep.Outcome
	rows       int64 // sent
}

// job is one call of Options.Compare. One runs at a time.
type job struct {
	list   []*comparison
	work   sweep.Job
	cancel context.CancelFunc
	awaits int // deliveries before it begins
	// awaited means that a job of this session waits for it, and detached that it runs in the Background.
	awaited, detached bool

	done     chan struct{}
	topicIDs map[string]string // from before it began
	results  []audit.Result
	err      error
}

// wholeReader is the repairs that send whole tables, as comparisons see them.
type wholeReader interface {
	readWhole(def snapshot.Table, n tablestate.Need, deletesApproved bool) bool
	resend(def snapshot.Table)
	isRead(t snapshot.Table) bool
	siblingResends(t sweep.Table) bool
	applyPauses()
}

// comparisons takes each table that is in doubt from its question to the last record of its difference.
type comparisons struct {
	tables     *tables
	report     *reporter
	whole      wholeReader
	schedule   *snapshot.Schedule
	members    *tablestate.Store
	detector   Detector
	background *Background
	sender     *sweep.Sender
	sweeps     sweep.Options
	log        zerolog.Logger

	// See Options.
	compare         audit.Compare
	received        func() checkpoint.LSN
	needsCheckpoint func() bool
	onChange        func()

	waits       map[uint32]wait // by OID
	waitCount   uint64
	polls       int
	awaitedPoll int  // see awaitPolls
	inFlight    bool // a batch is being delivered
	unsent      bool // the current batch has records of a read or a repair
}

// watch discards the comparisons whose results no longer count. Call it before a read or a sweep can end.
func (cs *comparisons) watch() {
	for name, c := range cs.background.comparisons {
		if !cs.isCurrent(c) {
			cs.discard(name)
		}
	}
}

func (cs *comparisons) isCurrent(c *comparison) bool {
	name := c.table.String()
	t, published := cs.schedule.Table(c.table.OID)
	if !published || t.String() != name || t.Outbox != c.table.Outbox || cs.tables.aside(t.OID) || cs.whole.isRead(t) {
		return false
	}
	m, topic := cs.members.Member(name), cs.tables.topic(t.Schema, t.Name)
	// A session that has not used the topic yet creates it again with its next record, and does not end.
	return m.OID == t.OID && tablestate.InDoubt(m) && !kafka.IsOther(c.topic, topic) &&
		slices.Equal(topicMarks(m), topicMarks(c.member))
}

func topicMarks(m checkpoint.Member) []checkpoint.StaleMark {
	return slices.DeleteFunc(slices.Clone(stale.Warnings(m.Marks)), func(mark checkpoint.StaleMark) bool {
		return stale.Paused.Is(mark) || !stale.IsAboutTable(mark)
	})
}

// discard forgets a table's comparison. The table is compared again if its marks stay.
func (cs *comparisons) discard(name string) {
	b := cs.background
	c := b.comparisons[name]
	if c == nil {
		return
	}
	delete(b.comparisons, name)
	c.progress.Paused.Store(false)
	if c.step == sending {
		cs.sender.Stop(c.difference)
	}
	if b.job != nil && !slices.ContainsFunc(b.job.list, cs.counts) {
		b.job.cancel()
	}
}

func (cs *comparisons) counts(c *comparison) bool {
	return cs.background.comparisons[c.table.String()] == c
}

// advance moves each comparison on to its next step, and begins those that are due.
func (cs *comparisons) advance() {
	cs.watch()
	pending := 0
	for _, name := range slices.Sorted(maps.Keys(cs.background.comparisons)) {
		c := cs.background.comparisons[name]
		pending += cap(c.result.Keys) + c.result.Gone.Bytes()
		switch {
		case !cs.compares(c.table):
		case c.step == held && cs.polls >= c.until:
			cs.conclude(c)
		case c.step == sending:
			cs.sendRows(c)
		}
	}
	due := cs.dueTables()
	cs.applyPauses(len(due) > 0)
	if len(due) > 0 && cs.background.job == nil && pending < maxPending {
		cs.newJob(audit.Batch(due, func(t snapshot.Table) int64 { return t.Estimate }))
	}
	cs.awaitJob()
}

// dueTables returns the tables whose comparison may begin. It asks for the approval of those above the limit, and
// resends those that need none.
func (cs *comparisons) dueTables() (due []snapshot.Table) {
	if !cs.members.InDoubt() {
		return nil
	}
	for _, t := range cs.schedule.Published {
		m := cs.members.Member(t.String())
		if !tablestate.InDoubt(m) || cs.background.comparisons[t.String()] != nil || !cs.compares(t) {
			continue
		}
		q := questionOf(m)
		switch rows, above := cs.tables.aboveLimit(t); {
		case cs.compare == nil:
			cs.giveUp(t, q, notComparable)
		case above && !q.approved:
			cs.askToCompare(t, q, stale.LargeTable, fmt.Sprintf("about %d rows", rows))
		case q.allRowsDiffer() && cs.extentOf(t, q, nil).extent == resend: // the first test spares most rounds the facts
			cs.closeQuestion(t)
			cs.whole.resend(t)
			cs.report.announce(t, q.need())
		case !q.missed || cs.hasWaited(t):
			due = append(due, t)
		}
	}
	return due
}

func (cs *comparisons) newJob(tables []snapshot.Table) {
	j, compare := &job{awaits: cs.unstoredCheckpoints(), done: make(chan struct{})}, cs.compare
	var tasks []audit.Task
	for _, t := range tables {
		m := cs.members.Member(t.String())
		c := &comparison{question: questionOf(m), table: t, topic: cs.tables.topic(t.Schema, t.Name), member: m}
		c.began, c.progress.Rate = max(cs.received(), cs.members.LastPoll().LSN), &cs.background.rate
		search := &audit.Search{Missed: c.missed, Lost: c.lost, Memory: maxPending / len(tables), Progress: &c.progress}
		search.Incomplete = slices.ContainsFunc(c.needs, func(n tablestate.Need) bool {
			return n.Why == stale.WhyKeysLost || n.Why == stale.WhyLookupsMissed
		})
		search.Renamed = slices.ContainsFunc(c.needs, func(n tablestate.Need) bool { return n.Why.LacksValue() })
		task := audit.Task{Table: t, To: tablestate.AuditSlots, Strict: !t.Outbox, Repair: !t.Outbox, Search: search}
		if !c.approved && !t.Outbox {
			task.Limit = cs.tables.selection.RereadLimit
		}
		tasks = append(tasks, task)
		j.list, cs.background.comparisons[t.String()] = append(j.list, c), c
	}
	j.work, j.cancel = sweep.Cancellable(func(ctx context.Context) func() {
		j.results, j.err = compare(ctx, tasks, nil)
		return nil
	})
	cs.background.job = j
}

// unstoredCheckpoints returns how many deliveries it takes until Kafka has the present state of the tables.
func (cs *comparisons) unstoredCheckpoints() (n int) {
	if cs.inFlight {
		n++
	}
	changed := cs.needsCheckpoint != nil && cs.needsCheckpoint()
	if changed || cs.unsent {
		n++
	}
	return n
}

func (cs *comparisons) sending(at checkpoint.Position) {
	cs.inFlight, cs.unsent, cs.background.sent = true, false, at
}

// delivered begins the job that has waited for the last batch.
func (cs *comparisons) delivered() {
	cs.inFlight, cs.background.committed = false, cs.background.sent
	if j := cs.background.job; j != nil && j.awaits > 0 {
		j.awaits--
		cs.awaitJob()
	}
}

// awaitJob has the session begin the job, or wait for the one that an earlier session has begun. A job reads the
// checkpoint and the topic from Kafka, so all before it must be committed.
func (cs *comparisons) awaitJob() {
	j, sweeps, detach := cs.background.job, cs.sweeps, cs.background.Go
	if j == nil || j.awaited || j.awaits > 0 {
		return
	}
	j.awaited = true
	sweeps.Run(func(ctx context.Context) func() {
		if !j.detached {
			j.begin(ctx, sweeps, detach)
		}
		if j.detached {
			select {
			case <-j.done:
			case <-ctx.Done():
				return func() {}
			}
		}
		return func() { cs.compared(j) }
	})
}

// begin runs on a goroutine of the session.
func (j *job) begin(ctx context.Context, sweeps sweep.Options, detach func(func(context.Context))) {
	var topics []string
	for _, c := range j.list {
		if !c.table.Outbox {
			topics = append(topics, c.topic.Name)
		}
	}
	if len(topics) > 0 {
		if j.topicIDs, j.err = sweeps.ReadTopicIDs(ctx, topics); j.err != nil {
			return
		}
	}
	if detach == nil {
		j.work(ctx)
		return
	}
	j.detached = true
	detach(func(ctx context.Context) {
		defer close(j.done)
		j.work(ctx)
	})
}

// compared takes the results of a job.
func (cs *comparisons) compared(j *job) {
	cs.background.job = nil
	for i, c := range j.list {
		if j.err != nil {
			c.result.Problem = j.err.Error()
		} else {
			c.result = j.results[i]
		}
		c.topic.ID = j.topicIDs[c.topic.Name]
		cs.hold(c)
	}
}

// hold lets a result wait if DDL that no poll has seen yet may explain it, such as a dropped partition. The next poll
// may have begun before the comparison ended. A row that is read again needs no such care.
func (cs *comparisons) hold(c *comparison) {
	c.step, c.until, c.difference = held, cs.polls, nil
	if r := &c.result; r.Differences[extra] > 0 || r.Problem != "" {
		c.until += 2
	}
	if c.result.Problem == "" { // otherwise the polls are also the pause before the next attempt
		cs.awaitPolls(c.until - cs.polls)
	}
}

// applyPauses stops the work of the tables that are paused. It keeps its progress, unless other tables wait behind it.
func (cs *comparisons) applyPauses(othersDue bool) {
	b := cs.background
	for name, c := range b.comparisons {
		paused := cs.tables.isPaused(name)
		c.progress.Paused.Store(paused)
		blocksOthers := othersDue || len(b.comparisons) > 1
		switch {
		case !paused:
		case c.step == comparing && blocksOthers:
			for _, other := range b.job.list {
				if cs.counts(other) {
					cs.discard(other.table.String())
				}
			}
		case c.difference.SendsRows(), blocksOthers:
			cs.discard(name)
		}
	}
	cs.whole.applyPauses()
	cs.sender.Deletes.Pause(cs.tables.isPaused)
}

// activity returns what the status shows of a table that is in doubt.
func (cs *comparisons) activity(name string, m checkpoint.Member) (state string, _ *fold.Progress) {
	switch c := cs.background.comparisons[name]; {
	case cs.isWaiting(m.OID):
		return string(checkpoint.TableWaiting), nil
	case c == nil:
		return "comparing", nil
	case c.difference.SendsRows():
		var sent fold.Progress
		sent.Done.Store(c.rows)
		sent.Total.Store(c.differences() - c.result.Differences[extra])
		return "repairing", &sent
	case c.step == sending:
		return "sweeping", cs.sender.Deletes.Progress(name)
	default:
		return "comparing", &c.progress
	}
}
