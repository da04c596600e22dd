package harness

import (
	"slices"
	"strings"
	"sync"
	"testing"
)

// pool reserves each reusable server for one test at a time.
//
// Separate databases would not isolate parallel tests. Slot creation and snapshots wait for the open transactions of
// all databases, and every walsender reads the WAL of all databases.
type pool struct {
	mu     sync.Mutex
	owners map[string][]string // by kind of server: the name of the test that uses each server, or "" if it is free
	// dedicated has the test's name for each dedicated PostgreSQL server.
	dedicated []string
}

// reserve returns the number of a server of this kind that no other test uses until t ends. If t or one of its parents
// already has such a server, it returns that one.
func (p *pool) reserve(t testing.TB, kind string) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	owns := func(owner string) bool { return isOrIsBelow(t, owner) }
	if i := slices.IndexFunc(p.owners[kind], owns); i >= 0 {
		return i
	}
	if !slices.Contains(p.owners[kind], "") {
		p.owners[kind] = append(p.owners[kind], "")
	}
	i := slices.Index(p.owners[kind], "")
	p.owners[kind][i] = t.Name()
	t.Cleanup(func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.owners[kind][i] = ""
	})
	return i
}

// countDedicated counts a new dedicated server, and returns how many t and its parents then have.
func (p *pool) countDedicated(t testing.TB) (n int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.dedicated = append(p.dedicated, t.Name())
	t.Cleanup(func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.dedicated = slices.DeleteFunc(p.dedicated, func(owner string) bool { return owner == t.Name() })
	})
	for _, owner := range p.dedicated {
		if isOrIsBelow(t, owner) {
			n++
		}
	}
	return n
}

func isOrIsBelow(t testing.TB, test string) bool { return strings.HasPrefix(t.Name()+"/", test+"/") }
