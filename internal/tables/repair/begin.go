package repair

import (
	"time"

	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/tables/sweep"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
)

// wholeReads takes each repair that sends a whole table from the order of its read to the last delete of its sweep. It
// also has the sweeps that stand for a truncate.
type wholeReads struct {
	tables   *tables
	report   *reporter
	schedule *snapshot.Schedule
	members  *tablestate.Store
	detector Detector
	sweeper  *sweep.Sweeper
	sweeps   sweep.Options
	log      zerolog.Logger

	// A read ends its table's comparison, and its ledger.
	discard     func(table string)
	closeLedger func(oid uint32)
	// See Options.
	received func() checkpoint.LSN
	onRead   func(oid uint32)
	onChange func()

	now       time.Time // of the last Step
	polls     int
	sweepFrom map[uint32]int        // by OID; see awaitsPartitions
	lastRead  *replication.Relation // of the last snapshot row
}

// read orders the read of a repair, and returns the ID of its request. It replaces any other read of the table.
func (w *wholeReads) read(def snapshot.Table, t sweep.Table, r checkpoint.Repair, p tablestate.Plan, replace bool) string {
	r.Request = tablestate.ForRepair.ID(checkpoint.NewRequestID(w.now))
	w.schedule.Read(def, checkpoint.Request{ID: r.Request, Replace: replace, At: w.now})
	w.onRead(def.OID)
	w.begin(t, r, w.inspects(t, p, replace))
	return r.Request
}

// begin starts the repair for a read that is scheduled. It covers the marks that the table has now.
func (w *wholeReads) begin(t sweep.Table, r checkpoint.Repair, inspect bool) {
	r.Reading, r.Topic = true, w.tables.topic(t.Schema, t.Name)
	// The records before an unsent truncate may be in a transaction that is still open, and so after the end offsets.
	if earlier, _ := w.sweeper.Repair(t.String()); sweep.Streamed(earlier.Truncate) {
		r.Truncate = earlier.Truncate
	}
	w.discard(t.String())
	w.members.RemoveMarks(t.String(), controlsWork)
	w.members.BeginRepair(t.String())
	w.detector.CoverRecords(t.String(), w.received())
	w.run(t, r, inspect)
}

// run passes a new or a stored repair to the Sweeper, in place of an earlier one. If inspect is true, its read waits
// for a look at the topic.
func (w *wholeReads) run(t sweep.Table, r checkpoint.Repair, inspect bool) {
	if r.Reading {
		w.closeLedger(t.OID) // the sweep deletes each key that the read does not send
	}
	w.sweeper.Begin(t, r, inspect)
}

// inspects reports whether a read must wait for a look at its topic. A sweep needs the end offsets. A truncate that is
// not asked for and does not name the connector needs proof that the topic has no rows of others.
func (w *wholeReads) inspects(t sweep.Table, p tablestate.Plan, asked bool) bool {
	if p == tablestate.PlanReadThenSweep {
		return true
	}
	truncatesUnasked := t.Key == nil && !asked
	return truncatesUnasked && !w.sweeps.Format.NamesConnector()
}

const noTruncate = "it has no key and was not read: that takes a truncate, " +
	"which source.dropped-partitions, source.skip, a shared topic or a dismissal rules out"

// unprovenTruncate precedes the obstacle that hides whose rows a truncate would remove.
const unprovenTruncate = "it has no key and was not read, so rows may be missing too: that takes a truncate, and "

// refuseRead ends the read and the repair of a table without a key, which may not be truncated.
func (w *wholeReads) refuseRead(def snapshot.Table, t sweep.Table, why string) {
	w.members.RepairCancelled(t.String())
	w.sweeper.Forget(t.String())
	w.members.SetRepair(t.String(), t.OID, nil)
	w.schedule.Set(def, checkpoint.TableProgress{State: checkpoint.TableDone})
	w.report.markUnswept(t, why)
}

func (w *wholeReads) holds(oid uint32) bool {
	p, _ := w.schedule.Progress(oid)
	return w.sweeper.Holds(p.Table)
}

// readsFor reports whether a table's repair has the read of a request.
func (w *wholeReads) readsFor(table, request string) bool {
	r, _ := w.sweeper.Repair(table)
	return r.Reading && r.Request == request
}

func (w *wholeReads) admit(oid uint32, p checkpoint.TableProgress) {
	request := p.Request
	def, published := w.schedule.Table(oid)
	if !published || def.Outbox {
		return
	}
	origin, repairs := tablestate.OriginOf(request, def.Whole && def.Key != nil)
	if !repairs {
		return
	}
	// ALTER TABLE a RENAME TO b while the read waits: a read finds its repair by name, and that begins under b.
	if p.Table != def.String() {
		w.schedule.Read(def, *request)
	}
	t, r := w.tables.Describe(def), checkpoint.Repair{Reason: tablestate.CauseRequest, Request: request.ID}
	if origin == tablestate.OriginRefill {
		r.Reason = tablestate.CauseTopic
		w.report.count(r.Reason)
	}
	if decided := tablestate.Decide(origin, w.tables.facts(def, t, origin)); decided.Reads() {
		w.begin(t, r, w.inspects(t, decided, origin != tablestate.OriginAdmitted))
	} else {
		w.refuseRead(def, t, noTruncate)
	}
}

func (w *wholeReads) isRepairRead(table string, oid uint32) bool {
	return w.sweeper.ReadOf(table, oid).Reading
}

// isRead reports whether a table has an unfinished read or sweep. A read that only completes rows of the stream does
// not count, because ordinary writes can cause one at any rate.
func (w *wholeReads) isRead(t snapshot.Table) bool {
	if _, repairing := w.sweeper.Repair(t.String()); repairing {
		return true
	}
	p, _ := w.schedule.Progress(t.OID)
	return w.schedule.Unfinished(t.OID) && !tablestate.CompletesRows(p)
}

// readWhole orders a read that has passed the limit, and reports whether the configuration allows it. Otherwise it
// marks the table.
func (w *wholeReads) readWhole(def snapshot.Table, n tablestate.Need, deletesApproved bool) bool {
	t := w.tables.Describe(def)
	w.detector.CoverRecords(t.String(), w.received())
	if !w.schedule.Wanted(def) {
		w.members.Missed(def, n.Why)
		w.log.Error().Stringer("table", t).Stringer("why", n.Why).Str("hint", snapshot.RepairCommand(def)).
			Msg(logmsg.TableRereadDisabled)
		return false
	}
	decided := tablestate.Decide(tablestate.OriginAdmitted, w.tables.facts(def, t, tablestate.OriginAdmitted))
	if !decided.Reads() {
		w.refuseRead(def, t, noTruncate)
		return false
	}
	w.read(def, t, checkpoint.Repair{Reason: string(n.Cause), Approved: deletesApproved}, decided, false)
	return true
}

// resend orders a read without a sweep, which needs nothing of the topic. The table must have no other repair, whose
// sweep this one would replace.
func (w *wholeReads) resend(def snapshot.Table) {
	t, id := w.tables.Describe(def), tablestate.ResendID(checkpoint.NewRequestID(w.now))
	w.schedule.Read(def, checkpoint.Request{ID: id, At: w.now})
	w.onRead(def.OID)
	w.members.BeginResend(t.String())
	topic := w.tables.topic(t.Schema, t.Name)
	w.run(t, checkpoint.Repair{Reason: tablestate.CauseRewrite, Reading: true, Request: id, Topic: topic}, false)
}
