package undelivered

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
)

// maxAttempts limits the sessions that begin one order, so that an event that ends them cannot stop the stream.
const maxAttempts = 5

// SenderOptions configures a Sender.
type SenderOptions struct {
	Options router.Options
	Router  *router.Router // the loop's
	Search  Search
	// Go runs a search on another goroutine. onLoop has the loop call a function, unless ctx ends first.
	Go     func(search func(ctx context.Context, onLoop func(func())))
	Board  *LedgerBoard
	Logger zerolog.Logger
}

// Sender keeps the Ledger of a session, and carries out its orders. It belongs to the loop's goroutine.
type Sender struct {
	o        SenderOptions
	ledger   Ledger
	changed  bool     // since the last checkpoint
	accepted []string // IDs of requests, for the next checkpoint
	stored   string   // in the last checkpoint
	unshown  Ledger   // of the checkpoint in flight, if that has changed it
	job      *job     // nil if no order is being carried out
}

// job is the work on one order.
type job struct {
	Attempt
	outbox  string
	order   Order
	counted int64 // the entry's count before the search
	started bool
	pages   int
	events  []Event       // the rest of the current page
	drained chan struct{} // is closed after its last event
}

// NewSender continues from a checkpoint.
func NewSender(cp checkpoint.Checkpoint, o SenderOptions) (*Sender, error) {
	ledger, err := LedgerOf(cp)
	if err != nil {
		return nil, err
	}
	o.Board.Set(ledger)
	return &Sender{o: o, ledger: ledger, stored: cp.Undelivered, changed: len(ledger) > 0}, nil
}

func (s *Sender) edit(outbox string, change func(*Entry)) {
	e := s.ledger[outbox]
	change(&e)
	if s.ledger[outbox], s.changed = e, true; e.Count == 0 && e.Action == "" && e.Why == "" {
		delete(s.ledger, outbox)
	}
}

// Accept stores the orders of the requests with the action Send or Dismiss, and returns the other requests. An outbox
// that has an order keeps it.
func (s *Sender) Accept(requests []checkpoint.Request) (others []checkpoint.Request) {
	for _, r := range requests {
		if r.Action != Send && r.Action != Dismiss {
			others = append(others, r)
			continue
		}
		s.accepted, s.changed = append(s.accepted, r.ID), true
		for _, outbox := range r.Tables {
			if s.ledger[outbox].Action == "" {
				s.edit(outbox, func(e *Entry) { e.Order, e.Why = Order{Action: r.Action, Until: r.At.UTC()}, "" })
			}
		}
	}
	return others
}

// NeedsCheckpoint reports whether the Ledger has changed. s may be nil, as for the methods that follow.
func (s *Sender) NeedsCheckpoint() bool { return s != nil && s.changed }

// Checkpoint counts the letters of a batch that is about to be delivered, and stores the Ledger in its checkpoint.
func (s *Sender) Checkpoint(cp *checkpoint.Checkpoint, b *router.Batch) {
	if s == nil {
		return
	}
	if len(s.o.Options.Outbox) > 0 {
		s.count(b)
	}
	if s.changed {
		s.chooseJob()
		s.encode()
		cp.AcceptedRequests, s.accepted = slices.Concat(cp.AcceptedRequests, s.accepted), nil
	}
	cp.Undelivered = s.stored
}

func (s *Sender) count(b *router.Batch) {
	letters, records := Letters{Options: s.o.Options}, b.Prefix()
	for i := range records {
		if !records[i].Dead() {
			continue
		}
		if outbox := letters.outboxOf(b.Value(&records[i])); outbox != "" {
			s.edit(outbox, func(e *Entry) { e.Count++ })
		}
	}
}

func (s *Sender) encode() {
	text, err := json.Marshal(s.ledger)
	switch {
	case err != nil: // a request is dated beyond the year 9999
		s.o.Logger.Error().Err(err).Msg("cannot store the number of undelivered events")
	case len(s.ledger) == 0:
		s.stored = ""
	default:
		s.stored = string(text)
	}
	s.changed, s.unshown = false, maps.Clone(s.ledger)
}

// chooseJob prepares the next order. Its search begins once this checkpoint is committed.
func (s *Sender) chooseJob() {
	for _, outbox := range slices.Sorted(maps.Keys(s.ledger)) {
		switch entry := s.ledger[outbox]; {
		case s.job != nil, entry.Action == "":
		case entry.Attempts >= maxAttempts:
			s.endOrder(outbox, fmt.Sprintf("the connector restarted %d times meanwhile; see its log", maxAttempts))
		default:
			s.edit(outbox, func(e *Entry) { e.Attempts++ })
			s.job = &job{outbox: outbox, order: entry.Order, counted: entry.Count}
		}
	}
}

// Delivered records that the last checkpoint is committed.
func (s *Sender) Delivered() {
	if s == nil || s.unshown == nil {
		return
	}
	s.o.Board.Set(s.unshown)
	s.unshown = nil
	if j := s.job; j != nil && !j.started {
		j.started = true
		s.o.Go(func(ctx context.Context, onLoop func(func())) { s.search(ctx, j, onLoop) })
	}
}

// search runs on its own goroutine.
func (s *Sender) search(ctx context.Context, j *job, onLoop func(func())) {
	err := s.o.Search(ctx, j.outbox, j.order, func(p Page) error {
		drained := make(chan struct{})
		onLoop(func() { s.addPage(p, drained) })
		select {
		case <-drained:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	})
	if ctx.Err() != nil {
		return // the next session continues
	}
	failure := ""
	if err != nil {
		failure = fmt.Sprintf("%.600s", err)
	}
	onLoop(func() {
		s.job = nil
		s.o.Router.ForgetRejected() // or a failed attempt would make newer events dead letters
		s.endOrder(j.outbox, cmp.Or(failure, j.Why))
	})
}

func (s *Sender) addPage(p Page, drained chan struct{}) {
	j := s.job
	if j.pages++; j.pages == 1 {
		s.edit(j.outbox, func(e *Entry) {
			if j.order.Action == Dismiss {
				e.Count -= max(j.counted-p.Open, 0) // their letters have expired
			}
			e.Count = max(e.Count, p.Open)
		})
		s.o.Router.ForgetRejected() // the operator may have created a topic a moment ago
	}
	if j.events, j.drained = p.Events, drained; len(j.events) == 0 {
		close(drained)
	}
}

func (s *Sender) endOrder(outbox, why string) {
	entry := s.ledger[outbox]
	s.o.Logger.Info().Str("outbox", outbox).Str("action", string(entry.Action)).Int64("undelivered", entry.Count).
		Str("why", why).Msg("request for undelivered events finished")
	s.edit(outbox, func(e *Entry) { e.Order, e.Why = Order{}, why })
}

// HasEvent reports whether Emit has work.
func (s *Sender) HasEvent() bool { return s != nil && s.job != nil && len(s.job.events) > 0 }

// Emit has route add the next event to b, and adds its receipt. The caller must make both deliverable before the next
// checkpoint, and must not deliver them after an error. mark gets the row of a dismissed event.
func (s *Sender) Emit(b *router.Batch, after checkpoint.LSN, route, mark func(*replication.Change) error) error {
	j := s.job
	event := &j.events[0]
	if j.events = j.events[1:]; len(j.events) == 0 {
		close(j.drained)
	}
	if settled, err := j.Route(event, after, route); !settled {
		return err
	}
	if event.outcome == outcomeDismissed && event.change != nil {
		if err := mark(event.change); err != nil {
			return err
		}
	}
	s.edit(j.outbox, func(e *Entry) { e.Count-- })
	return event.AppendReceipt(s.o.Router, b)
}
