package repair

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/capture/membership"
	"github.com/walrelay/walrelay/internal/capture/policy"
	"github.com/walrelay/walrelay/internal/capture/stale"
	"github.com/walrelay/walrelay/internal/capture/sweep"
	"github.com/walrelay/walrelay/snapshot"
)

// Compare reports whether a table's topic has exactly its rows. It needs the stream to continue meanwhile.
type Compare func(ctx context.Context, table string) (equal bool, err error)

// ErrTableWanted is the error of a Compare that has given way to DDL. It is repeated.
var ErrTableWanted = errors.New("another session waits for a lock on the table")

// comparison is a call of Compare.
type comparison struct {
	oid      uint32
	table    string
	cancel   context.CancelFunc
	outdated bool // its result does not count

	formerKeyTypes []string // of the member, before it began

	job    sweep.Job // nil once it has begun
	awaits int       // deliveries before it begins
}

// A difference that is in doubt becomes a mark, which enters the checkpoint with the new member. It stays until a
// comparison that began after it has ended. So a restart compares again.
func (s *Set) doubt(t snapshot.Table, mark stale.Mark, text string) {
	if r := s.running; r != nil && r.table == t.String() {
		r.outdated = true // its result may be older than this difference
	}
	s.members.MarkStale(t.String(), t.OID, mark, text)
}

func (s *Set) compareTable(t snapshot.Table, why stale.Subject) {
	s.doubt(t, stale.Mark{Kind: stale.Doubt, Subject: why},
		fmt.Sprintf("%s is being compared with its topic, and is read again if they differ: %s", t, why))
	s.o.Logger.Info().Stringer("table", t).Stringer("why", why).Msg(logmsg.TableInDoubt)
}

// CompareOutbox finds out whether partitions that were attached to an outbox have rows without an event.
func (s *Set) CompareOutbox(t snapshot.Table, partitions string) {
	s.doubt(t, stale.Mark{Kind: stale.Doubt, Subject: stale.Subject(partitions)},
		fmt.Sprintf("%s is being compared with its events, because %s was attached", t, partitions))
	s.o.Logger.Info().Stringer("table", t).Str("partitions", partitions).
		Msg("partition was attached to an outbox table; checking that each row has its event")
}

// CompareRemoved finds out whether a topic has rows that partitions may have lost. A difference causes no repair.
func (s *Set) CompareRemoved(t snapshot.Table, removal stale.Mark, text string) {
	s.doubt(t, removal, text)
}

// compareNext starts to compare a table that is in doubt, unless a comparison is running.
func (s *Set) compareNext() {
	if r := s.running; r != nil {
		// The comparison of a table that is gone would wait for hours, and all others behind it.
		if t, published := s.schedule.Table(r.oid); !published || t.String() != r.table {
			r.outdated = true
			r.cancel()
		}
		return
	}
	if s.gaveWay { // the next round of updates tries again
		s.gaveWay = false
		return
	}
	if !s.members.InDoubt() {
		return
	}
	for _, t := range s.schedule.Published {
		if s.running != nil || s.State(t) != policy.Comparing {
			continue
		}
		c := &comparison{oid: t.OID, table: t.String(), formerKeyTypes: s.members.Member(t.String()).FormerKeyTypes}
		if s.o.Compare == nil { // the configuration has changed
			s.compared(c, false, nil)
			continue
		}
		job, cancel := sweep.Cancellable(func(ctx context.Context) func() {
			equal, err := s.o.Compare(ctx, c.table)
			return func() { s.compared(c, equal, err) }
		})
		s.running, c.job, c.cancel, c.awaits = c, job, cancel, s.unstoredCheckpoints()
		s.beginIfStored()
	}
}

// unstoredCheckpoints returns how many deliveries it takes until Kafka has the present state of the tables.
func (s *Set) unstoredCheckpoints() (n int) {
	if s.inFlight {
		n++
	}
	if s.o.NeedsCheckpoint != nil && s.o.NeedsCheckpoint() {
		n++
	}
	return n
}

// beginIfStored begins the comparison that waits. It reads the checkpoint from Kafka, and would be refused if that
// still showed the table's read.
func (s *Set) beginIfStored() {
	if c := s.running; c != nil && c.job != nil && c.awaits == 0 {
		job := c.job
		c.job = nil
		s.o.Sweep.Run(job)
	}
}

// compared ends the doubt about a table. Unless it equals its topic, it is repaired, or reported if it is an outbox.
// err is why that is unknown.
func (s *Set) compared(c *comparison, equal bool, err error) {
	s.running, s.gaveWay = nil, errors.Is(err, ErrTableWanted)
	t, published := s.schedule.Table(c.oid)
	if s.gaveWay || c.outdated { // the mark stays, so the table is compared again
		return
	}
	if !published || c.table != t.String() { // DROP TABLE a, or ALTER TABLE a RENAME TO b
		return
	}
	member := s.members.Member(t.String())
	var doubts []stale.Subject
	for _, mark := range stale.Doubt.Pending(member) {
		doubts = append(doubts, mark.Subject)
	}
	removals := stale.RemovalDoubt.Pending(member)
	if len(doubts)+len(removals) == 0 { // a repair, a truncate or a dismissal has ended them meanwhile
		return
	}
	s.members.RemoveMarks(t.String(), stale.RemovalDoubt.Is)
	s.members.RemoveMarks(t.String(), stale.Doubt.Is)
	if equal {
		s.members.FormerKeysGone(t.String(), c.formerKeyTypes)
		s.o.Logger.Info().Stringer("table", t).Msg(logmsg.TableUnchanged)
		return
	}
	if err != nil {
		s.o.Logger.Warn().Err(err).Stringer("table", t).Msg("cannot compare the table with its topic")
	}
	if i := slices.Index(doubts, stale.WhyEarlyRecords); err != nil && i >= 0 {
		// Nothing shows that a new table's topic is wrong. So one that may not be read causes no repair.
		doubts = slices.Delete(doubts, i, i+1)
		s.warnOfEarlyRisk(t)
	}
	for _, removal := range removals { // first, so that a repair covers their marks
		s.o.OnRemoved(t, removal)
	}
	if slices.ContainsFunc(doubts, isAboutEarlyRecords) {
		// DROP TABLE a_2025 explains the difference too, and only a later poll shows that.
		need := membership.Need{Cause: stale.Unaccounted, Why: stale.WhyEarlyUnequal}
		s.members.MarkDueAfterPoll(t, need, s.o.Received())
		doubts = slices.DeleteFunc(doubts, isAboutEarlyRecords)
	}
	if !t.Outbox && len(doubts) > 0 {
		s.members.MarkDue(t, membership.Need{Cause: policy.CauseOf(doubts[0]), Why: doubts[0]})
		return
	}
	for _, partitions := range doubts {
		s.o.OnUnsent(t, string(partitions))
	}
}
