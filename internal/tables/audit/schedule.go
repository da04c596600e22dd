package audit

import (
	"cmp"
	"time"

	"github.com/walrelay/walrelay/internal/tables/tablestate"
)

// This file decides when a table is compared, and which one is next.

const (
	// quietFailures is how often in a row a periodic comparison may fail without a warning, as in a migration.
	quietFailures = 2
	// retryFailed is the longest pause after that.
	retryFailed = time.Hour
	// maxRest is the longest pause after the comparison of a long topic.
	maxRest = 30 * 24 * time.Hour
)

// nextRound returns when a table with this state is due.
func (a *Auditor) nextRound(s tablestate.AuditState) time.Time {
	if a.o.Period == 0 || s.Ended.IsZero() || s.Requested || s.Round.Done > 0 {
		return time.Time{}
	}
	return s.Ended.Add(a.o.Period)
}

// schedule applies Options.Period to a table whose comparison has ended.
func (a *Auditor) schedule(t *table) {
	if a.o.Period == 0 || t.state.Requested {
		return
	}
	next := a.now.Add(min(a.o.Period, retryFailed))
	if t.state.TooLarge {
		t.state.Round = tablestate.AuditRound{}
	}
	if t.shown.Problem == "" {
		t.state.Ended = a.now.UTC().Truncate(time.Second)
		next = a.nextRound(t.state)
	}
	if next.After(t.due) {
		t.due = next
	}
}

// turn returns the usual time between two comparisons of a table.
func (a *Auditor) turn() time.Duration { return max(a.o.Period, a.o.Interval) }

// restAfter returns State.NotBefore. On average, each turn may read as many records as the table writes in that time,
// which is what one more consumer would read, or Options.Limit if that is more.
func (a *Auditor) restAfter(c Cost) time.Time {
	allowed := max(c.Recent, a.o.Limit)
	if a.o.Limit == 0 || c.Records <= allowed {
		return time.Time{}
	}
	rest := float64(a.turn()) * float64(c.Records) / float64(allowed)
	return a.now.Add(time.Duration(min(rest, float64(maxRest)))).UTC().Truncate(time.Second)
}

// retriesQuietly counts the failures of a table, and reports whether it has scheduled another attempt.
func (a *Auditor) retriesQuietly(t *table, problem string) bool {
	if problem == "" {
		t.failures = 0
		return false
	}
	t.failures++
	if a.o.Period == 0 || t.answers || t.failures > quietFailures {
		return false
	}
	a.o.Logger.Info().Stringer("table", t.def).Str("why", problem).Msg("the audit tries a table again")
	t.due = a.now.Add(a.o.Interval)
	a.setStep(t, idle)
	return true
}

// followRepairs makes a table due that was not equal and is sent again. Its warning would otherwise stay for a period.
func (a *Auditor) followRepairs(t *table) {
	readAt := a.host.Member(t.def.String()).ReadAt
	if readAt != t.readAt && !t.state.Ended.IsZero() && !t.state.Equal.After(t.state.Differed) {
		a.compareAgain(t)
	}
	t.readAt = readAt
}

func (a *Auditor) hasTooManyRows(t *table) bool { return a.o.Limit > 0 && t.def.Estimate > a.o.Limit }

// leavesOut reports whether a table is known to be above Options.Limit.
func (a *Auditor) leavesOut(t *table) bool {
	measured := a.o.Limit > 0 && t.state.TooLarge
	return measured || a.hasTooManyRows(t)
}

func (a *Auditor) isDue(t *table) bool {
	rests := a.o.Limit > 0 && a.now.Before(t.state.NotBefore)
	needsRequest := rests || a.hasTooManyRows(t)
	if needsRequest && !t.state.Requested {
		return false
	}
	return !a.now.Before(t.due)
}

// compareTurns puts small tables first. A table that has missed a whole period comes before them, so none starves.
func (a *Auditor) compareTurns(x, y *table) int {
	onTime := a.now.Add(-2 * a.o.Period)
	waitsSince := func(t *table) time.Time {
		if t.state.Tried.After(onTime) {
			return onTime
		}
		return t.state.Tried
	}
	return cmp.Or(waitsSince(x).Compare(waitsSince(y)), cmp.Compare(x.def.Estimate, y.def.Estimate),
		cmp.Compare(x.def.OID, y.def.OID))
}
