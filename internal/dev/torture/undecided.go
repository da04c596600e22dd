package main

import (
	"slices"
	"strings"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/dev/torture/oracle"
	"github.com/walrelay/walrelay/internal/tables/stale"
	"github.com/walrelay/walrelay/internal/tables/sweep"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
)

// approveAllUndecided is for a verdict right after a fault, when closeAllowances has not answered yet.
func (w *world) approveAllUndecided() {
	if w.polling {
		return
	}
	cp, err := w.checkpoint()
	if err != nil { // the brokers may be in another world's fault, and the caller tries again
		w.note("read the checkpoint: %v", err)
		return
	}
	for _, t := range w.tables {
		if _, done := t.stateIn(cp); done {
			w.approveUndecided(t, cp)
		}
	}
}

// approveUndecided answers the question that walrelay asks if no comparison can tell, and reports whether the table has
// work left. The question needs a cause in the world. Otherwise it stays, and excuses nothing.
func (w *world) approveUndecided(t *table, cp checkpoint.Checkpoint) (busy bool) {
	limited := w.get("snapshot.reread-limit", "") != ""
	hasCause := t.expired || t.startMoved || t.partlyRead || t.Skipped != "" || limited
	for name, m := range cp.Members {
		if t.isNamed(name) && w.needsReplace(t, m) {
			t.mirrored = !w.requestRead(t, "--replace") // its truncate is the connector's own
			busy = true
		}
		if !t.isNamed(name) || !tablestate.NeedsApproval(m) {
			continue
		}
		undecided := hasCause && stale.Undecided.IsPending(m)
		// Faults can outlast the quick attempts, and the next one may be later than the world's bound.
		failed := stale.Mark{Kind: stale.ReadWaits, Cause: stale.Failed}.In(m)
		// The repair of a truncated partition follows its comparison, which waits if the table is above the limit.
		removalWaits := limited && stale.RemovalDoubt.IsPending(m)
		// See "Who wrote a key" in internal/tables/capture/DESIGN.md.
		unproven := t.mirrored && !w.namesConnector() && stale.DeletesWait.IsPending(m)
		// See "walrelay cannot tell whether a partition has lost rows" in docs/how-to/migrations.md.
		mayKeep := t.shape == partitioned && w.get("source.dropped-partitions", "") == "" && stale.DeletesWait.IsPending(m)
		if undecided || failed || removalWaits || unproven || mayKeep {
			w.allow(t, oracle.AutomaticRead)
			w.command("snapshot", "--approve", "--table", name)
			busy = true
		}
	}
	return busy
}

// needsReplace reports whether walrelay has warned that it has not read a table without a key, because the records on a
// mirror do not show whose rows a truncate would remove.
func (w *world) needsReplace(t *table, m checkpoint.Member) bool {
	hasCause := t.Keyless && t.mirrored && !w.namesConnector() && w.replaceTruncates()
	return hasCause && slices.ContainsFunc(m.Marks, func(mark checkpoint.StaleMark) bool {
		return stale.Unswept.Is(mark) && strings.Contains(mark.Text, string(sweep.Anonymous))
	})
}

// namesConnector reports whether the records of tables show who wrote them, even after a mirror has copied them.
func (p *plan) namesConnector() bool { return p.format.Envelope && !p.debezium() }
