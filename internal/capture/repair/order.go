package repair

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/capture/membership"
	"github.com/walrelay/walrelay/internal/capture/policy"
	"github.com/walrelay/walrelay/internal/capture/sweep"
	"github.com/walrelay/walrelay/snapshot"
	"github.com/walrelay/walrelay/snapshot/plan"
)

// maxLogged limits how many re-read tables are logged at once. One ALTER PUBLICATION can affect all tables.
const maxLogged = 20

// Step must begin each round of updates. It tells the Sweeper which reads have ended.
func (s *Set) Step(now time.Time) {
	if s.orders > maxLogged {
		s.o.Logger.Warn().Int("more", s.orders-maxLogged).Msg(logmsg.TableReread)
	}
	s.now, s.orders = now, 0
	s.Follow()
}

// Order acts on a need, and returns what it has caused. The result enters the next checkpoint.
func (s *Set) Order(n membership.Need) policy.Plan {
	def, t := n.Table, s.Describe(n.Table)
	log := s.o.Logger.With().Stringer("table", t).Str("why", n.Why).Logger()
	facts := s.facts(def, t, n.Origin)
	decided := policy.Decide(n.Origin, facts)
	switch {
	case decided.Reads():
		request := s.read(def, t, checkpoint.Repair{Reason: n.Cause}, decided, false)
		s.o.Count(n.Cause)
		s.orders++
		if s.orders <= maxLogged {
			log.Warn().Str("request", request).Msg(logmsg.TableReread)
		}
	case decided == policy.Compare:
		s.compareTable(def, n.Why)
	case decided == policy.AskApproval:
		s.askApproval(n)
	case !facts.Wanted:
		s.members.Missed(def, n.Why)
		log.Error().Str("hint", plan.RepairCommand(def)).Msg(logmsg.TableRereadDisabled)
	default:
		s.refuseRead(def, t, noTruncate)
	}
	return decided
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
	s.members.BeginRepair(t.String())
	s.sweeper.Begin(t, r, inspect)
}

// inspects reports whether a read must wait for a look at its topic. A sweep needs the end offsets. A truncate that is
// not asked for and does not name the connector needs proof that the topic has no rows of others.
func (s *Set) inspects(t sweep.Table, p policy.Plan, asked bool) bool {
	return p == policy.ReadThenSweep || t.Key == nil && !asked && !s.o.Sweep.Format.NamesConnector()
}

const noTruncate = "it has no key, so reading it again takes a truncate, which the configuration or --dismiss rules out"

// refuseRead ends the read and the repair of a table without a key, which may not be truncated.
func (s *Set) refuseRead(def snapshot.Table, t sweep.Table, why string) {
	if p, _ := s.schedule.Progress(def.OID); p.Request == nil && s.schedule.Unfinished(def.OID) {
		s.members.ReadCancelled(def) // its first snapshot ends too
	}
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
		current, _ := s.sweeper.Repair(p.Table)
		if p.Request != nil && (!current.Reading || current.Request != p.Request.ID) {
			s.admit(w.OID, p.Request)
		}
		return s.sweeper.Holds(p.Table)
	})
}

func (s *Set) admit(oid uint32, request *checkpoint.Request) {
	def, published := s.schedule.Table(oid)
	origin, repairs := policy.OriginOf(request, def.Whole && def.Key != nil)
	if !published || def.Outbox || !repairs {
		return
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

// Resume continues the stored repairs, and begins those of first snapshots. Call it once the Merger has its tables.
func (s *Set) Resume(ctx context.Context, cp checkpoint.Checkpoint) {
	members := maps.Collect(s.members.All())
	for _, name := range slices.Sorted(maps.Keys(members)) {
		if members[name].Repair != nil {
			s.resume(name, members[name], cp.Position)
		}
	}
	s.repairUsedTopics(ctx, cp)
}

// undelivered reports whether a stored truncate of the application comes after the position. A restore may have lost
// it, so it must not cause deletes. If it still exists, the stream has it again.
func undelivered(truncate checkpoint.Cut, at checkpoint.Position) bool {
	return sweep.Streamed(truncate) && !at.HasTransaction(truncate.CommitLSN) && truncate.CommitLSN != at.Cut.CommitLSN
}

func (s *Set) resume(name string, member checkpoint.Member, at checkpoint.Position) {
	r := *member.Repair
	def, published := s.schedule.Table(member.OID)
	// A table that has left is read again anyway. That is also how a rewind and a restore end a repair.
	left := !published || member.Left != nil || def.String() != name || def.Outbox
	if left || r.Reading && !s.schedule.Unfinished(def.OID) || undelivered(r.Truncate, at) {
		s.Abandon(name, member.OID)
		return
	}
	now := s.o.Topic(def.Schema, def.Name)
	if moved := r.Topic.Name != now.Name || r.Topic.ID != "" && r.Topic.ID != now.ID; moved || s.keepsRows() {
		// The offsets are those of another topic, which is filled anyway; or nothing may be removed any more.
		r.Topic, r.Offsets, r.Truncate = now, nil, checkpoint.Cut{}
	}
	t := s.Describe(def)
	s.sweeper.Begin(t, r, r.Reading && r.Offsets == nil && s.needsOffsets(def, t))
	if !r.Reading {
		s.sweeper.ReadDone(name)
	}
}

// needsOffsets reports whether the end offsets of a table's topic must be listed before a stored read is released.
func (s *Set) needsOffsets(def snapshot.Table, t sweep.Table) bool {
	p, _ := s.schedule.Progress(def.OID)
	if p.State != checkpoint.TableWaiting {
		return false
	}
	if p.Request == nil { // a first snapshot without keys must find out whether it needs a truncate
		return t.Key == nil || !s.keepsRows()
	}
	origin, _ := policy.OriginOf(p.Request, false)
	return s.inspects(t, policy.Decide(origin, s.facts(def, t, origin)), origin != policy.Admitted)
}

// repairUsedTopics adds a repair to each first snapshot into a topic that has records although the checkpoint knows of
// none, as after a reset.
func (s *Set) repairUsedTopics(ctx context.Context, cp checkpoint.Checkpoint) {
	var defs []snapshot.Table
	var topics []string
	for _, t := range s.schedule.Published {
		_, stored := cp.Tables[t.OID]
		if stored || t.Outbox || !s.schedule.Unfinished(t.OID) || s.Reads(t.String()) {
			continue
		}
		if topic := s.o.Topic(t.Schema, t.Name).Name; cp.Partitions[topic] == 0 {
			defs, topics = append(defs, t), append(topics, topic)
		}
	}
	if len(topics) == 0 {
		return
	}
	ends, err := sweep.EndOffsets(ctx, s.o.Sweep.Topics, topics)
	if err != nil {
		s.o.Logger.Warn().Err(err).Msg("cannot tell whether the topics have records; their snapshots wait for that")
	}
	for i, def := range defs {
		if err == nil && ends[topics[i]] == nil {
			continue
		}
		t, r := s.Describe(def), checkpoint.Repair{Reason: policy.Topic, Reading: true}
		r.Topic = s.o.Topic(def.Schema, def.Name)
		switch {
		case t.Key != nil && s.keepsRows():
		case t.Key != nil && err == nil:
			r.Offsets = ends[topics[i]]
			s.sweeper.Begin(t, r, false)
		default:
			s.schedule.Set(def, checkpoint.TableProgress{State: checkpoint.TableWaiting})
			s.sweeper.Begin(t, r, true)
		}
	}
}
