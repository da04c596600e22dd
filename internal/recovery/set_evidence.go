package recovery

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/advise"
	"github.com/walrelay/walrelay/internal/base/wording"
	"github.com/walrelay/walrelay/internal/verify"
	"github.com/walrelay/walrelay/replication"
)

const (
	// evidenceTimeout limits each search for evidence, because the application is paused meanwhile.
	evidenceTimeout = 20 * time.Second
	shownTables     = 8
)

// evidence is what --accept-source can find out about a move. The old server may be gone, so it is not asked. But a
// change that it did not deliver, like a write before the new slot, leaves a row that differs from its topic.
type evidence struct {
	was checkpoint.Position // on the old server
	to  checkpoint.LSN      // on the new one
	// sameServer means that only the slot is new, so there is no old server to drain.
	sameServer  bool
	lostCommits bool

	unpublished []string // tables that the connector has captured
	newer       []string // publications that are missing, or newer than the slot
	report      *verify.Report
	written     bool  // the new slot has changes
	err         error // why there is no report, or written is not known
}

// gatherEvidence compares the new server with the topics. stream is at the start of the new slot, or nil.
func (s *session) gatherEvidence(
	ctx context.Context, o SetOptions, m movement, stream *replication.Stream,
) (evidence, error) {
	e := evidence{was: s.Live.Position, to: m.to, sameServer: !m.foreign, lostCommits: s.decision.LostCommits}
	var err error
	if e.unpublished, err = s.unpublished(ctx); err != nil {
		return e, err
	}
	if m.replace || o.LSN != 0 {
		e.err = errors.New("--lsn has chosen the position")
		return e, nil
	}
	if s.decision.LostCommits {
		e.err = errors.New("the server has lost commits")
		return e, nil
	}
	e.newer = s.tooNew
	if o.Comparison.Assumed, err = s.assumed(ctx); err != nil {
		return e, err
	}
	limited, cancel := context.WithTimeout(ctx, evidenceTimeout)
	defer cancel()
	if e.report, e.err = verify.Run(limited, o.Comparison); limited.Err() != nil {
		e.err = fmt.Errorf("comparing the tables with their topics takes more than %s", evidenceTimeout)
	}
	// This comes last, so that it also finds a write during the comparison.
	first, err := s.firstChange(ctx, stream)
	e.written = first != nil
	if err != nil {
		e.err = fmt.Errorf("read the new slot: %w", err)
	}
	return e, context.Cause(ctx)
}

// String has one line for each finding. It begins with "verified", "not verified" or "warning".
func (e evidence) String() string {
	var lines []string
	if !e.was.CommitTime.IsZero() {
		lines = append(lines, "The last delivered transaction was committed at "+
			e.was.CommitTime.UTC().Format(time.RFC3339Nano)+".")
	}
	if partly := !e.was.Cut.IsZero(); partly && e.sameServer {
		lines = append(lines, "warning: a transaction is only partly delivered.")
	} else if partly {
		lines = append(lines, "warning: the old server was not drained: a transaction is only partly delivered.", drainRemedy)
	}
	if len(e.unpublished) > 0 {
		lines = append(lines, "warning: these tables are not published on this server, so the slot lacks their changes: "+
			wording.List(e.unpublished, shownTables)+".",
			recoverInstead)
	}
	if len(e.newer) > 0 {
		lines = append(lines, "warning: these publications are missing, or newer than the slot, so their first "+
			"changes can be lost: "+strings.Join(e.newer, ", ")+".",
			recoverInstead)
	}
	lines = append(lines, e.comparison()...)
	if e.to >= e.was.LSN && e.lostCommits {
		lines = append(lines, fmt.Sprintf("Positions keep growing, from %s to %s.", e.was.LSN, e.to))
	} else if e.to >= e.was.LSN {
		lines = append(lines, fmt.Sprintf("verified: positions keep growing, from %s to %s.", e.was.LSN, e.to))
	} else {
		lines = append(lines, fmt.Sprintf("warning: positions go backwards, from %s to %s.", e.was.LSN, e.to),
			"  A consumer that compares positions would skip new records; see docs/moves.md#if-positions-go-backwards")
	}
	return strings.Join(lines, "\n")
}

const (
	drainRemedy = "  If the old server still has its slot, answer no, point source.dsn to it, and run: " +
		"walrelay run -c FILE --until-caught-up"
	recoverInstead = "  Answer no, and run: " + advise.RecoverCommand + " --accept-source"
	verifyLater    = "  Once the connector runs, compare with: walrelay verify -c FILE"
)

func (e evidence) comparison() (lines []string) {
	noGap := "the old server was drained, and nothing was written before the new slot"
	if e.sameServer {
		noGap = "nothing was written in the gap"
	}
	if e.written && e.sameServer {
		return []string{"not verified: that " + noGap + ": the new slot already has changes, which will be delivered."}
	}
	if e.written {
		return []string{
			"not verified: that " + noGap + ": the new slot already has changes, so the tables are ahead of their topics.",
			"  If the application made them, they are delivered. If a subscription or a restore did, they would be " +
				"sent twice: answer no, and drop and create the slot when that has ended.", verifyLater,
		}
	}
	if e.err != nil {
		return []string{fmt.Sprintf("not verified: that %s: %v.", noGap, e.err), verifyLater}
	}
	var differing, unknown []string
	for _, t := range e.report.Tables {
		switch {
		case t.Refused != "", t.Incomplete != "":
			unknown = append(unknown, t.Table)
		case t.Extra+t.Differing > 0:
			differing = append(differing, t.Table)
		case t.Missing > 0 && t.MayLackRecords:
			unknown = append(unknown, t.Table)
		case t.Missing > 0:
			differing = append(differing, t.Table)
		case t.Kind == verify.KindOutbox && t.Rows == 0: // the application may delete each row at once
			unknown = append(unknown, t.Table)
		case t.Kind == verify.KindOutbox && !t.HasEveryEvent():
			unknown = append(unknown, t.Table)
		}
	}
	if len(differing) > 0 && e.sameServer {
		lines = append(lines, "warning: these tables differ from their topics, and need that repair: "+
			wording.List(differing, shownTables)+".")
	} else if len(differing) > 0 {
		lines = append(lines, "warning: these tables differ from their topics: "+wording.List(differing, shownTables)+
			". Unless they differed before, the old server was not drained, or something was written before the new slot.",
			drainRemedy, "  Otherwise answer yes, and the next start sends what differs.")
	} else if equal := len(e.report.Tables) - len(unknown); equal > 0 {
		lines = append(lines, fmt.Sprintf("verified: %d of %d tables equal their topics. As far as their rows show, %s.",
			equal, len(e.report.Tables), noGap))
	}
	if len(unknown) > 0 {
		lines = append(lines, "not verified: the rows and records of these tables cannot show a gap: "+
			wording.List(unknown, shownTables)+".")
	}
	for _, note := range e.report.Notes {
		lines = append(lines, "not verified: "+note+".")
	}
	return lines
}

// equalTables lists the tables that need no comparison after the start.
func (e evidence) equalTables() (equal []string) {
	if e.report == nil || e.written || e.err != nil {
		return nil
	}
	for _, t := range e.report.Tables {
		if t.Refused == "" && t.Incomplete == "" && t.Extra+t.Differing+t.Missing+t.Kept == 0 {
			equal = append(equal, t.Table)
		}
	}
	return equal
}
