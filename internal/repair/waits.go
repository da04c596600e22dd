package repair

import (
	"maps"
	"slices"

	"github.com/walrelay/walrelay/internal/tablestate/policy"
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
func (s *Set) hasWaited(t snapshot.Table) bool {
	if _, begun := s.waits[t.OID]; !begun {
		s.waitCount++
		s.waits[t.OID] = wait{Wait: snapshot.Wait{OID: t.OID, Number: firstWait + s.waitCount}}
		s.awaitPolls(1)
	}
	return s.waits[t.OID].over
}

// Waiting is snapshot.Merger.Waiting for comparisons.
func (s *Set) Waiting() (list []snapshot.Wait) {
	for _, oid := range slices.Sorted(maps.Keys(s.waits)) {
		if t, published := s.schedule.Table(oid); !published || !policy.InDoubt(s.members.Member(t.String())) {
			delete(s.waits, oid)
		} else if s.Waits(oid) {
			list = append(list, s.waits[oid].Wait)
		}
	}
	return list
}

// Waits reports whether a table is among Waiting.
func (s *Set) Waits(oid uint32) bool {
	w, begun := s.waits[oid]
	return begun && !w.over
}

// Release ends the waits of comparisons, and returns the others.
func (s *Set) Release(released []snapshot.Wait) (others []snapshot.Wait) {
	for _, w := range released {
		if w.Number < firstWait {
			others = append(others, w)
		} else if s.waits[w.OID].Wait == w {
			s.waits[w.OID] = wait{w, true}
		}
	}
	return others
}

// awaitPolls asks for the next n catalog polls to come early.
func (s *Set) awaitPolls(n int) { s.awaitedPoll = max(s.awaitedPoll, s.polls+n) }

// AwaitsPoll reports whether a catalog poll would move a comparison on.
func (s *Set) AwaitsPoll() bool { return s.polls < s.awaitedPoll }

// ExtendPauses must precede the Reconcile of an early poll. The pauses after failed comparisons are counted in polls,
// and must keep their length.
func (s *Set) ExtendPauses() {
	for _, c := range s.background.comparisons {
		if c.phase == held && c.result.Problem != "" {
			c.until++
		}
	}
	for table, a := range s.background.attempts {
		if a.polls > 0 {
			a.polls++
			s.background.attempts[table] = a
		}
	}
}
