package main

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/testhook"
	"github.com/walrelay/walrelay/internal/connector/gapstate"
	"github.com/walrelay/walrelay/internal/dev/torture/oracle"
)

// slotLoss is a way to lose the connector's slot.
type slotLoss struct {
	// lose is called while the fleet cannot stream. It may call resume, which ends that.
	lose func(w *world, d dice, resume func())
	// onPurpose means that only a person may recover, and needsWitness that a new process may not.
	onPurpose, needsWitness bool
}

// slotFaults lose the slot, and recover as docs/how-to/lost-slot.md says.
func slotFaults() []fault {
	dropped, promoted := slotLoss{lose: dropSlot, onPurpose: true}, slotLoss{lose: promoteWithoutSlots, needsWitness: true}
	return []fault{
		{name: "slot-dropped", weight: 6, do: dropped.inject, fits: canLoseSlot},
		{name: "slot-invalidated", weight: 8, do: slotLoss{lose: invalidateSlots}.inject, fits: func(p *plan) bool {
			return canLoseSlot(p) && !p.onReplica // whose slot would go too
		}},
		{name: "slot-lost-in-promotion", weight: 6, do: promoted.inject, fits: canLoseSlot},
	}
}

// canLoseSlot reports whether recover can replace the world's slot. On a standby, an administrator has to create it.
func canLoseSlot(p *plan) bool { return streams(p) && !p.fromStandby }

// withLostSlots adds two lost slots to the actions, after the upgrade if there is one.
func withLostSlots(p *plan, d dice, actions []action) []action {
	kinds := slices.DeleteFunc(slotFaults(), func(f fault) bool { return !f.fits(p) })
	first := 1 + slices.IndexFunc(actions, func(a action) bool { return a.Fault == upgradeFault })
	d.Shuffle(len(kinds), func(i, j int) { kinds[i], kinds[j] = kinds[j], kinds[i] })
	for _, f := range kinds[:min(2, len(kinds))] {
		actions = slices.Insert(actions, d.between(first, len(actions)), action{f.name, uint64(d.Uint32())})
	}
	return actions
}

// inject loses the slot while the application writes, and has the connector or the command recover.
func (l slotLoss) inject(w *world, d dice) bool {
	mayRecover := w.get("source.on-lost-slot", "") == "recover" && !l.onPurpose
	armed := mayRecover && d.chance(30)
	if w.ready() != nil {
		w.forewarn()
	}
	if armed {
		w.killAll()
		w.startUntilStep(pick(d, testhook.SlotsDropped, testhook.SlotCreated), 1)
	}
	if !w.catchUp() {
		return false
	}
	gap := w.beforeGap()
	before, refusal := w.recoveriesIn(gap.cp), (*instance)(nil)
	w.mayExit = func(in *instance) bool {
		if in.ExitCode() == 4 {
			refusal = in
		}
		killed := armed && in.ExitCode() == -1
		w.killedRecovery = w.killedRecovery || killed
		return killed || in.ExitCode() == 4
	}
	restarted := w.openGap(d, l)
	if !w.tables[0].hasOpen(oracle.LostSlot) { // the anchor slot has all the WAL
		w.forewarned = nil
	}
	w.await("a recovery or a refusal", func() bool {
		w.replenish()
		w.keepWriting()
		cp, err := w.lastCheckpoint()
		return refusal != nil || err == nil && lastRecovery(w.recoveriesIn(cp)).At.After(lastRecovery(before).At)
	})
	lacksWitness := l.needsWitness && restarted
	switch mustRecover := mayRecover && !armed && !lacksWitness && w.needsNoPerson(before); {
	case refusal != nil && mustRecover && !namesOnlyHoles(refusal.log.bytes(), w.rowsOfHoles()):
		w.fail("recover", "the connector has not recovered by itself: %s", refusal.lastWords())
	case refusal != nil:
		w.recoverByCommand(d)
	}
	w.quietly(w.endGap)
	if lastRecovery(w.recoveriesIn(w.awaitCheckpoint())).Unattended && !mayRecover {
		w.fail("recover", "the connector has recovered by itself, although only a person may")
	}
	return w.resumeAfterRecovery(d, armed) && w.excuseUnsent(gap)
}

// openGap keeps the fleet from streaming while the application writes, and loses the slot. It reports whether the
// fleet was killed.
func (w *world) openGap(d dice, l slotLoss) (killed bool) {
	var resume func()
	interrupt := func() {
		w.order(40) // so that the checkpoint may be inside a transaction
		w.linger(d, 300*time.Millisecond)
		resume, killed = w.holdOff(d)
	}
	if w.outbox != nil && d.chance(70) { // an event with a lower id and an earlier time than delivered ones
		w.during(w.outbox.event(100+w.unique(), "paid", "''"), func() {
			w.keepWriting()
			interrupt()
		})
	} else {
		interrupt()
	}
	w.sql(w.transfer(d))
	if w.layout == tenantLayout && !w.skipsPendingRows() && d.chance(50) {
		w.useOutbox(d, w.migrateTenant(d, func() {}), "", &w.tenants)
	}
	w.keepWriting()
	l.lose(w, d, resume)
	if !l.onPurpose || !w.hasSlot() { // with the anchor slot, nothing is excused
		w.allowGap()
	}
	resume()
	return killed
}

// holdOff kills, freezes or disconnects the fleet. resume may be called twice.
func (w *world) holdOff(d dice) (resume func(), killed bool) {
	freeze := func(frozen bool, signal syscall.Signal) {
		for _, in := range w.fleet {
			if in.paused = frozen; in.Running() {
				w.must(in.Signal(signal))
			}
		}
	}
	switch d.IntN(3) {
	case 0:
		w.killInDelivery(d)
		return w.replenish, true
	case 1:
		freeze(true, syscall.SIGSTOP)
		return func() { freeze(false, syscall.SIGCONT) }, false
	}
	w.db.proxy.Refuse()
	w.db.proxy.Cut()
	return w.db.proxy.Accept, false
}

// killInDelivery leaves an open Kafka transaction, or delivered rows without their marks.
func (w *world) killInDelivery(d dice) {
	step := pick(d, testhook.CheckpointAcked, testhook.Committed)
	if w.outbox != nil && w.outbox.pending != "" && d.chance(70) {
		step = testhook.Marking
	}
	mayExit := w.mayExit
	w.killAll()
	in := w.startUntilStep(step, 2)
	w.poll(patience, func() bool { return !in.Running() })
	w.killAll()
	w.mayExit = mayExit
}

// keepWriting writes for a moment, often enough to meet each step of a recovery.
func (w *world) keepWriting() {
	for range 8 {
		w.write(1)
		w.sleep(50 * time.Millisecond)
	}
}

// ownSlots is the rest of a query for the slot and the anchor slot.
func (w *world) ownSlots() string {
	return fmt.Sprintf(" FROM pg_replication_slots WHERE slot_name IN ('%s', '%[1]s_anchor')", w.slot())
}

// hasSlot reports whether one of them still has its WAL.
func (w *world) hasSlot() bool {
	return w.value("SELECT count(*)"+w.ownSlots()+" AND wal_status <> 'lost'") != "0"
}

// dropSlot sometimes leaves the anchor slot, which has all the WAL.
func dropSlot(w *world, d dice, _ func()) {
	slots := w.ownSlots()
	if d.chance(25) {
		slots += " AND slot_name = '" + w.slot() + "'"
	}
	w.await("the slot to be dropped", func() bool {
		w.sql("SELECT pg_terminate_backend(active_pid)" + slots)
		_, err := w.admin.run(w.ctx, "SELECT pg_drop_replication_slot(slot_name)"+slots)
		return err == nil
	})
}

func invalidateSlots(w *world, _ dice, _ func()) {
	w.sql("ALTER SYSTEM SET max_slot_wal_keep_size = 0")
	w.sql("SELECT pg_reload_conf()")
	w.await("the slots to be invalidated", func() bool {
		w.sql(padWAL(1) + "; SELECT pg_switch_wal()")
		w.sql("CHECKPOINT")
		return !w.hasSlot()
	})
	w.sql("ALTER SYSTEM RESET max_slot_wal_keep_size")
	w.sql("SELECT pg_reload_conf()")
}

// promoteWithoutSlots leaves what a failover to a synchronous standby does: every commit, a new timeline, and no slot.
func promoteWithoutSlots(w *world, d dice, resume func()) {
	w.crashAndPromote(d, func() {
		for _, slot := range []string{w.slot(), w.slot() + "_anchor"} {
			w.must(os.RemoveAll(filepath.Join(w.db.dataDir(), "pg_replslot", slot)))
		}
		resume()
	})
}

// allowGap excuses the changes of tables from the last delivery on. For events, see excuseUnsent.
func (w *world) allowGap() {
	for _, t := range w.tables {
		w.allow(t, oracle.LostSlot)
		w.allow(t, oracle.UnrepairedGap)
		w.needsRead(t)
	}
}

// endGap makes every later change owed, although the tables are not repaired yet. Call it inside quietly.
func (w *world) endGap() {
	stamp := w.stamp()
	for _, t := range w.tables {
		w.end(t, stamp, func(l oracle.Limit) bool { return l == oracle.LostSlot })
	}
}

func (w *world) lastCheckpoint() (checkpoint.Checkpoint, error) {
	ctx, cancel := context.WithTimeout(w.ctx, patience)
	defer cancel()
	cp, _, err := w.kafka.store.Peek(ctx)
	return cp, err
}

// awaitCheckpoint retries, because the brokers may be in another world's fault.
func (w *world) awaitCheckpoint() (cp checkpoint.Checkpoint) {
	w.await("the checkpoint", func() bool {
		var err error
		cp, err = w.lastCheckpoint()
		return err == nil
	})
	return cp
}

func (w *world) recoveriesIn(cp checkpoint.Checkpoint) gapstate.State {
	state, err := gapstate.Of(cp)
	w.must(err)
	return state
}

func lastRecovery(s gapstate.State) (last gapstate.Recovery) {
	if len(s.Recoveries) > 0 {
		last = s.Recoveries[len(s.Recoveries)-1]
	}
	return last
}

// needsNoPerson reports whether the conditions of docs/how-to/lost-slot.md#recover-without-a-person hold.
func (w *world) needsNoPerson(s gapstate.State) bool {
	unattended := slices.DeleteFunc(slices.Clone(s.Recoveries), func(r gapstate.Recovery) bool { return !r.Unattended })
	unordered := slices.ContainsFunc(w.outboxes(), (*outbox).lacksSerial)
	return !s.Behind && len(unattended) < 3 && !unordered && len(w.forewarned) == 0
}

// recoverByCommand runs recover until it succeeds. The first attempt is mostly killed. In half of the cases, instances
// restart meanwhile.
func (w *world) recoverByCommand(d dice) {
	restarts := d.chance(50)
	if d.chance(70) {
		step := pick(d, testhook.SlotsDropped, testhook.SlotCreated, testhook.SlotCreated, testhook.CheckpointAcked,
			testhook.Committed)
		code := w.runRecover(restarts, testhook.KillEnv+"="+testhook.KillSpec(step, 1))
		w.killedRecovery = w.killedRecovery || code == -1
		w.keepWriting()
	}
	w.await("the success of walrelay recover", func() bool { return w.runRecover(restarts) == 0 || !w.sleep(time.Second) })
}

// runRecover returns the exit code. The command may fail in the rest of an earlier fault, but must not refuse. It may
// name a loss only if check has warned of one, or a mirror has caused it.
func (w *world) runRecover(restarts bool, env ...string) int {
	var log output
	w.note("walrelay recover %s", env)
	w.limitConnections(commandRoom)
	defer w.limitConnections(0)
	p := w.walrelay(&log, env, "recover", "--yes")
	started := time.Now()
	w.await("the end of walrelay recover", func() bool {
		if restarts && time.Since(started) > 2*time.Second {
			w.replenish()
			started = time.Now()
		}
		w.keepWriting()
		return !p.Running()
	})
	w.must(p.End(syscall.SIGKILL, time.Minute))
	text := log.bytes()
	namesLoss := bytes.Contains(text, []byte("What cannot be repaired")) || bytes.Contains(text, []byte("\nwarning: "))
	namesNewLoss := namesLoss && len(w.forewarned) == 0 && !namesOnlyHoles(text, w.rowsOfHoles())
	if p.ExitCode() == 4 || namesNewLoss {
		w.fail("recover", "%s", text)
	}
	return p.ExitCode()
}

// resumeAfterRecovery may kill the connector while it closes the gap. Only an instance from before may still refuse.
func (w *world) resumeAfterRecovery(d dice, armed bool) bool {
	if armed { // it may not have reached its step
		w.killAll()
	}
	earlier := slices.Clone(w.fleet)
	w.mayExit = func(in *instance) bool { return in.ExitCode() == 4 && slices.Contains(earlier, in) }
	if d.chance(50) {
		killAtStep(w, d)
	}
	return w.catchUp()
}
