package snapshot

import (
	"slices"

	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/replication"
)

// RequestBatch holds the requests found in a range of the checkpoint topic. The zero value is empty.
type RequestBatch struct {
	Requests []checkpoint.Request
	From     int64 // first offset of the range
	Next     int64 // offset after the range
}

// Requests queues snapshot requests. They start in order, each once none of its tables is being read. A request for
// a table that is paused, or not published yet, lets those for other tables pass.
type Requests struct {
	schedule *Schedule
	log      zerolog.Logger

	queue   []queuedRequest
	next    int64    // offset up to which requests were read
	polls   int      // number of catalog polls so far
	started []string // IDs for the next checkpoint
}

type queuedRequest struct {
	checkpoint.Request
	from  int64 // offset from which it was read
	polls int   // Requests.polls when it arrived, or when one of its tables was last locked
}

// NewRequests returns an empty queue.
func NewRequests(s *Schedule, log zerolog.Logger) *Requests { return &Requests{schedule: s, log: log} }

// CatalogPolled records that Schedule.Published was refreshed. A lock has kept the given tables from being published,
// so the requests for them begin their wait again.
func (q *Requests) CatalogPolled(locked []replication.PublishedTable) {
	q.polls++
	for _, t := range locked {
		for i, r := range q.queue {
			if slices.Contains(r.Tables, t.String()) {
				q.queue[i].polls = q.polls
			}
		}
	}
}

// Update queues b and starts every request that can start.
func (q *Requests) Update(b RequestBatch) {
	for _, r := range b.Requests {
		q.queue = append(q.queue, queuedRequest{r, b.From, q.polls})
	}
	q.next = max(q.next, b.Next)
	passed := map[string]bool{} // tables of the requests that were passed
	for i := 0; i < len(q.queue); {
		r := q.queue[i]
		tables, unknown := resolve(r.Request, q.schedule.Published)
		// A new table may miss the running poll; the next one publishes it, and the third lists it.
		mayBeNew := len(unknown) > 0 && q.polls < r.polls+3
		if mayBeNew || slices.ContainsFunc(tables, func(t Table) bool { return passed[t.String()] || q.paused(t) }) {
			for _, name := range r.Tables {
				passed[name] = true
			}
			i++
			continue
		}
		if slices.ContainsFunc(tables, func(t Table) bool { return q.schedule.Unfinished(t.OID) }) {
			return
		}
		q.queue = slices.Delete(q.queue, i, i+1)
		q.start(r.Request, tables, unknown)
	}
}

func (q *Requests) paused(t Table) bool {
	p, _ := q.schedule.Progress(t.OID)
	return p.Paused
}

// actionProbe only asks for a sign of life, which is the checkpoint that accepts it.
const actionProbe checkpoint.Action = "probe"

// Dispatch queues b like Update, but passes each request with an action to apply, which reports whether it had an
// effect. Such a request never waits. It also affects the earlier requests that it unblocks or whose table it
// names, but no later ones.
func (q *Requests) Dispatch(b RequestBatch, apply func(checkpoint.Request) bool) {
	for _, r := range b.Requests {
		if r.Action == "" {
			q.Update(RequestBatch{Requests: []checkpoint.Request{r}, From: b.From})
			continue
		}
		q.started = append(q.started, r.ID)
		applied := false
		for q.startFor(r); apply(r); q.startFor(r) {
			applied = true
		}
		if !applied && r.Action != actionProbe {
			q.log.Warn().Str("request", r.ID).Str("action", string(r.Action)).Strs("tables", r.Tables).
				Msg("request matches no snapshot and has no effect; see walrelay status")
		}
	}
	q.Update(RequestBatch{Next: b.Next})
}

// startFor starts every request that can start before control is applied. A pause or cancel acts only on reads, so the
// requests for its tables pass those for other tables. The requests for one table stay in order.
func (q *Requests) startFor(control checkpoint.Request) {
	q.Update(RequestBatch{})
	if control.Action != checkpoint.ActionPause && control.Action != checkpoint.ActionCancel {
		return
	}
	passed := map[string]bool{} // tables of the requests that stay queued
	isNamed := func(t Table) bool { return slices.Contains(control.Tables, t.String()) }
	isBusy := func(t Table) bool { return passed[t.String()] || q.schedule.Unfinished(t.OID) }
	var waiting []queuedRequest
	for _, r := range q.queue {
		tables, unknown := resolve(r.Request, q.schedule.Published)
		if len(unknown) == 0 && slices.ContainsFunc(tables, isNamed) && !slices.ContainsFunc(tables, isBusy) {
			q.start(r.Request, tables, nil)
			continue
		}
		for _, name := range r.Tables {
			passed[name] = true
		}
		waiting = append(waiting, r)
	}
	q.queue = waiting
}

// resolve finds a request's tables among the published ones.
func resolve(r checkpoint.Request, published []Table) (tables []Table, unknown []string) {
	byName := make(map[string]int, len(published))
	for i, t := range published {
		byName[t.String()] = i
	}
	for _, name := range r.Tables {
		if i, ok := byName[name]; ok && !published[i].Outbox {
			tables = append(tables, published[i])
		} else {
			unknown = append(unknown, name)
		}
	}
	return tables, unknown
}

func (q *Requests) start(r checkpoint.Request, tables []Table, unknown []string) {
	q.started = append(q.started, r.ID)
	for _, name := range unknown {
		q.log.Error().Str("request", r.ID).Str("table", name).
			Msg("snapshot request skipped for a table that is not captured; see source.tables")
	}
	for _, t := range tables {
		if t.Whole && r.Where != "" {
			q.log.Error().Str("request", r.ID).Str("table", t.String()).
				Msg("snapshot request skipped for a table that can only be read whole; repeat it without a condition")
			continue
		}
		q.schedule.Read(t, r)
		q.log.Info().Str("request", r.ID).Str("table", t.String()).Str("where", r.Where).Bool("replace", r.Replace).
			Msg(logmsg.SnapshotRequested)
	}
}

// Checkpoint stores the started requests in cp. The stored offset never passes a request that is still queued.
func (q *Requests) Checkpoint(cp *checkpoint.Checkpoint) {
	cp.Requests = q.next
	if len(q.queue) > 0 {
		cp.Requests = q.queue[0].from
	}
	cp.AcceptedRequests, q.started = q.started, nil
}

// Dirty reports whether a request has started since the last checkpoint.
func (q *Requests) Dirty() bool { return len(q.started) > 0 }

// Empty reports whether no request is queued.
func (q *Requests) Empty() bool { return len(q.queue) == 0 }

// Next returns the offset up to which requests were read.
func (q *Requests) Next() int64 { return q.next }
