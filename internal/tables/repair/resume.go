package repair

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/internal/tables/sweep"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
	"github.com/walrelay/walrelay/snapshot"
)

// resumeAll continues the stored repairs, and begins those of first snapshots. Call it once the Merger has its tables.
func (w *wholeReads) resumeAll(ctx context.Context, cp checkpoint.Checkpoint) {
	members := maps.Collect(w.members.All())
	for _, name := range slices.Sorted(maps.Keys(members)) {
		if members[name].Repair != nil {
			w.resume(name, members[name], cp.Position)
		}
	}
	w.repairUsedTopics(ctx, cp)
}

// undelivered reports whether a stored truncate of the application comes after the position. A restore may have lost
// it, so it must not cause deletes. If it still exists, the stream has it again.
func undelivered(truncate checkpoint.Cut, at checkpoint.Position) bool {
	if !sweep.Streamed(truncate) {
		return false
	}
	partlyDelivered := truncate.CommitLSN == at.Cut.CommitLSN
	return !at.HasTransaction(truncate.CommitLSN) && !partlyDelivered
}

func (w *wholeReads) resume(name string, member checkpoint.Member, at checkpoint.Position) {
	r := *member.Repair
	def, published := w.schedule.Table(member.OID)
	// A table that has left is read again anyway. That is also how a rewind and a restore end a repair.
	left := !published || checkpoint.HasLeft(member) || def.Outbox
	if !left && def.String() != name {
		w.lostName(name, member.OID)
		return
	}
	readIsGone := r.Reading && !w.schedule.Unfinished(def.OID)
	if left || readIsGone || undelivered(r.Truncate, at) {
		w.abandon(name, member.OID)
		return
	}
	now := w.tables.topic(def.Schema, def.Name)
	// The session may not have looked the topic up yet. The sweep then compares the IDs.
	if kafka.IsOther(r.Topic, now) || w.tables.keepsRows() {
		// The offsets are those of another topic, which is filled anyway; or nothing may be removed any more.
		r.Topic, r.Offsets, r.Truncate = now, nil, checkpoint.Cut{}
	}
	t := w.tables.Describe(def)
	readsWithoutOffsets := r.Reading && r.Offsets == nil
	w.run(t, r, readsWithoutOffsets && w.needsOffsets(def, t))
	if !r.Reading {
		w.sweeper.ReadDone(name)
	}
}

// needsOffsets reports whether the end offsets of a table's topic must be listed before a stored read is released.
func (w *wholeReads) needsOffsets(def snapshot.Table, t sweep.Table) bool {
	p, _ := w.schedule.Progress(def.OID)
	if p.State != checkpoint.TableWaiting || tablestate.IsResend(p.Request) {
		return false
	}
	if p.Request == nil { // a first snapshot without keys must find out whether it needs a truncate
		return t.Key == nil || !w.tables.keepsRows()
	}
	origin, _ := tablestate.OriginOf(p.Request, false)
	return w.inspects(t, tablestate.Decide(origin, w.tables.facts(def, t, origin)), origin != tablestate.OriginAdmitted)
}

// repairUsedTopics adds a repair to each first snapshot into a topic that has records although the checkpoint knows of
// none, as after a reset.
func (w *wholeReads) repairUsedTopics(ctx context.Context, cp checkpoint.Checkpoint) {
	var defs []snapshot.Table
	var topics []string
	for _, t := range w.schedule.Published {
		_, stored := cp.Tables[t.OID]
		beginsFirstSnapshot := !stored && w.schedule.Unfinished(t.OID)
		if !beginsFirstSnapshot || t.Outbox {
			continue
		}
		if w.isRepairRead(t.String(), t.OID) { // it has a repair already
			continue
		}
		if topic := w.tables.topic(t.Schema, t.Name).Name; cp.Partitions[topic] == 0 {
			defs, topics = append(defs, t), append(topics, topic)
		}
	}
	if len(topics) == 0 {
		return
	}
	ends, ids, err := w.sweeps.EndOffsets(ctx, topics)
	if err != nil {
		w.log.Warn().Err(err).Msg("cannot tell whether the topics have records; their snapshots wait for that")
	}
	for i, def := range defs {
		if err == nil && ends[topics[i]] == nil {
			continue
		}
		t, r := w.tables.Describe(def), checkpoint.Repair{Reason: tablestate.CauseTopic, Reading: true}
		r.Topic = w.tables.topic(def.Schema, def.Name)
		switch {
		case t.Key != nil && w.tables.keepsRows():
		case t.Key != nil && err == nil:
			r.Offsets, r.Topic.ID = ends[topics[i]], cmp.Or(ids[topics[i]], r.Topic.ID)
			w.run(t, r, false)
		default:
			w.schedule.Set(def, checkpoint.TableProgress{State: checkpoint.TableWaiting})
			w.run(t, r, true)
		}
	}
}
