package replay

import (
	"context"
	"crypto/rand"
	"fmt"
	"strings"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/advise"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/replication"
)

// NewID returns a unique replay id that is valid in a topic name.
func NewID(now time.Time) string {
	return now.UTC().Format("20060102-150405") + "-" + strings.ToLower(rand.Text()[:6])
}

func slotUnique() string { return strings.ToLower(rand.Text()[:8]) }

// resolveRange converts the range to LSNs and refuses one that is not available.
func (s *session) resolveRange(ctx context.Context) error {
	r, end := s.o.Range, s.db.WALEnd
	for _, b := range []struct {
		flag string
		lsn  checkpoint.LSN
	}{{"--from-lsn", r.From}, {"--to-lsn", r.To}} {
		if b.lsn > end {
			return fmt.Errorf("%s %s is beyond the end of the WAL, which is at %s on timeline %d",
				b.flag, b.lsn, end, s.db.Timeline)
		}
	}
	if r.To > 0 && r.From > r.To {
		return connector.Usagef("--to-lsn %s is before --from-lsn %s", r.To, r.From)
	}
	before, err := s.resolveStart(ctx)
	if err != nil {
		return err
	}
	switch {
	case r.To > 0 && r.To < s.oldest: // only possible with --from-time
		return connector.Usagef("--to-lsn %s is before %s, the oldest LSN available for replay", r.To, s.oldest)
	case r.To > 0 && r.To < s.from: // only possible with --from-time
		if err := s.checkReversed(ctx); err != nil {
			return err
		}
	case r.To > 0:
		s.to, _, err = s.endBefore(ctx, max(s.from, r.To-min(r.To, maxCommitRecord)), r.To, time.Time{})
	case !r.ToTime.IsZero():
		s.to, _, err = s.endBefore(ctx, s.from, end, r.ToTime)
		if err == nil && s.to <= s.from && r.ToTime.Before(before) {
			return connector.Usagef("--to-time %s is before --from-lsn %s: the transaction before that was "+
				"committed at %s",
				r.ToTime.UTC().Format(time.RFC3339Nano), r.From, before.UTC().Format(time.RFC3339Nano))
		}
	default:
		s.to = end
	}
	if err != nil {
		return err
	}
	s.to = max(s.to, s.from)
	return s.checkHorizons()
}

// checkReversed distinguishes a reversed range from an empty one in a pause between commits. It is reversed if a
// transaction after --to-lsn committed before --from-time.
func (s *session) checkReversed(ctx context.Context) error {
	r := s.o.Range
	last, committed, err := s.endBefore(ctx, max(s.oldest, r.To-min(r.To, maxCommitRecord)), s.from, r.FromTime)
	if err != nil || last <= r.To {
		return err
	}
	return connector.Usagef("--to-lsn %s is before --from-time %s: a later transaction, which ends at %s, "+
		"was committed at %s",
		r.To, r.FromTime.UTC().Format(time.RFC3339Nano), last, committed.UTC().Format(time.RFC3339Nano))
}

// resolveStart sets the start of the range. For --from-lsn it returns the commit time of the preceding transaction,
// or zero if none is near.
func (s *session) resolveStart(ctx context.Context) (before time.Time, err error) {
	r := s.o.Range
	s.selectPublications(max(r.From, s.oldest))
	if r.From == 0 {
		first, reach, err := s.firstAt(ctx, r.FromTime)
		if err != nil {
			return before, err
		}
		if !reach.IsZero() && r.FromTime.Before(reach) {
			return before, s.refuseOld(0, reach)
		}
		s.from = first
		s.selectPublications(s.from)
		return before, nil
	}
	if r.From < s.oldest {
		reach, err := s.oldestTime(ctx)
		if err != nil {
			return before, err
		}
		return before, s.refuseOld(r.From, reach)
	}
	// An LSN inside a commit or message record includes that transaction or message. So the range starts at the end
	// of the previous one.
	s.from, before, err = s.endBefore(ctx, max(s.oldest, r.From-min(r.From, maxCommitRecord)), r.From, time.Time{})
	return before, err
}

// selectPublications selects the publications that exist for every change from lsn on. A newer publication would
// end the stream (PostgreSQL 14 to 17) or silently lose changes (18).
func (s *session) selectPublications(lsn checkpoint.LSN) {
	s.publications, s.floor = nil, 0
	for _, p := range s.live.Publications {
		if p.Horizon > 0 && p.Horizon <= lsn {
			s.publications = append(s.publications, p.Name)
			s.floor = max(s.floor, p.Horizon)
		}
	}
}

// checkHorizons refuses a range in which the connector started to use another publication. seq counts published
// changes, so positions would differ from the live ones.
func (s *session) checkHorizons() error {
	from := max(s.from, s.o.Range.From) // nothing that ends between the two is in the range
	for _, p := range s.live.Publications {
		if p.Horizon == 0 || p.Horizon > from && p.Horizon >= s.to {
			s.o.Logger.Warn().Str("publication", p.Name).
				Msg("publication was created or recreated after the range; the changes of its tables are not replayed")
		}
		if p.Horizon > from && p.Horizon < s.to {
			return &checkpoint.Refusal{
				What: fmt.Sprintf("publication %s is newer than the start of the range: "+
					"it can be read from %s on, and the range is from %s to %s", p.Name, p.Horizon, s.from, s.to),
				Risk:   "some changes would be skipped, and others would get different positions than before",
				Remedy: fmt.Sprintf("replay in two parts: --to-lsn %[1]s, and --from-lsn %[1]s", p.Horizon),
			}
		}
	}
	return nil
}

// endBefore reads the WAL starting at from. It returns the last end of a transaction or message at or before lsn,
// and the commit time of the last such transaction. If at is set, only transactions committed by then count. If
// there is none, it returns from and the zero time.
func (s *session) endBefore(
	ctx context.Context, from, lsn checkpoint.LSN, at time.Time,
) (checkpoint.LSN, time.Time, error) {
	stream, err := s.open(ctx, from)
	if err != nil {
		return 0, time.Time{}, err
	}
	defer stream.Abort()
	return s.lastEnd(ctx, stream, from, lsn, at)
}

// lastEnd is endBefore on a stream that begins at last.
func (s *session) lastEnd(
	ctx context.Context, stream *replication.Stream, last, lsn checkpoint.LSN, at time.Time,
) (end checkpoint.LSN, committed time.Time, err error) {
	for {
		ev, err := stream.Next(ctx)
		switch {
		case err != nil:
			return 0, committed, err
		case ev.Kind == replication.KindBegin && ev.Txn.CommitLSN >= lsn,
			ev.Kind == replication.KindProgress && ev.LSN >= lsn:
			return last, committed, nil
		case ev.Kind == replication.KindCommit && ev.Txn.EndLSN <= lsn && (at.IsZero() || !ev.Txn.CommitTime.After(at)):
			last, committed = max(last, ev.Txn.EndLSN), ev.Txn.CommitTime
		case ev.Kind == replication.KindChange && ev.Change.Txn == nil && at.IsZero():
			if ev.Change.LSN > lsn {
				return last, committed, nil
			}
			last = max(last, ev.Change.LSN)
		}
	}
}

// firstAt returns the commit LSN of the first transaction, in commit order, that committed at or after at. If there
// is none, it returns the end of the WAL. reach is the oldest time available, or zero if unknown.
func (s *session) firstAt(ctx context.Context, at time.Time) (lsn checkpoint.LSN, reach time.Time, err error) {
	stream, err := s.open(ctx, s.oldest)
	if err != nil {
		return 0, reach, err
	}
	defer stream.Abort()
	if a := s.live.Anchor; a.LSN == s.oldest {
		reach = a.At
	}
	end := s.db.WALEnd
	for first := true; ; {
		ev, err := stream.Next(ctx)
		switch {
		case err != nil:
			return 0, reach, err
		case ev.Kind == replication.KindBegin && ev.Txn.CommitLSN >= end,
			ev.Kind == replication.KindProgress && ev.LSN >= end:
			return end, reach, nil
		case ev.Kind == replication.KindBegin:
			t := ev.Txn.CommitTime
			if first && (reach.IsZero() || t.Before(reach)) {
				reach = t
			}
			first = false
			if !t.Before(at) {
				return ev.Txn.CommitLSN, reach, nil
			}
		}
	}
}

// oldestTime returns the time from which all commits can be replayed. That is now if the anchor slot is in no
// checkpoint yet and nothing has committed since its creation.
func (s *session) oldestTime(ctx context.Context) (time.Time, error) {
	if a := s.live.Anchor; a.LSN == s.oldest {
		return a.At, nil
	}
	room, err := replication.ReadWALRetention(ctx, s.conn)
	if err != nil {
		return time.Time{}, err
	}
	_, reach, err := s.firstAt(ctx, time.Time{})
	if reach.IsZero() {
		reach = room.Now
	}
	return reach, err
}

// refuseOld is the error for a start before the anchor slot.
func (s *session) refuseOld(lsn checkpoint.LSN, reach time.Time) error {
	when := ""
	if !reach.IsZero() { // zero if the anchor slot advanced concurrently
		when = ", and the oldest time " + reach.UTC().Format(time.RFC3339Nano)
	}
	what := "the requested time is"
	if lsn > 0 {
		what = fmt.Sprintf("LSN %s is", lsn)
	}
	return advise.With(&checkpoint.Refusal{
		What: fmt.Sprintf("%s older than the WAL that the anchor slot retains: the oldest LSN available is %s%s",
			what, s.oldest, when),
		Risk: "earlier changes are no longer in the WAL, and the server would skip them silently",
	},
		fmt.Sprintf("start at --from-lsn %s (for checkpoint set, --lsn)", s.oldest),
		"older changes are in the topics, and walrelay snapshot -c FILE --table T sends a table's current rows",
		"raise replay.retain-wal and replay.retain-time to reach further back from now on")
}
