package audit

import (
	"fmt"
	"hash/fnv"
	"maps"
	"strings"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/tables/sweep"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/snapshot"
)

// Reason is the value of the header repair in the audit's records.
const Reason = "audit"

// disordered is the kind of difference of a key that is in two partitions. No record repairs it.
const disordered = "disordered"

// maxAttempts is how often the same keys are repaired in a row, and how many repairs in a round may leave as many
// differences as before. A change can make one attempt miss.
const maxAttempts = 3

// repairLog keeps repairs that have no effect from being repeated forever.
type repairLog struct {
	keys     uint64 // a hash of those that were repaired last
	attempts int
	// fewest is the least number of differences that the repairs of this round have met, and stalls how many repairs
	// have begun since.
	fewest  int64
	stalls  int
	foreign bool  // the last one has left keys that another program may have written
	sent    int64 // rows and deletes of the current repair
	keeps   bool  // it leaves the extra keys
}

// report publishes differences that nothing else explains, and begins their repair if it may.
func (a *Auditor) report(t *table) {
	s, r := &t.state, &t.result
	found := maps.Clone(r.Differences)
	if s.Round.Differs && t.task.From > 0 {
		for kind, n := range s.Differences {
			found[kind] += n
		}
	}
	t.shown.Problem, t.shown.Examples, t.shown.MarkedAdvice = "", r.Examples, a.whyNoRepair(t)
	t.shown.Advice = problem.Sentence(t.shown.MarkedAdvice)
	if a.o.Enabled {
		a.o.Board.count(t.def.String(), s.Differences, found)
	}
	if !maps.Equal(found, s.Differences) || t.answers {
		a.o.Logger.Error().Stringer("table", t.def).Str("differences", describe(found, r.Examples)).
			Str("hint", t.shown.Advice).Msg(logmsg.AuditDifferences)
	}
	s.Differences, s.Differed, t.saved = found, r.Began.UTC().Truncate(time.Millisecond), time.Time{}
	if t.shown.Advice != "" {
		a.finish(t)
		return
	}
	a.store(t)
	t.repairs.sent, t.repairs.foreign, t.repairs.keeps = 0, false, a.whyKeep(t) != ""
	if t.repairs.keeps {
		r.Gone = nil
	}
	t.difference = &sweep.Difference{
		Table: t.def, Key: r.Key, Rows: &sweep.KeyList{},
		Extra: sweep.Found{
			Records: r.Gone, Read: r.Read, TopicID: r.topicID, Reason: Reason,
			ByProducer: !t.answers, Asked: t.answers,
		},
		Waits:     func(sweep.Table) bool { return a.host.Phase(t.def).Busy() },
		OnDeleted: func(swept sweep.Table, o sweep.Outcome) { a.deleted(t, swept, o) },
	}
	t.difference.Rows.Add(r.Rows)
	a.setStep(t, sending)
	a.sender.Start(t.difference)
	a.continueRepair(t)
}

// deleted takes the outcome of a repair's deletes.
func (a *Auditor) deleted(t *table, swept sweep.Table, o sweep.Outcome) {
	if why := o.Obstacle; why != sweep.NoObstacle {
		a.o.Logger.Warn().Stringer("table", swept).Str("why", string(why)).Msg("the audit cannot delete all extra keys")
	}
	t.repairs.sent += o.Deleted
	t.repairs.keeps = !o.DeletedAll()
	if !t.answers { // the audit's own report has these keys, and no approval waits for them
		t.repairs.foreign, o.Unproven = o.Unproven > 0, 0
	}
	a.host.HoldDeletes(swept, tablestate.CauseRequest, o)
}

// foreignAdvice is for extra keys whose records have none of the connector's producer ids.
func foreignAdvice(t *table) string {
	return "extra rows are not deleted automatically, because another program may have written them; " +
		"delete them with: " + problem.Run(repairCommand(t.def.String()))
}

// whyNoRepair returns TableStatus.MarkedAdvice, or "" if the differences are repaired now.
func (a *Auditor) whyNoRepair(t *table) string {
	r, command := &t.result, problem.Run(repairCommand(t.def.String()))
	lastResort := "read the whole table again with: " + snapshot.RepairCommand(t.def)
	if onlyRows := r.Differences["missing"] + r.Differences["differing"]; onlyRows == sum(r.Differences) {
		lastResort = "read the whole table again with: " + problem.Run(advise.Resend(t.def.String()))
	}
	split := r.Differences[disordered]
	if split > 0 {
		lastResort = "keys are in two partitions, as after partitions were added: " + advise.RefillGrownTopic
	}
	if t.def.Outbox {
		lastResort = "list them with: " + snapshot.VerifyCommand(t.def)
	}
	// A part of the keys stands for the whole table.
	rows, keep := sum(r.Differences)-split, a.whyKeep(t)
	if keep != "" {
		rows -= r.Differences["extra"]
	}
	rows = rows * tablestate.AuditSlots / int64(t.task.To-t.task.From)
	retyped := len(a.host.Member(t.def.String()).FormerKeyTypes) > 0
	switch {
	case split > 0 && split == sum(r.Differences):
		return lastResort
	case retyped && keep == "" && len(r.Gone) > 0:
		// ALTER TABLE a ALTER id TYPE numeric(12,2); UPDATE a …: the row is not missing, so it would not follow the delete.
		return "its key has had another type, so a consumer could apply the delete of an extra key to a row that " +
			"exists; " + lastResort
	case keep != "" && r.Differences["extra"] > 0 && rows <= a.o.RepairLimit && len(r.Rows) == 0:
		if t.def.Whole {
			command = snapshot.RepairCommand(t.def)
		}
		return "extra rows are not deleted automatically, because " + keep + "; delete them with: " + command
	case rows > a.o.RepairLimit:
		return fmt.Sprintf("that is above audit.repair-limit (%d), and may be a wrong configuration; check it, "+
			"and then raise the limit, or %s", a.o.RepairLimit, lastResort)
	case t.def.Outbox && r.Differences["doubled"] == rows:
		return lastResort + "; once consumers have dealt with them, add --accept-duplicates"
	case t.def.Outbox && r.Differences["missing"] == 0:
		return lastResort
	case t.def.Outbox && !t.task.Repair:
		return "send the missing events with: " + command
	case !t.task.Repair && t.def.Whole:
		return lastResort
	case !t.task.Repair:
		return "repair with: " + command
	case len(r.Rows)+len(r.Gone) == 0:
		return "single records cannot repair that; " + lastResort
	case t.repairs.allows(r), t.answers:
		return ""
	case t.repairs.foreign && len(r.Rows) == 0:
		return foreignAdvice(t)
	}
	return "repairs had no effect; " + lastResort
}

// allows counts an attempt to repair the keys of r, and reports whether it may be made.
func (l *repairLog) allows(r *Result) bool {
	var keys uint64
	add := func(key string) {
		h := fnv.New64a()
		_, _ = h.Write([]byte(key)) // never fails
		keys += h.Sum64()
	}
	for _, key := range r.Rows {
		add(strings.Join(key, "\x00"))
	}
	add(fmt.Sprint(r.Gone))
	if keys != l.keys {
		l.keys, l.attempts = keys, 0
	}
	// Another program may spoil other keys as fast as they are repaired.
	if n := sum(r.Differences); l.stalls == 0 || n < l.fewest {
		l.fewest, l.stalls = n, 0
	}
	l.attempts++
	l.stalls++
	return l.attempts <= maxAttempts && l.stalls <= maxAttempts
}

// continueRepair ends a repair once its difference is sent.
func (a *Auditor) continueRepair(t *table) {
	if _, done := a.sender.Continue(t.difference, t.def); !done {
		return
	}
	if t.repairs.sent == 0 && t.repairs.foreign { // another comparison would find the same
		t.shown.MarkedAdvice = foreignAdvice(t)
		t.shown.Advice = problem.Sentence(t.shown.MarkedAdvice)
		a.finish(t)
		return
	}
	a.o.Logger.Info().Stringer("table", t.def).Int64("sent", t.repairs.sent).Msg(logmsg.AuditRepaired)
	if t.repairs.sent > 0 {
		t.repaired(a.now)
	}
	if r := &t.result; t.def.Outbox && r.Unchecked == 0 && t.repairs.sent >= r.Differences["missing"] {
		a.host.EventsSent(t.def.String())
	}
	t.state.Requested = t.state.Requested && !t.answers
	a.endRepair(t)
}

// repaired moves the differences that a repair has covered out of the open ones.
func (t *table) repaired(now time.Time) {
	done := &Repaired{At: now, Differences: map[string]int64{}}
	open := func(kind string) bool {
		if kind == "extra" {
			return t.repairs.keeps
		}
		return kind == "doubled" || kind == disordered
	}
	t.shown.Repaired, t.state.Differences, t.shown.Examples = done, map[string]int64{}, nil
	for kind, n := range t.result.Differences {
		if open(kind) {
			t.state.Differences[kind] = n
		} else {
			done.Differences[kind] = n
		}
	}
	for _, e := range t.result.Examples {
		if open(e.Kind) {
			t.shown.Examples = append(t.shown.Examples, e)
		} else {
			done.Examples = append(done.Examples, e)
		}
	}
}

// endRepair makes a table the next to be compared.
func (a *Auditor) endRepair(t *table) {
	t.state.Tried, t.state.Ended, t.due = time.Time{}, time.Time{}, time.Time{}
	a.store(t)
	a.setStep(t, idle)
}

// Sent records that a row of a repair is in the current batch.
func (a *Auditor) Sent(table string) {
	if t := a.active[table]; t != nil {
		t.repairs.sent++
	}
}

// Next is sweep.Sweeper.Next for the deletes of repairs.
func (a *Auditor) Next(b *router.Batch, route func(sweep.Table, *replication.Repair) error) (bool, error) {
	return a.sender.Deletes.Next(b, route)
}

// Abandon discards what is found about a table, because it is truncated or its records cannot be routed.
func (a *Auditor) Abandon(table string) {
	if t := a.active[table]; t != nil {
		a.abandon(t)
	}
}

// Sending must be called with each batch before it is delivered, once its checkpoint is taken.
func (a *Auditor) Sending(b *router.Batch, at checkpoint.Position) {
	a.checkpoints++
	a.sender.Deletes.Sending(b, at)
}

// Delivered records that the batch is committed, and runs the jobs that have waited for that.
func (a *Auditor) Delivered() {
	for _, j := range a.jobs {
		if j != nil && j.work != nil && j.after <= a.checkpoints {
			a.sweeps.Run(j.work)
			j.work = nil
		}
	}
	a.sender.Deletes.Delivered()
}
