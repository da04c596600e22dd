package replay

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/base/wording"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/connector/pastwal"
)

// NewID returns a unique replay id that is valid in a topic name. It begins with the connector's name and a dot, so
// that one prefixed ACL covers the topics of this connector's replays, and no others.
func NewID(name string, now time.Time) string {
	return name + "." + now.UTC().Format("20060102-150405") + "-" + strings.ToLower(rand.Text()[:6])
}

// resolveRange converts the range to LSNs and refuses one that is not available.
func (s *session) resolveRange(ctx context.Context) error {
	r, end := s.o.Range, s.DB.WALEnd
	for _, b := range []struct {
		flag string
		lsn  checkpoint.LSN
	}{{"--from-lsn", r.From}, {"--to-lsn", r.To}} {
		if b.lsn > end {
			return fmt.Errorf("%s %s is beyond the end of the WAL, which is at %s on timeline %d",
				b.flag, b.lsn, end, s.DB.Timeline)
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
	case r.To > 0 && r.To < s.Oldest: // only possible with --from-time
		return connector.Usagef("--to-lsn %s is before %s, the oldest LSN available for replay", r.To, s.Oldest)
	case r.To > 0 && r.To < s.from: // only possible with --from-time
		if err := s.checkReversed(ctx); err != nil {
			return err
		}
	case r.To > 0:
		s.to, _, err = s.EndBefore(ctx, max(s.from, r.To-min(r.To, pastwal.MaxCommitRecord)), r.To, time.Time{})
	case !r.ToTime.IsZero():
		s.to, _, err = s.EndBefore(ctx, s.from, end, r.ToTime)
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

// checkRepairs refuses a replay up to the present if a chosen table was repaired since its start. A repair is not in
// the WAL, so the replay would end with the values that the repair has replaced. For any other replay of such tables,
// it returns Report.CurrentRows.
func (s *session) checkRepairs() (command string, _ error) {
	r := s.o.Range
	tables := slices.DeleteFunc(checkpoint.UndoneReads(s.Live.Members, max(s.from, r.From)), s.tables.omits)
	if len(tables) == 0 {
		return "", nil
	}
	command = advise.Resend(tables[0])
	for _, table := range tables[1:] {
		command += " --table " + quoting.Shell(table)
	}
	if hasEnd := r.To > 0 || !r.ToTime.IsZero(); hasEnd || s.o.Resume {
		return command, nil
	}
	return "", advise.With(&checkpoint.Refusal{
		What: "a repair or a snapshot has come after the start of the range for " + wording.List(tables, shownTables),
		Risk: "a replay lacks its rows, so after a migration a consumer would go back to the former values",
	},
		"for the current rows, run: "+problem.Run(command),
		fmt.Sprintf("or, for the history, give the replay an end, such as --to-lsn %s", s.to))
}

// checkReversed distinguishes a reversed range from an empty one in a pause between commits. It is reversed if a
// transaction after --to-lsn committed before --from-time.
func (s *session) checkReversed(ctx context.Context) error {
	r := s.o.Range
	last, committed, err := s.EndBefore(ctx, max(s.Oldest, r.To-min(r.To, pastwal.MaxCommitRecord)), s.from, r.FromTime)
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
	s.SelectPublications(max(r.From, s.Oldest))
	if r.From == 0 {
		first, reach, err := s.FirstAt(ctx, r.FromTime)
		if err != nil {
			return before, err
		}
		if !reach.IsZero() && r.FromTime.Before(reach) {
			return before, s.RefuseOld(0, reach)
		}
		s.from = first
		s.SelectPublications(s.from)
		return before, nil
	}
	if r.From < s.Oldest {
		reach, err := s.OldestTime(ctx)
		if err != nil {
			return before, err
		}
		return before, s.RefuseOld(r.From, reach)
	}
	// An LSN inside a commit or message record includes that transaction or message. So the range starts at the end
	// of the previous one.
	s.from, before, err = s.EndBefore(ctx, max(s.Oldest, r.From-min(r.From, pastwal.MaxCommitRecord)), r.From, time.Time{})
	return before, err
}

// checkHorizons refuses a range in which the connector started to use another publication. seq counts published
// changes, so positions would differ from the live ones.
func (s *session) checkHorizons() error {
	from := max(s.from, s.o.Range.From) // nothing that ends between the two is in the range
	for _, p := range s.Live.Publications {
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
