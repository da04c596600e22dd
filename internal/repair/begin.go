package repair

import (
	"slices"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/repair/sweep"
	"github.com/walrelay/walrelay/internal/tablestate/policy"
	"github.com/walrelay/walrelay/snapshot"
)

// Step must begin each round of updates. It tells the Sweeper which reads have ended.
func (s *Set) Step(now time.Time) {
	s.now = now
	s.Follow()
}

// read orders the read of a repair, and returns the ID of its request. It replaces any other read of the table.
func (s *Set) read(def snapshot.Table, t sweep.Table, r checkpoint.Repair, p policy.Plan, replace bool) string {
	r.Request = policy.ForRepair.ID(checkpoint.NewRequestID(s.now))
	s.schedule.Read(def, checkpoint.Request{ID: r.Request, Replace: replace, At: s.now})
	s.o.OnRead(def.OID)
	s.begin(t, r, s.inspects(t, p, replace))
	return r.Request
}

// begin starts the repair for a read that is scheduled. It covers the marks that the table has now.
func (s *Set) begin(t sweep.Table, r checkpoint.Repair, inspect bool) {
	r.Reading, r.Topic = true, s.o.Topic(t.Schema, t.Name)
	// The records before an unsent truncate may be in a transaction that is still open, and so after the end offsets.
	if earlier, _ := s.sweeper.Repair(t.String()); sweep.Streamed(earlier.Truncate) {
		r.Truncate = earlier.Truncate
	}
	s.discard(t.String())
	s.members.RemoveMarks(t.String(), controlsWork)
	s.members.BeginRepair(t.String())
	s.o.Detector.CoverRecords(t.String(), s.o.Received())
	s.run(t, r, inspect)
}

// run passes a new or a stored repair to the Sweeper, in place of an earlier one. If inspect is true, its read waits
// for a look at the topic.
func (s *Set) run(t sweep.Table, r checkpoint.Repair, inspect bool) {
	if r.Reading {
		s.closeLedger(t.OID) // the sweep deletes each key that the read does not send
	}
	s.sweeper.Begin(t, r, inspect)
}

// inspects reports whether a read must wait for a look at its topic. A sweep needs the end offsets. A truncate that is
// not asked for and does not name the connector needs proof that the topic has no rows of others.
func (s *Set) inspects(t sweep.Table, p policy.Plan, asked bool) bool {
	if p == policy.ReadThenSweep {
		return true
	}
	truncatesUnasked := t.Key == nil && !asked
	return truncatesUnasked && !s.o.Sweep.Format.NamesConnector()
}

const noTruncate = "it has no key and was not read: that takes a truncate, " +
	"which source.dropped-partitions, source.skip, a shared topic or --dismiss rules out"

// refuseRead ends the read and the repair of a table without a key, which may not be truncated.
func (s *Set) refuseRead(def snapshot.Table, t sweep.Table, why string) {
	s.members.RepairCancelled(t.String())
	s.sweeper.Forget(t.String())
	s.members.SetRepair(t.String(), t.OID, nil)
	s.schedule.Set(def, checkpoint.TableProgress{State: checkpoint.TableDone})
	s.markUnswept(t, why)
}

// Admit gives a repair to each waiting read that is meant to repair its table, and has none yet. Its request has come
// through the checkpoint topic. Admit returns the waits that may end.
func (s *Set) Admit(waits []snapshot.Wait) []snapshot.Wait {
	return slices.DeleteFunc(waits, func(w snapshot.Wait) bool {
		p, _ := s.schedule.Progress(w.OID)
		if p.Request != nil && !s.readsFor(p.Table, p.Request.ID) {
			s.closeLedger(w.OID) // a request sends every row
			s.admit(w.OID, p)
		}
		return s.Holds(w.OID)
	})
}

// Holds reports whether a table's read must not be released yet, because its repair lacks the topic's end offsets.
func (s *Set) Holds(oid uint32) bool {
	p, _ := s.schedule.Progress(oid)
	return s.sweeper.Holds(p.Table)
}

// readsFor reports whether a table's repair has the read of a request.
func (s *Set) readsFor(table, request string) bool {
	r, _ := s.sweeper.Repair(table)
	return r.Reading && r.Request == request
}

func (s *Set) admit(oid uint32, p checkpoint.TableProgress) {
	request := p.Request
	def, published := s.schedule.Table(oid)
	if !published || def.Outbox {
		return
	}
	origin, repairs := policy.OriginOf(request, def.Whole && def.Key != nil)
	if !repairs {
		return
	}
	// ALTER TABLE a RENAME TO b while the read waits: a read finds its repair by name, and that begins under b.
	if p.Table != def.String() {
		s.schedule.Read(def, *request)
	}
	t, r := s.Describe(def), checkpoint.Repair{Reason: policy.Request, Request: request.ID}
	if origin == policy.Refill {
		r.Reason = policy.Topic
		s.o.Count(r.Reason)
	}
	if decided := policy.Decide(origin, s.facts(def, t, origin)); decided.Reads() {
		s.begin(t, r, s.inspects(t, decided, origin != policy.Admitted))
	} else {
		s.refuseRead(def, t, noTruncate)
	}
}
