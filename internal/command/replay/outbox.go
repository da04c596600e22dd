package replay

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/extras"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/internal/outbox/undelivered"
	"github.com/walrelay/walrelay/internal/tables/verify"
	"github.com/walrelay/walrelay/replication"
)

// InPlaceID names the transactional id and the checkpoint topic of every outbox replay in place. So each such replay
// fences the one before it, and aborts the transaction that a killed one has left open.
const InPlaceID = "outbox-in-place"

// OutboxOptions configures the replay of an outbox's rows. Resume, Tables, Range and Progress of Options do not apply.
type OutboxOptions struct {
	Options
	Table string // schema.table
	Where string // an SQL condition; empty for all rows
	// Topics, if not empty, limits a replay in place to the rows of these topics.
	Topics []string
	// WaitingEvent is that of verify.Options.
	WaitingEvent func(context.Context) *undelivered.WaitingEvent
	// Confirm is called before a replay in place changes anything. An error cancels the replay.
	Confirm func() error
	// OnProgress is called now and then with a step, and how many rows or records it has handled. total may be 0.
	OnProgress func(step string, done, total int64)
}

// OutboxReport is what the replay of an outbox's rows has sent, or what a dry run would send.
type OutboxReport struct {
	ID      string `json:"id"`
	Table   string `json:"table"`
	DryRun  bool   `json:"dry_run"`
	InPlace bool   `json:"in_place"`
	Prefix  string `json:"topic_prefix"`
	Rows    int64  `json:"rows"`    // chosen; the sum of the following counts
	Records int64  `json:"records"` // sent
	Present int64  `json:"present"` // their live topics have them

	Similar     Unsent `json:"similar"`      // see absent.Similar
	DeadLetters Unsent `json:"dead_letters"` // they have an open or dismissed letter
	Invalid     Unsent `json:"invalid"`      // they cannot be routed

	Topics []OutboxTopic `json:"topics"`
}

// Unsent counts the rows that were not sent for one reason.
type Unsent struct {
	Count int64  `json:"count"`
	First string `json:"first,omitempty"` // describes the first of them
}

func (u *Unsent) add(describe func() string) {
	if u.Count++; u.Count == 1 {
		u.First = describe()
	}
}

// OutboxTopic is the report for one topic.
type OutboxTopic struct {
	Topic   string `json:"topic"`
	Records int64  `json:"records"`
}

// progressRows is after how many rows or records OnProgress is called.
const progressRows = 4096

// outboxSession is the state of one RunOutbox. Its session routes and delivers, and has no stream.
type outboxSession struct {
	*session
	options *OutboxOptions
	source  *verify.EventSource
	rows    *undelivered.Rows
	reader  *rowReader
	spool   *rowSpool
	loop    *loop
	change  replication.Change
	result  OutboxReport
	unlock  func() // see absent.Lock
}

// RunOutbox sends chosen rows of an outbox as events. A row that cannot be sent is counted in the report, and is no
// error. See DESIGN.md.
func RunOutbox(ctx context.Context, o OutboxOptions) (_ OutboxReport, err error) {
	o.Router.Replay, o.Router.Encoding.DryRun = o.ID, o.DryRun
	o.Router.OnFailedEvent = func(e extras.FailedEvent) error { return &invalidRow{e} }
	s := &outboxSession{
		session: &session{o: o.Options, base: context.WithoutCancel(ctx)}, options: &o, spool: newRowSpool(),
		unlock: func() {},
		result: OutboxReport{
			ID: o.ID, Table: o.Table, DryRun: o.DryRun, InPlace: o.InPlace, Prefix: o.Prefix, Topics: []OutboxTopic{},
		},
	}
	if err := s.checkPrefix(); err != nil {
		return s.result, err
	}
	if s.source, err = (verify.Options{Spec: o.Spec, WaitingEvent: o.WaitingEvent}).OpenEventSource(ctx); err != nil {
		return s.result, err
	}
	defer s.source.Close()
	defer func() { s.unlock() }() // after the producer is closed
	defer s.close()
	defer func() { err = errors.Join(err, s.spool.clear()) }()
	if err := s.open(ctx); err != nil {
		return s.result, err
	}
	if o.InPlace {
		err = s.fillLiveTopics(ctx)
	} else {
		err = s.fillReplayTopics(ctx)
	}
	for _, t := range s.counts.list() {
		s.result.Topics = append(s.result.Topics, OutboxTopic{t.Topic, t.Records})
	}
	return s.result, err
}

// open checks the table, the condition and the rights. It changes nothing.
func (s *outboxSession) open(ctx context.Context) (err error) {
	f, o := s.source.Finder, s.options
	s.Live, s.router, s.catalog, s.principal = f.Checkpoint, f.Router, f.Topics, o.principal(s.source.Client)
	if s.rows, err = f.OpenRows(ctx, o.Table); err != nil {
		return err
	}
	if s.rows == nil {
		return connector.Usagef("--table %s does not exist, or has no entry under outbox; write schema.table as in the "+
			"catalog; walrelay snapshot sends the rows of other tables", o.Table)
	}
	if s.reader, err = openRows(ctx, o, f, s.rows); err != nil {
		return err
	}
	return s.checkOwnRights(ctx)
}

// beginDelivery fences earlier replays with the same transactional id, and stores a first checkpoint. That lists the
// replay's topics for Clean.
func (s *outboxSession) beginDelivery(ctx context.Context) (err error) {
	s.DB = s.source.Database
	at := s.Live.Position.LSN
	cp := checkpoint.Checkpoint{
		Position: checkpoint.Beginning(at), Replay: &checkpoint.Replay{From: at, To: at, Asked: "outbox replay"},
	}
	own := kafka.NewStore(s.source.Client, s.o.Own)
	if s.o.DryRun {
		err = own.CheckTopic(ctx)
	} else {
		cp, err = s.fence(ctx, own, cp)
	}
	s.loop = newLoop(s.session, cp)
	return err
}

// deliverAll delivers the rows that fill passes to send.
func (s *outboxSession) deliverAll(ctx context.Context, fill func() error) error {
	// Like existing rows, the records have the position of the connector's last commit.
	point := &replication.ReadPoint{CommitLSN: s.Live.Position.CommitLSN, Time: time.Now()}
	s.change = replication.Change{Op: replication.OpRead, Relation: s.reader.rel, Read: point}
	return s.loop.run(ctx, func(ctx context.Context) error {
		if err := fill(); err != nil {
			return err
		}
		return s.loop.flush(ctx)
	})
}

// fillReplayTopics sends every chosen row, one page at a time.
func (s *outboxSession) fillReplayTopics(ctx context.Context) error {
	if err := s.beginDelivery(ctx); err != nil {
		return err
	}
	err := s.deliverAll(ctx, func() error {
		for !s.reader.done {
			if err := s.readPage(ctx, s.spool.add); err != nil {
				return err
			}
			err := s.spool.each(func(row replication.Tuple) error {
				_, err := s.send(ctx, row)
				return err
			})
			if err = errors.Join(err, s.spool.clear()); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil && s.stored {
		s.o.Logger.Info().Str("command", "walrelay replay -c FILE --clean "+s.o.ID).
			Msg("the replay is incomplete, and cannot be resumed; delete its topics, and start another")
	}
	return err
}

// readPage counts the rows of the next page, and passes them to visit.
func (s *outboxSession) readPage(ctx context.Context, visit func(replication.Tuple) error) error {
	var row replication.Tuple
	return s.reader.readPage(ctx, func(values [][]byte) error {
		s.result.Rows++
		s.showProgress("reading rows", s.result.Rows, 0)
		row = undelivered.AppendTuple(row[:0], values)
		return visit(row)
	})
}

func (s *outboxSession) showProgress(step string, done, total int64) {
	if done%progressRows == 0 {
		s.options.OnProgress(step, done, total)
	}
}

// send adds the event of a row to the current batch, and delivers a full one. It reports whether the row is valid.
func (s *outboxSession) send(ctx context.Context, row replication.Tuple) (bool, error) {
	l := s.loop
	s.change.New = row
	err := s.route(ctx, &s.change, l.filling)
	if invalid, ok := errors.AsType[*invalidRow](err); ok {
		s.result.Invalid.add(invalid.Error)
		return false, nil
	}
	if err != nil {
		return false, err
	}
	s.result.Records = s.counts.total
	l.filling.Advance(l.pos, false)
	if !l.filling.Full() {
		return true, nil
	}
	return true, l.deliver(ctx)
}

// invalidRow keeps a row from becoming a dead letter. The connector has made it one already, or a repeat would.
type invalidRow struct{ extras.FailedEvent }

// Error implements error.
func (e *invalidRow) Error() string { return fmt.Sprintf("event %.100q: %.600s", e.ID, e.Detail) }
