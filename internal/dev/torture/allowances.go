package main

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/dev/torture/oracle"
	"github.com/walrelay/walrelay/internal/tables/stale"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
)

// repairWatch counts the catalog polls after which walrelay must know of everything that has happened to a table.
type repairWatch struct {
	polls int       // still to come
	after time.Time // the next one counts if it is later; zero until the stream has passed the fault
}

// allow opens an allowance for everything that is not delivered yet. One that leaves a topic stale also reaches the
// repairs that are under way.
func (w *world) allow(t *table, limit oracle.Limit) {
	from := w.delivered
	for _, a := range t.Allowances {
		if a.To == oracle.Open && limit.MayStayStale() && limit != oracle.RemovedPartition {
			from = min(from, a.From)
		}
	}
	w.judgeAuditSoFar()
	t.Allowances = append(t.Allowances, oracle.Allowance{Limit: limit, From: from, To: oracle.Open})
	t.repair = repairWatch{polls: 1}
	if t.shape == partitioned { // the checkpoint may name a poll whose partitions are not acted on yet
		t.repair.polls = 2
	}
}

// needsRead records that only a read of the table can repair its topic. The configuration may rule that out.
func (w *world) needsRead(t *table) {
	w.repairDue = true
	w.allow(t, oracle.AutomaticRead)
	if t.Unread || t.Skipped != "" || w.get("snapshot.reread-limit", "") != "" {
		w.allow(t, oracle.RepairRuledOut)
	}
	if t.expired {
		w.allow(t, oracle.ExpiredRecords)
	}
}

// gap records that changes which are not delivered yet may never be.
func (w *world) gap(t *table) {
	w.allow(t, oracle.Gap)
	w.needsRead(t)
}

// waitedAsCopy records the gap of a table that waits for a decision. A new one has waited since its creation, but the
// status shows that only after a catalog poll. The stream may have passed its first rows by then.
func (w *world) waitedAsCopy(t *table) {
	if t.created != 0 && t.created < w.delivered {
		t.Allowances = append(t.Allowances, oracle.Allowance{Limit: oracle.Gap, From: t.created, To: w.delivered})
	}
	w.gap(t)
}

// losesName records a gap. If the table is a copy whose swap is not delivered yet, nothing shows any more that it took a
// captured table's name. The rows that filled it may then reach the topic of its first name.
func (w *world) losesName(t *table) {
	w.gap(t)
	if t.swapped > w.delivered && w.publication == "ALL TABLES" {
		w.interimTopics = append(w.interimTopics, w.tableTopic(t.interim))
	}
}

// mayLackKeys records that rows without a key may reach the topic. Only a truncate removes them, if one may be sent.
func (w *world) mayLackKeys(t *table) {
	w.allow(t, oracle.RowsWithoutKey)
	// See docs/reference/formats.md#kafka-connect-sinks, and
	// docs/how-to/tenants-and-shards.md#what-a-shared-topic-changes.
	forConnect := w.format.Value != "json" && w.get("format.kafka-connect", "") != "never" &&
		(!w.format.Envelope || w.compacts() && w.get("format.key", "") == w.format.Value)
	never := forConnect || w.get("topics.shared", "") != ""
	if w.debezium() || never {
		w.allow(t, oracle.TruncateRuledOut)
	}
	truncates := w.get("format.debezium.truncates", "")
	twoPartitions := w.get("topics.create", "") == "false" // see createTopics
	t.staysStale = never || w.debezium() && (truncates == "" || truncates == "ordered" && twoPartitions)
}

// mayBeSetAside allows for a source.hold that is shorter than a fault. Nor is a table with a gap waited for.
func (w *world) mayBeSetAside(tables ...*table) {
	for _, t := range tables {
		if w.get("source.hold", "") != "" || t.hasOpen(oracle.Gap, oracle.DeletedTopic, oracle.RepairRuledOut) {
			w.gap(t)
		}
	}
}

func (t *table) hasOpen(limits ...oracle.Limit) bool {
	return slices.ContainsFunc(t.Allowances, func(a oracle.Allowance) bool {
		return a.To == oracle.Open && slices.Contains(limits, a.Limit)
	})
}

// end closes some of a table's allowances at a stamp.
func (w *world) end(t *table, stamp int64, over func(oracle.Limit) bool) {
	for i, a := range t.Allowances {
		if a.To == oracle.Open && over(a.Limit) {
			w.judgeAuditSoFar()
			t.Allowances[i].To = stamp
			if a.Limit == oracle.AutomaticRead {
				t.verified = false
			}
			w.note("the allowance %q of %s covers the stamps (%d, %d]", a.Limit, t.Name, a.From, stamp)
		}
	}
}

// closeAllowances catches up, and closes the allowances of each table that walrelay has finished with. That is its own
// claim, in the checkpoint; the oracle then holds it to that. It returns the other tables. Call it between faults.
func (w *world) closeAllowances() (busy []string) {
	if !w.catchUp() || w.polling {
		return nil
	}
	w.answerDoubts()
	cp, err := w.checkpoint()
	if err != nil { // the brokers may be in another world's fault
		return []string{"every table: " + err.Error()}
	}
	w.closeOutboxGap()
	if w.wasRestoredIntoOutboxGap() {
		busy = append(busy, "app.outbox")
	}
	_, s, _ := w.leader()
	for _, t := range w.tables {
		marks, done := t.stateIn(cp)
		if !t.repair.polled(cp.LastPoll) || !done || s.setsAside(t) || s.Phase == "" || !w.knowsPartitions(cp, t) {
			busy = append(busy, t.Name)
			continue
		}
		t.created = 0
		if w.approveUndecided(t, cp) {
			busy = append(busy, t.Name)
			continue
		}
		w.quietly(func() { w.end(t, w.stamp(), func(l oracle.Limit) bool { return !outlasts(l, marks) }) })
	}
	return busy
}

// knowsPartitions reports whether the checkpoint has a table's partitions and their files. On PostgreSQL 14 a change
// waits for a new walsender, which takes longer than a poll.
func (w *world) knowsPartitions(cp checkpoint.Checkpoint, t *table) bool {
	if t.shape != partitioned || w.byLeaf || w.major > 14 {
		return true
	}
	stored, actual := map[int64]int64{}, map[int64]int64{}
	for oid, part := range cp.Trees[cp.Members[t.Name].OID] {
		if !part.Detached {
			stored[int64(oid)] = int64(part.File)
		}
	}
	const sql = "SELECT oid, relfilenode FROM pg_partition_tree('@') JOIN pg_class ON oid = relid WHERE level > 0"
	for _, r := range w.sql(t.expand(sql)) {
		actual[atoi(r[0])] = atoi(r[1])
	}
	return maps.Equal(stored, actual)
}

// closeOutboxGap closes the allowance of an outbox that is published again, once its missed events are marked.
func (w *world) closeOutboxGap() {
	if w.outbox == nil || !w.outbox.missesEvents() ||
		w.value("SELECT count(*) FROM pg_publication_tables WHERE schemaname = 'app' AND tablename = 'outbox'") == "0" {
		return
	}
	if w.wasRestoredIntoOutboxGap() { // see docs/how-to/high-availability.md
		w.command("verify", "--repair", "--table", "app.outbox")
	}
	w.quietly(func() {
		if !w.wait(time.Second, func() bool { return len(w.unmarked()) == 0 }) {
			return
		}
		for i, a := range w.outbox.Allowances {
			w.outbox.Allowances[i].To = min(a.To, w.stamp())
		}
	})
}

// wasRestoredIntoOutboxGap reports whether walrelay asks for the repair of an outbox, and a restore may be why.
func (w *world) wasRestoredIntoOutboxGap() bool {
	if w.outbox == nil || !w.outbox.missesEvents() || len(w.lost) == 0 {
		return false
	}
	_, s, _ := w.leader()
	return bytes.Contains(s.raw, []byte("events of outbox table app.outbox may be missing"))
}

// awaitRepairs closes every allowance that needs no operator, and writes changes that none of them covers.
func (w *world) awaitRepairs() {
	var busy []string
	if !w.wait(w.rig.bound, func() bool {
		busy = w.closeAllowances()
		return len(busy) == 0 || !w.sleep(200*time.Millisecond)
	}) {
		w.fail("stall", "waited %s for the repair of %s; %s", w.rig.bound, busy, w.statuses())
	}
	for _, t := range w.tables[1:] {
		w.quietly(func() { w.apply(t.insert(w.dice, 0, 2)) })
	}
	w.catchUp()
}

// checkpoint returns the last checkpoint. It is empty while a request is not accepted, so that no table is done.
func (w *world) checkpoint() (checkpoint.Checkpoint, error) {
	ctx, cancel := context.WithTimeout(w.ctx, patience)
	defer cancel()
	cp, found, err := w.kafka.store.Peek(ctx)
	if err != nil || !found {
		return cp, err
	}
	requests, _, err := w.kafka.store.Requests(ctx, cp.Requests)
	if err != nil || len(requests) > 0 {
		return checkpoint.Checkpoint{}, err
	}
	cp, _, err = w.kafka.store.Peek(ctx) // a request may have been accepted since the first look
	return cp, err
}

// polled reports whether all polls have happened.
func (r *repairWatch) polled(last checkpoint.CatalogPoll) bool {
	switch {
	case r.after.IsZero():
		r.after = time.Now()
	case r.polls > 0 && last.At.After(r.after):
		r.polls, r.after = r.polls-1, time.Now()
	}
	return r.polls == 0
}

func (s status) setsAside(t *table) bool {
	return slices.ContainsFunc(s.SetAside, func(a struct{ Table, Reason string }) bool { return t.isNamed(a.Table) })
}

func (t *table) isNamed(name string) bool { return name == t.Name || slices.Contains(t.Leaves, name) }

// stateIn returns the table's marks. done means that it is captured, and that no read, sweep or comparison is left.
func (t *table) stateIn(cp checkpoint.Checkpoint) (marks []checkpoint.StaleMark, done bool) {
	names := t.Leaves
	if names == nil {
		names = []string{t.Name}
	}
	for _, name := range names {
		m := cp.Members[name]
		progress, read := cp.Tables[m.OID]
		captured := checkpoint.StateOf(m) == checkpoint.MemberProven // a member that is only Named is not scheduled yet
		reading := read && progress.State != checkpoint.TableDone
		if !captured || reading || m.Repair != nil || tablestate.InDoubt(m) {
			return nil, false
		}
		marks = append(marks, m.Marks...)
	}
	return marks, !hasMark(marks, stale.Due)
}

func hasMark(marks []checkpoint.StaleMark, kinds ...stale.Kind) bool {
	return slices.ContainsFunc(kinds, func(k stale.Kind) bool { return slices.ContainsFunc(marks, k.Is) })
}

// outlasts reports whether a limit still applies to a table that streams again, but has these marks.
func outlasts(l oracle.Limit, marks []checkpoint.StaleMark) bool {
	if l == oracle.AutomaticRead { // it begins by itself if the table shrinks below snapshot.reread-limit
		return hasMark(marks, stale.ReadWaits)
	}
	if l == oracle.RemovedPartition { // its rows stay without a warning
		return true
	}
	return len(marks) > 0 && (l.MayStayStale() || l == oracle.RowsWithoutKey)
}
