package repair

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/fold"
	"github.com/walrelay/walrelay/internal/repair/audit"
	"github.com/walrelay/walrelay/internal/repair/sweep"
	"github.com/walrelay/walrelay/internal/tablestate"
	"github.com/walrelay/walrelay/internal/tablestate/auditstate"
	"github.com/walrelay/walrelay/internal/tablestate/policy"
	"github.com/walrelay/walrelay/internal/tablestate/stale"
	"github.com/walrelay/walrelay/snapshot"
)

// maxPending limits the memory of the differences that one job finds, and of those that wait to be sent.
const maxPending = 24 << 20

// phase is what happens to a table that is compared. The phases follow each other in this order.
type phase uint8

const (
	comparing phase = iota
	held            // the result waits for the catalog polls that could explain it
	deleting        // the Sweeper has the extra keys
	sending         // the Merger has keys of rows
)

// comparison is the work for one table's question.
type comparison struct {
	question
	table  snapshot.Table
	topic  checkpoint.Topic
	member checkpoint.Member // before it began
	began  checkpoint.LSN

	phase    phase
	progress fold.Progress
	result   audit.Result
	until    int // the poll that ends held

	announced bool
	swept     sweep.Outcome
	rows      int64 // sent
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

// Watch discards the comparisons whose results no longer count. Call it before a read or a sweep can end.
func (s *Set) Watch() {
	for name, c := range s.background.comparisons {
		if !s.isCurrent(c) {
			s.discard(name)
		}
	}
}

func (s *Set) isCurrent(c *comparison) bool {
	name := c.table.String()
	t, published := s.schedule.Table(c.table.OID)
	if !published || t.String() != name || t.Outbox != c.table.Outbox || s.o.Aside(t.OID) || s.isRead(t) {
		return false
	}
	m, topic := s.members.Member(name), s.o.Topic(t.Schema, t.Name)
	// A session that has not used the topic yet creates it again with its next record, and does not end.
	recreated := topic.ID != "" && c.topic.ID != "" && topic.ID != c.topic.ID
	return m.OID == t.OID && policy.InDoubt(m) && topic.Name == c.topic.Name && !recreated &&
		slices.Equal(topicMarks(m), topicMarks(c.member))
}

func topicMarks(m checkpoint.Member) []checkpoint.StaleMark {
	return slices.DeleteFunc(slices.Clone(stale.Warnings(m.Marks)), func(mark checkpoint.StaleMark) bool {
		return stale.Paused.Is(mark) || !stale.IsAboutTable(mark)
	})
}

// discard forgets a table's comparison. The table is compared again if its marks stay.
func (s *Set) discard(name string) {
	b := s.background
	c := b.comparisons[name]
	if c == nil {
		return
	}
	delete(b.comparisons, name)
	s.deleter.Forget(name)
	c.progress.Paused.Store(false)
	if c.phase == sending && s.o.Keys.ReadsKeys(c.table) {
		s.o.Keys.ReadKeys(c.table, nil, nil)
	}
	if b.job != nil && !slices.ContainsFunc(b.job.list, s.counts) {
		b.job.cancel()
	}
}

func (s *Set) counts(c *comparison) bool { return s.background.comparisons[c.table.String()] == c }

// advance moves each comparison on to its next phase, and begins those that are due.
func (s *Set) advance() {
	s.Watch()
	pending := 0
	for _, name := range slices.Sorted(maps.Keys(s.background.comparisons)) {
		c := s.background.comparisons[name]
		pending += cap(c.result.Keys) + c.result.Gone.Bytes()
		switch {
		case !s.compares(c.table):
		case c.phase == held && s.polls >= c.until:
			s.conclude(c)
		case c.phase == sending:
			s.sendRows(c)
		}
	}
	due := s.dueTables()
	s.applyPauses(len(due) > 0)
	if len(due) > 0 && s.background.job == nil && pending < maxPending {
		s.newJob(audit.Batch(due, func(t snapshot.Table) int64 { return t.Estimate }))
	}
	s.awaitJob()
}

// dueTables returns the tables whose comparison may begin. It asks for the approval of those above the limit, and
// resends those that need none.
func (s *Set) dueTables() (due []snapshot.Table) {
	if !s.members.InDoubt() {
		return nil
	}
	for _, t := range s.schedule.Published {
		m := s.members.Member(t.String())
		if !policy.InDoubt(m) || s.background.comparisons[t.String()] != nil || !s.compares(t) {
			continue
		}
		q := questionOf(m)
		switch rows, above := s.aboveLimit(t); {
		case s.o.Compare == nil:
			s.giveUp(t, q, notComparable)
		case above && !q.approved:
			s.askToCompare(t, q, stale.LargeTable, fmt.Sprintf("about %d rows", rows))
		case s.needsNoComparison(t, q):
			s.closeQuestion(t)
			s.resend(t)
			s.announce(t, q.need())
		case !q.missed || s.hasWaited(t):
			due = append(due, t)
		}
	}
	return due
}

func (s *Set) newJob(tables []snapshot.Table) {
	j, compare := &job{awaits: s.unstoredCheckpoints(), done: make(chan struct{})}, s.o.Compare
	var tasks []audit.Task
	for _, t := range tables {
		m := s.members.Member(t.String())
		c := &comparison{question: questionOf(m), table: t, topic: s.o.Topic(t.Schema, t.Name), member: m}
		c.began, c.progress.Rate = max(s.o.Received(), s.members.LastPoll().LSN), &s.background.rate
		search := &audit.Search{Missed: c.missed, Lost: c.lost, Memory: maxPending / len(tables), Progress: &c.progress}
		search.Incomplete = slices.ContainsFunc(c.needs, func(n tablestate.Need) bool {
			return n.Why == stale.WhyKeysLost || n.Why == stale.WhyLookupsMissed
		})
		search.Renamed = slices.ContainsFunc(c.needs, func(n tablestate.Need) bool { return n.Why.LacksValue() })
		task := audit.Task{Table: t, To: auditstate.Slots, Strict: !t.Outbox, Repair: !t.Outbox, Search: search}
		if !c.approved && !t.Outbox {
			task.Limit = s.o.Selection.RereadLimit
		}
		tasks = append(tasks, task)
		j.list, s.background.comparisons[t.String()] = append(j.list, c), c
	}
	j.work, j.cancel = sweep.Cancellable(func(ctx context.Context) func() {
		j.results, j.err = compare(ctx, tasks, nil)
		return nil
	})
	s.background.job = j
}

// unstoredCheckpoints returns how many deliveries it takes until Kafka has the present state of the tables.
func (s *Set) unstoredCheckpoints() (n int) {
	if s.inFlight {
		n++
	}
	changed := s.o.NeedsCheckpoint != nil && s.o.NeedsCheckpoint()
	if changed || s.unsent {
		n++
	}
	return n
}

// awaitJob has the session begin the job, or wait for the one that an earlier session has begun. A job reads the
// checkpoint and the topic from Kafka, so all before it must be committed.
func (s *Set) awaitJob() {
	j, sweeps, detach := s.background.job, s.o.Sweep, s.background.Go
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
		return func() { s.compared(j) }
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
func (s *Set) compared(j *job) {
	s.background.job = nil
	for i, c := range j.list {
		if j.err != nil {
			c.result.Problem = j.err.Error()
		} else {
			c.result = j.results[i]
		}
		c.topic.ID = j.topicIDs[c.topic.Name]
		s.hold(c)
	}
}

// hold lets a result wait if DDL that no poll has seen yet may explain it, such as a dropped partition. The next poll
// may have begun before the comparison ended. A row that is read again needs no such care.
func (s *Set) hold(c *comparison) {
	c.phase, c.until = held, s.polls
	if r := &c.result; r.Differences[extra] > 0 || r.Problem != "" {
		c.until += 2
	}
	if c.result.Problem == "" { // otherwise the polls are also the pause before the next attempt
		s.awaitPolls(c.until - s.polls)
	}
}
