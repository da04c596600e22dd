package unsent

import (
	"cmp"
	"context"
	"math"
	"slices"
	"time"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/connector/gapstate"
	"github.com/walrelay/walrelay/internal/outbox"
	"github.com/walrelay/walrelay/internal/outbox/absent"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/snapshot"
)

// readHistory sets s.history, and s.tests, from the checkpoint and the configuration.
func (s *Search) readHistory(ctx context.Context) (err error) {
	cp, state, h := s.o.Checkpoint, s.o.State, &s.history
	member := cp.Members[s.Name]
	h.passed = cp.Position.CommitTime
	h.lastSent = latest(h.passed, member.Began.At, state.Moved)
	if h.passed.IsZero() { // the stream has had no transaction since it began, or was moved
		h.passed = h.lastSent
		if state.Entries == "" || !state.EntriesSince.IsZero() { // an older release has not recorded its move
			h.lastSent = latest(h.lastSent, cp.LastPoll.At)
		}
	}
	if h.lastSent.IsZero() {
		h.lastSent = time.Now()
	}
	h.skippedUntil, h.entriesSince = state.Skipped, entriesSince(state, s.o.Router, h.lastSent)
	switch began := cmp.Or(member.Began.At, h.lastSent); {
	case slices.Contains(state.BeganEmpty, member.OID):
	case !s.o.Snapshot.ReadsOutbox(s.Name):
		h.skippedUntil = latest(h.skippedUntil, began)
	case glob.Value(s.o.Snapshot.Outbox, s.Name) != snapshot.BacklogAll:
		h.began = began
	}
	h.skipsMarked = s.Table.After != connector.AfterKeep || glob.Value(s.o.Router.SkipsMarked, s.Name) ||
		member.HasLeftOutMarked()
	h.mayBeRestored = s.o.MayBeRestored
	if s.typeOf(s.Table.Created) != pgtype.TimestamptzOID {
		h.slack = absent.MaxZoneOffset
	}
	isPending, err := s.pendingSQL(ctx, member)
	if err != nil {
		return err
	}
	isTimeless := columnSQL(s.Table.Created) + " IS NULL"
	s.tests = []string{cmp.Or(s.Table.Pending, "true"), isPending, s.owedSQL(member), s.oldSQL(), isTimeless} // as in rowFlags
	return nil
}

// entriesSince returns history.entriesSince. The file may have changed since the last delivery, at lastSent.
func entriesSince(state gapstate.State, o router.Options, lastSent time.Time) time.Time {
	if state.Entries == "" { // from an older release; the times of the topics' first records must do
		return time.Unix(0, 0)
	}
	state.UseEntries(o, lastSent, false)
	return state.EntriesSince
}

// pendingSQL returns the condition for the flag pending.
func (s *Search) pendingSQL(ctx context.Context, member checkpoint.Member) (string, error) {
	cp, isUnmarked := s.o.Checkpoint, cmp.Or(s.Table.Pending, "true")
	if s.Table.After == connector.AfterKeep {
		return "false", nil
	}
	if cp.After == nil && cp.Tables[member.OID].Unpublished == outbox.BeginsAgain { // no start has followed a move
		return isUnmarked, nil
	}
	if cp.After == nil {
		return "false", nil
	}
	marks, wasMarked := cp.After.Tables[member.OID]
	keptAreUnknown := marks.KeptBelow != 0 && s.o.Foreign // the bound is a transaction id
	doubt, err := s.Table.CheckGuess(ctx, s.o.Finder.Conn)
	if err != nil || doubt != nil || !wasMarked || keptAreUnknown {
		return "false", err
	}
	s.markedTo, s.history.hasKept = cp.After.Done.CommitLSN, marks.KeptBelow != 0
	s.history.allMarked = !cp.After.Done.Before(cp.Position.Next()) && len(marks.Rows) == 0
	if s.o.Fork != 0 {
		s.markedTo, s.history.allMarked = min(s.markedTo, s.o.Fork), false
	}
	isKept, err := outbox.KeptSQL(ctx, s.o.Finder.Conn, marks.KeptBelow)
	return "(" + isUnmarked + ") AND NOT " + isKept, err
}

// owedSQL returns the condition for the flag owed.
func (s *Search) owedSQL(member checkpoint.Member) string {
	p := s.o.Checkpoint.Tables[member.OID]
	if p.State == "" || p.State == checkpoint.TableDone {
		return "false"
	}
	if p.State == checkpoint.TableReading {
		s.history.readBegan = p.Began
		if p.Unpublished == outbox.BeginsAgain || p.Unpublished == outbox.BeginsSelected { // Began is of the first read
			s.history.readBegan = latest(p.Began, s.o.State.Moved)
		}
	}
	switch sendsAll := glob.Value(s.o.Snapshot.Outbox, s.Name) == snapshot.BacklogAll; {
	case p.Unpublished == outbox.BeginsSelected:
		return s.o.State.Selected[member.OID].SQL()
	case p.Request != nil: // the rows of a time without a publication, which their marks show
		return "false"
	case sendsAll && p.Unpublished != outbox.BeginsAgain:
		return "true"
	}
	return cmp.Or(s.Table.Pending, "true")
}

// oldSQL returns the condition for the flag oldXmin. An xmin can prove that a row is old. That it is young needs more,
// because updates, rewrites and restores renew it; see judgeXmins.
func (s *Search) oldSQL() string {
	cp, h := s.o.Checkpoint, &s.history
	if s.o.Fork != 0 {
		tablestate.ForgetHorizonsAfter(&cp, s.o.Fork)
	}
	window := tablestate.SkippedWindow(cp, s.Name, time.Now())
	if s.o.reusesXIDs() || window.Horizon == 0 || window.Horizon > s.o.NextXID {
		return "false"
	}
	s.horizon, h.horizonAt = window.Horizon, window.From
	// After 2^32 transactions, an old xmin can look new.
	h.exactHorizon = window.Horizon == cp.LastPoll.Horizon && s.o.NextXID <= math.MaxUint32
	return "NOT " + outbox.SinceSQL("xmin", window.Horizon)
}

// learnZone finds the zone of the rows' times from a row and its record, unless that was delivered late.
func (h *history) learnZone(created, written time.Time) {
	const zoneStep = 15 * time.Minute
	ahead := created.Sub(written)
	offset := ahead.Round(zoneStep)
	if h.slack > 0 && offset.Abs() <= absent.MaxZoneOffset && (ahead-offset).Abs() < time.Minute {
		h.offset, h.slack = offset, 0
	}
}

// typeOf returns the type of a column, or 0.
func (s *Search) typeOf(column string) uint32 {
	for _, c := range s.rows.Relation.Columns {
		if c.Name == column {
			return c.TypeOID
		}
	}
	return 0
}
