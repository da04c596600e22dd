package repair

import (
	"maps"
	"slices"

	"github.com/walrelay/walrelay/internal/tables/tablestate"
	"github.com/walrelay/walrelay/snapshot"
)

// A transaction that was running when its table was published may have changes that the stream never gets. So after a
// gap, a comparison waits for the running transactions, and for a new walsender, exactly as a read does.

// firstWait is above the numbers of the Merger's waits.
const firstWait = 1 << 63

type wait struct {
	snapshot.Wait
	over bool
}

// hasWaited begins a table's wait if it has none, and reports whether that is over.
func (cs *comparisons) hasWaited(t snapshot.Table) bool {
	if _, begun := cs.waits[t.OID]; !begun {
		cs.waitCount++
		cs.waits[t.OID] = wait{Wait: snapshot.Wait{OID: t.OID, Number: firstWait + cs.waitCount}}
		cs.awaitPolls(1)
	}
	return cs.waits[t.OID].over
}

// waiting is snapshot.Merger.Waiting for comparisons.
func (cs *comparisons) waiting() (list []snapshot.Wait) {
	for _, oid := range slices.Sorted(maps.Keys(cs.waits)) {
		if t, published := cs.schedule.Table(oid); !published || !tablestate.InDoubt(cs.members.Member(t.String())) {
			delete(cs.waits, oid)
		} else if cs.isWaiting(oid) {
			list = append(list, cs.waits[oid].Wait)
		}
	}
	return list
}

// isWaiting reports whether a table is among Waiting.
func (cs *comparisons) isWaiting(oid uint32) bool {
	w, begun := cs.waits[oid]
	return begun && !w.over
}

// release ends the waits of comparisons, and returns the others.
func (cs *comparisons) release(released []snapshot.Wait) (others []snapshot.Wait) {
	for _, w := range released {
		if w.Number < firstWait {
			others = append(others, w)
		} else if cs.waits[w.OID].Wait == w {
			cs.waits[w.OID] = wait{w, true}
		}
	}
	return others
}

// awaitPolls asks for the next n catalog polls to come early.
func (cs *comparisons) awaitPolls(n int) { cs.awaitedPoll = max(cs.awaitedPoll, cs.polls+n) }

// extendPauses must precede the Reconcile of an early poll. The pauses after failed comparisons are counted in polls,
// and must keep their length.
func (cs *comparisons) extendPauses() {
	for _, c := range cs.background.comparisons {
		if c.step == held && c.result.Problem != "" {
			c.until++
		}
	}
	for table, a := range cs.background.attempts {
		if a.polls > 0 {
			a.polls++
			cs.background.attempts[table] = a
		}
	}
}
