package main

import (
	"bytes"
	"fmt"
	"regexp"
	"slices"
	"time"

	"github.com/walrelay/walrelay/internal/dev/cdctest"
	"github.com/walrelay/walrelay/internal/dev/torture/oracle"
	"github.com/walrelay/walrelay/internal/tables/stale"
)

// operatorFaults are the commands with which an operator decides about a table, checks it, or delivers it again.
func operatorFaults() []fault {
	waits := func(p *plan) bool { return p.get("snapshot.reread-limit", "") != "" && some(rereadable)(p) }
	return []fault{
		{name: "reread-approved", weight: 2, do: approve, fits: waits},
		{name: "warning-dismissed", weight: 2, do: dismiss, fits: waits},
		{name: "snapshot-cancelled", weight: 2, do: cancelSnapshot, fits: some(rereadable)},
		{name: "verify-repair", weight: 2, do: verifyAndRepair, fits: func(p *plan) bool {
			return streams(p) && rereadable(p.tables[0])
		}},
		{name: "replay", weight: 2, do: replay, fits: func(p *plan) bool {
			return streams(p) && !p.fromStandby && p.get("replay.retain-wal", "") != "0" && p.get("topics.create", "") == ""
		}},
	}
}

// rereadable reports whether a read and a sweep can repair the table's topic.
func rereadable(t *table) bool {
	return alterable(t) && !t.Whole && !t.Unread && t.Skipped == "" && t.Leaves == nil
}

// answerDoubts sends the new tables as they are that wait because they look like a protected one. No other table may
// wait for that. See docs/how-to/hide-data.md#a-new-table-looks-like-a-copy.
func (w *world) answerDoubts() {
	isLate := func(t *table) bool { return t.late }
	isProtected := func(t *table) bool { return hasSecret(t) || t.MaskedKey || t.Visible != nil }
	if !slices.ContainsFunc(w.tables, isLate) || !slices.ContainsFunc(w.tables, isProtected) {
		return
	}
	_, s, _ := w.leader()
	for _, t := range w.tables {
		if t.late && s.takesForCopy(t) {
			w.vouchFor(t)
		}
	}
}

// vouchFor names a table in source.tables until it is captured. A later fault may rename it.
func (w *world) vouchFor(t *table) {
	selected := w.section("source")["tables"].([]string)
	w.waitedAsCopy(t)
	w.set("source.tables", append(slices.Clone(selected), t.Name))
	w.writeConfig()
	w.killAll()
	w.await("the capture of "+t.Name, func() bool {
		w.replenish()
		cp, err := w.checkpoint()
		_, done := t.stateIn(cp)
		return err == nil && done
	})
	t.created = 0
	w.set("source.tables", selected)
	w.writeConfig()
	w.killAll()
	w.ready()
}

// decide rewrites a table that is above snapshot.reread-limit, and answers the question that this causes.
func (w *world) decide(d dice, answer ...string) (t *table, answered bool) {
	t = w.victim(d, rereadable)
	w.needsRead(t)
	w.migrate(t, "%s ALTER TABLE @ ALTER note TYPE text USING note || 'z'; ANALYZE @", t.insert(d, 0, 30))
	if !w.poll(patience, func() bool {
		cp, err := w.checkpoint()
		return err == nil && hasMark(cp.Members[t.Name].Marks, stale.ReadWaits)
	}) {
		return t, false
	}
	w.sometimesStopped(d)
	w.allow(t, oracle.AutomaticRead)
	code, _ := w.command(append(answer, "--table", t.Name)...)
	return t, code == 0
}

func approve(w *world, d dice) bool {
	_, approved := w.decide(d, "snapshot", "--approve")
	return approved
}

// dismiss accepts a stale topic for a while. The oracle accepts none without a warning, so the table is replaced then.
func dismiss(w *world, d dice) bool {
	t, dismissed := w.decide(d, "dismiss", string(stale.ReadWaits.ID()), "--yes")
	w.catchUp()
	w.replace(t)
	return dismissed
}

// cancelSnapshot cancels a read that waits for a transaction. That may end a repair too, so the table is replaced.
func cancelSnapshot(w *world, d dice) (struck bool) {
	t := w.victim(d, rereadable)
	w.during(t.insert(d, 0, 3), func() {
		if w.requestRead(t) {
			code, _ := w.command("snapshot", "--cancel", "--table", t.Name)
			struck = code == 0
		}
	})
	w.sometimesStopped(d)
	w.catchUp()
	w.replace(t)
	return struck
}

// verifyAndRepair must find no difference in a table that walrelay has finished with.
func verifyAndRepair(w *world, d dice) (struck bool) {
	t := w.victim(d, rereadable)
	if t == nil || d.chance(30) {
		t = w.tables[0]
	}
	if slices.Contains(w.closeAllowances(), t.Name) || w.mayDiffer(t.Name) {
		return false
	}
	w.quietly(func() { // without an envelope, verify is exact only for keys that do not change meanwhile
		w.catchUpQuietly()
		code, text := w.command("verify", "--repair", "--table", t.Name)
		if struck = code == 0; code == 3 {
			w.fail("verify-false", "%s", text)
		}
	})
	return struck
}

// catchUpQuietly waits, inside quietly, until walrelay has passed everything that is committed.
func (w *world) catchUpQuietly() {
	lsn := w.lsn("pg_current_wal_insert_lsn")
	w.sql(w.transfer(w.dice))
	w.await(fmt.Sprint("position ", lsn), func() bool {
		w.replenish()
		return w.passed(lsn)
	})
}

// replay delivers the transfers around a kill again, to other topics. They must be those of the live topic, once each.
func replay(w *world, d dice) bool {
	t := w.tables[0]
	if slices.Contains(w.closeAllowances(), t.Name) || t.hasOpen(oracle.Gap, oracle.RepairRuledOut) {
		return false
	}
	from := w.lsn("pg_current_wal_insert_lsn")
	w.sql(w.transfer(d))
	w.linger(d, 500*time.Millisecond)
	kill(w, d)
	w.sql(w.transfer(d))
	to := w.lsn("pg_current_wal_flush_lsn")
	w.catchUp()
	prefix := fmt.Sprint(w.name, "again", w.unique())
	if w.restricted != nil {
		prefix = "replay." + w.name + "." + prefix // which the printed ACLs cover
	}
	if code, text := w.command("replay", "--table", t.Name, "--topic-prefix", prefix,
		"--from-lsn", from.String(), "--to-lsn", to.String()); code != 0 {
		w.note("%s", text) // the anchor slot may be gone, or past the start
		return false
	}
	again := w.read(regexp.QuoteMeta(prefix) + `\..*accounts`)
	w.compareReplay(w.readTopic(t.Topics[0]), again.Records)
	return len(again.Records) > 0
}

// compareReplay checks that the replayed records are the live changes from the first to the last of them.
func (w *world) compareReplay(live, again []cdctest.Record) {
	changes := func(records []cdctest.Record) []cdctest.Record {
		records = slices.DeleteFunc(records, func(r cdctest.Record) bool {
			position, err := r.Position()
			return err != nil || position.Snapshot
		})
		slices.SortStableFunc(records, func(a, b cdctest.Record) int { return comparePositions(&a, &b) })
		return records
	}
	if again = changes(again); len(again) == 0 {
		return
	}
	live = slices.DeleteFunc(changes(live), func(r cdctest.Record) bool {
		return comparePositions(&r, &again[0]) < 0 || comparePositions(&r, &again[len(again)-1]) > 0
	})
	if !slices.EqualFunc(live, again, func(a, b cdctest.Record) bool {
		// A registry gives the schemas of another topic other ids.
		sameBytes := w.format.Value != "json" || w.format.Wrapped || bytes.Equal(a.Key, b.Key)
		return comparePositions(&a, &b) == 0 && sameBytes
	}) {
		w.fail("replay", "%d replayed records from position %s differ from the %d live ones",
			len(again), again[0].Headers["position"], len(live))
	}
}

// comparePositions is for records whose positions are known to be valid.
func comparePositions(a, b *cdctest.Record) int {
	first, _ := a.Position()
	second, _ := b.Position()
	return first.Compare(second)
}
