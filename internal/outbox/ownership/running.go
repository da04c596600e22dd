package ownership

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// Running remembers the rivals that run, for longer than a session. A rival whose events wait has neither its lock nor
// its slot while it reconnects, so one look does not show that it has stopped. The zero value is ready to use.
type Running struct {
	mu     sync.Mutex
	rivals map[rivalKey]sighting
	list   atomic.Pointer[[]rival] // of rivals; nil if there is none
}

type rivalKey struct {
	route
	connector string
}

type sighting struct {
	rival
	absentSince time.Time // zero if the last look has seen it
}

// update records a look. A rival has stopped once all looks of a rivalInterval have missed it.
func (r *Running) update(seen []rival, now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	next := map[rivalKey]sighting{}
	for key, s := range r.rivals {
		if s.absentSince.IsZero() {
			s.absentSince = now
		}
		if now.Sub(s.absentSince) < rivalInterval {
			next[key] = s
		}
	}
	for _, s := range seen {
		next[rivalKey{s.route, s.connector}] = sighting{rival: s}
	}
	r.rivals = next
	if len(next) == 0 {
		r.list.Store(nil)
		return
	}
	var list []rival
	for _, s := range slices.SortedFunc(maps.Values(next), byConnector) {
		list = append(list, s.rival)
	}
	r.list.Store(&list)
}

func byConnector(a, b sighting) int { return cmp.Compare(a.connector, b.connector) }
