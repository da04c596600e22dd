package unsent

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype"
	"golang.org/x/sync/errgroup"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/connector/gapstate"
	"github.com/walrelay/walrelay/internal/kafka/fold"
	"github.com/walrelay/walrelay/internal/outbox"
	absence "github.com/walrelay/walrelay/internal/outbox/absent"
	"github.com/walrelay/walrelay/internal/outbox/undelivered"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/snapshot"
)

// firstRows is after how many rows the read of their topics begins.
const firstRows = 1000

// Options describes a gap.
type Options struct {
	connector.Spec
	Finder      *undelivered.Finder
	TopicConfig func(ctx context.Context, topic string) (map[string]string, error)

	// Checkpoint is the last one before the gap, and State is its own.
	Checkpoint checkpoint.Checkpoint
	State      gapstate.State

	Foreign       bool            // the checkpoint's LSNs and xids mean nothing on this server
	SameServer    bool            // the server has run since the checkpoint
	MayBeRestored bool            // it may lack commits besides Undone
	Fork          checkpoint.LSN  // it lacks the checkpoint's WAL from here on; 0 if it has all
	Undone        gapstate.Undone // the delivered commits in that WAL
	NextXID       checkpoint.XID
	// Unattended means that no person decides, so AddNewRows finds no row likely. The caller must refuse those of Judge.
	Unattended bool
}

// reusesXIDs reports whether a new row can have an xmin from before the checkpoint. A restart hides where a backup has
// ended.
func (o Options) reusesXIDs() bool { return o.Foreign || o.MayBeRestored }

// Search compares the rows of one outbox with its topics.
type Search struct {
	Name   string // of the outbox in the checkpoint
	Table  outbox.Table
	Target *outbox.Target // nil with after: keep
	Tally
	// Setval is the statement against repeated ids, if RepeatedIDs cannot see how far the sequence is.
	Setval string
	// WasUpdated means that the rows show an update which no statistics count.
	WasUpdated bool

	o       Options
	rows    *undelivered.Rows
	history history
	logs    *logs // of the Group
	records records
	letters map[string]bool
	// The rows of a scan go from read to joined, and those to send stay in open.
	read, joined, open *fold.Spill
	holes              int64 // see Group.countHoles

	tests     []string // the SQL conditions of rowFlags
	filled    absence.FilledTimes
	horizon   checkpoint.XID // of the flag oldXmin; 0 for none
	landmarks landmarks
	markedTo  checkpoint.LSN // the rows of earlier commits have their marks
	scanned   checkpoint.XID // the last scan has seen every transaction below it
	// hadOtherTopics is the result of mayHaveOtherTopics.
	hadOtherTopics bool
	possibleTopics []string // that the rows can choose
	hasUpdates     bool     // so a row may have chosen another of them before
	isAlone        bool     // all events of the connector come from this outbox
	isJudged       bool     // the rows of the first scan are
	buffer         []byte
}

// Tally is what a Search has made of the rows.
type Tally struct {
	Rows, Send, Unjudged int64
	// Likely is how many of Send only their xmin shows to be new.
	Likely int64
	// Delivered has the keys, as in outbox.Target, of the pending rows whose events are in their topics.
	Delivered [][]string

	unjudged     unjudgedRows
	marksMislead bool  // the rows to send are not just the other unmarked ones
	unordered    bool  // some row has no lead
	reusesIDs    bool  // a row to send has the id of another event
	lastRow      entry // that of records.last; zero if it is gone
	// lowest is the least lead of the rows to send, and highest the greatest of the others.
	lowest, highest int64
}

func (s *Search) describe(ctx context.Context) (err error) {
	f, rel := s.o.Finder, s.rows.Relation
	if s.Table, err = outbox.ReadTable(ctx, f.Conn, f.Router, rel, s.o.After.Of(s.Name)); err != nil {
		return err
	}
	if err := s.Table.ReadSerial(ctx, f.Conn); err != nil {
		return err
	}
	if s.Table.After != connector.AfterKeep {
		if s.Target, err = outbox.NewTarget(ctx, f.Conn, s.Table); err != nil {
			return err
		}
	}
	if s.letters, s.history.lettersExpired, err = s.rows.Letters(ctx); err != nil {
		return err
	}
	s.hadOtherTopics = s.mayHaveOtherTopics()
	entry := f.Router.OutboxEntry(rel)
	s.possibleTopics = slices.Concat(absence.PossibleTopics(s.o.Checkpoint, s.o.Router, entry, rel.Schema, rel.Name),
		absence.FormerTopics(s.o.Checkpoint, s.o.Router, s.o.State, entry))
	if s.hasUpdates, err = absence.WasUpdated(ctx, f.Conn, &s.Table, s.o.State); err != nil {
		return err
	}
	return s.readHistory(ctx)
}

// scanNewRows reads the rows that were committed since the last scan.
func (s *Search) scanNewRows(ctx context.Context) error {
	if s.o.Unattended && s.history.youth == absence.Likely {
		s.history.youth = absence.NoEvidence
	}
	return s.scan(ctx, "pg_catalog.age(xmin) >= 0 AND "+outbox.SinceSQL("xmin", s.scanned))
}

// scan reads the rows that meet a condition, and their topics.
func (s *Search) scan(ctx context.Context, condition string) error {
	visible, err := snapshot.Current(ctx, s.o.Finder.Conn)
	if err != nil {
		return err
	}
	if err := s.readBoth(ctx, condition, s.read); err != nil {
		return err
	}
	marksSuffice := s.history.allMarked && s.o.SameServer
	if s.records.unread != nil && !marksSuffice {
		return s.records.unread
	}
	s.scanned, s.history.now = visible.Xmin, time.Now()
	return nil
}

// judge decides about the joined rows.
func (s *Search) judge(ctx context.Context) error {
	if !s.isJudged {
		if err := s.filled.Read(ctx, s.o.Finder.Conn, &s.Table, s.o.State, s.horizon); err != nil {
			return err
		}
	}
	if err := s.learnTimes(s.joined); err != nil {
		return err
	}
	if !s.isJudged {
		if err := s.judgeXmins(ctx, s.joined); err != nil {
			return err
		}
	}
	s.isJudged = true
	return cmp.Or(s.judgeRows(s.joined), s.joined.Close(), ctx.Err())
}

// readBoth spills the rows that meet a condition, and the records of their topics. The first rows show most topics, so
// those are read beside the other rows.
func (s *Search) readBoth(ctx context.Context, condition string, rows *fold.Spill) error {
	g, groupCtx := errgroup.WithContext(ctx)
	g.Go(func() error {
		read := 0
		return s.readRows(groupCtx, condition, func(e entry) error {
			if read++; read == firstRows {
				known := s.records.topics
				g.Go(func() error { return s.readTopics(groupCtx, known) })
			}
			return e.put(rows, &s.buffer)
		})
	})
	if err := g.Wait(); err != nil {
		return err
	}
	if err := s.readTopics(ctx, s.records.topics); err != nil {
		return err
	}
	return s.readOtherTopics(ctx)
}

// keyColumns lists the primary key, followed by the key of the Target.
func (s *Search) keyColumns() []string {
	if s.Target == nil {
		return s.Table.Order.Primary
	}
	return slices.Concat(s.Table.Order.Primary, s.Target.Key)
}

func (s *Search) readRows(ctx context.Context, condition string, visit func(entry) error) error {
	var bits []string
	for i, test := range s.tests {
		bits = append(bits, fmt.Sprintf("((%s) IS TRUE)::int * %d", test, 1<<i))
	}
	order, expressions := s.Table.Order, []string{strings.Join(bits, " + "), "t.xmin"}
	for _, column := range slices.Concat([]string{s.Table.Created, order.Lead, order.Sequence.Column}, s.keyColumns()) {
		expressions = append(expressions, columnSQL(column))
	}
	parseLead := number
	if s.leadIsTime() {
		parseLead = micros
	}
	var keys []byte
	return s.rows.Each(ctx, condition, expressions, func(event router.Event, values [][]byte) error {
		e := s.logs.newEntry(s.records.topicIndex(event.Topic), event.ID, event.Key, event.Value)
		e.flags, e.xmin = rowFlags(number(values[0])), number(values[1])
		e.micros, e.lead, e.seq = micros(values[2]), parseLead(values[3]), number(values[4])
		if _, hasLetter := s.letters[string(event.ID)]; hasLetter {
			e.flags |= lettered
		}
		if absence.IsUUID(event.ID) {
			e.flags |= hasUUID
		}
		keys = keys[:0]
		for _, text := range values[5:] {
			keys = fold.AppendBytes(keys, text)
		}
		e.keys = keys
		return visit(e)
	})
}

func columnSQL(name string) string {
	if name == "" {
		return "NULL"
	}
	return pgx.Identifier{name}.Sanitize()
}

func (s *Search) leadIsTime() bool {
	oid := s.typeOf(s.Table.Order.Lead)
	return oid == pgtype.TimestampOID || oid == pgtype.TimestamptzOID
}

func (s *Search) judgeRows(rows *fold.Spill) error {
	h := s.history
	numbered := s.lastRow.id != 0 && s.Table.Order.Serial && !s.records.lastWasRead &&
		s.records.last.time().After(latest(h.skippedUntil, h.entriesSince))
	return eachEntry(rows.Parts[:], func(e entry) error {
		r, t := row{flags: e.flags, created: e.time(), match: e.found.match, written: e.found.written}, *s.records.topics[e.topic]
		if numbered {
			r.follows, r.precedes = e.lead > s.lastRow.lead, e.lead < s.lastRow.lead
		}
		if r.match != equal && s.hasFalseTime(r, t) {
			r.created = time.Time{}
		}
		if r.match == notFound {
			s.dateByXmin(&r, e)
		}
		v := h.judge(r, t)
		if v == send && s.mayHaveExpiredElsewhere(r) {
			v = unjudged
		}
		return s.count(e, r, v)
	})
}

// count adds a row to the Tally.
func (s *Search) count(e entry, r row, v verdict) error {
	s.Rows++
	s.unordered = s.unordered || e.lead == none
	primary := len(s.Table.Order.Primary)
	if v == likely {
		s.Likely++
	}
	if v == send || v == likely {
		s.Send++
		s.lowest, s.reusesIDs = min(s.lowest, e.lead), s.reusesIDs || r.match == similar
		s.marksMislead = s.marksMislead || !r.is(unmarked)
		return e.put(s.open, &s.buffer)
	}
	s.highest = max(s.highest, e.lead)
	if v == delivered && r.is(pending) {
		s.Delivered = append(s.Delivered, e.keyTexts()[primary:])
	} else if r.is(unmarked) {
		s.marksMislead = true
	}
	if v == unjudged {
		s.addUnjudged(e)
	}
	return nil
}

// hidesKey reports whether source.columns hides a column by which the rows are read.
func (s *Search) hidesKey() bool {
	hides := s.o.Lineage().Hides
	return slices.ContainsFunc(s.Table.Order.Columns, func(column string) bool { return hides(s.Name, column) })
}
