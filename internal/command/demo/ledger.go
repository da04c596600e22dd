package demo

import (
	"fmt"
	"sort"
	"sync"
)

// abortedWindow is how many rolled-back changes the Ledger remembers. If they arrived at all, they would arrive
// soon.
const abortedWindow = 10_000

// Ledger records what the shop committed and compares it with what arrives. Unlike the Checker, it detects missing
// changes and rolled-back changes that arrive.
//
// A change is recorded before its transaction ends, because it may reach the consumer before COMMIT returns to the
// shop. All methods are safe for concurrent use.
type Ledger struct {
	mu         sync.Mutex
	state      map[string]state
	aborted    []string // rolled back, oldest first
	allArrived chan struct{}
	count      LedgerCount
}

// LedgerCount is what a Ledger has counted.
type LedgerCount struct {
	Committed      int // changes and events of committed transactions
	Missing        int // of these, not arrived
	RolledBack     int // transactions rolled back
	AbortedArrived int // changes that arrived though they were rolled back
	ByHand         int // arrived, but not written by the shop
}

type state uint8

const (
	open      state = iota + 1 // the outcome of its transaction is not known
	early                      // arrived before its COMMIT had returned
	committed                  // must arrive
	aborted                    // must not arrive
)

// NewLedger returns an empty Ledger.
func NewLedger() *Ledger {
	return &Ledger{state: map[string]state{}, allArrived: make(chan struct{}, 1)}
}

// Entry is one transaction in the Ledger. End it with exactly one of Commit, Rollback and Unknown. It is not safe
// for concurrent use.
type Entry struct {
	ledger *Ledger
	xid    uint64
	tokens []string
}

// Begin opens an entry for the source transaction xid.
func (l *Ledger) Begin(xid uint64) *Entry { return &Entry{ledger: l, xid: xid} }

// Row records a table change.
func (t *Entry) Row(op, table string, id int64) {
	t.add(rowToken(t.xid, op, table, fmt.Sprint(id)))
}

// Event records an outbox event.
func (t *Entry) Event(id string) { t.add("event " + id) }

func (t *Entry) add(token string) {
	t.ledger.mu.Lock()
	defer t.ledger.mu.Unlock()
	t.ledger.state[token] = open
	t.tokens = append(t.tokens, token)
}

func rowToken(xid uint64, op, table, id string) string {
	return fmt.Sprintf("%d %s %s %s", xid, op, table, id)
}

// Commit records that COMMIT succeeded: all changes must arrive.
func (t *Entry) Commit() {
	l := t.ledger
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, tok := range t.tokens {
		l.count.Committed++
		if l.state[tok] == early {
			delete(l.state, tok)
			continue
		}
		l.state[tok] = committed
		l.count.Missing++
	}
}

// Rollback records that the transaction was rolled back: no change may arrive.
func (t *Entry) Rollback() {
	l := t.ledger
	l.mu.Lock()
	defer l.mu.Unlock()
	l.count.RolledBack++
	for _, tok := range t.tokens {
		if l.state[tok] == early {
			l.count.AbortedArrived++
		}
		l.state[tok] = aborted
		l.aborted = append(l.aborted, tok)
	}
	for len(l.aborted) > abortedWindow {
		delete(l.state, l.aborted[0])
		l.aborted = l.aborted[1:]
	}
}

// Unknown records that the response to COMMIT was lost. The changes may or may not arrive.
func (t *Entry) Unknown() {
	l := t.ledger
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, tok := range t.tokens {
		delete(l.state, tok)
	}
}

// Arrive records the arrival of a record that is not a duplicate, and returns its problem or "". It ignores
// tombstones, which belong to the preceding delete, and snapshot rows, which are not changes.
func (l *Ledger) Arrive(e *Event) string {
	if e.Tombstone || e.Op == "r" {
		return ""
	}
	token := "event " + e.ID
	if e.Kind == KindTable {
		token = rowToken(e.XID, e.Op, e.Table, e.ShortKey())
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	switch l.state[token] {
	case open:
		l.state[token] = early
	case committed:
		delete(l.state, token)
		if l.count.Missing--; l.count.Missing == 0 {
			select {
			case l.allArrived <- struct{}{}:
			default: // one signal is enough
			}
		}
	case aborted:
		l.count.AbortedArrived++
		return "from a transaction that was ROLLED BACK"
	default:
		l.count.ByHand++
	}
	return ""
}

// AllArrived is signaled when the last missing change arrives. The receiver must check Count, because more may have
// been committed since.
func (l *Ledger) AllArrived() <-chan struct{} { return l.allArrived }

// Count returns the counts so far.
func (l *Ledger) Count() LedgerCount {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.count
}

// Missing returns up to limit committed changes that have not arrived, sorted, as "xid op table id" or "event id".
func (l *Ledger) Missing(limit int) []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	var m []string
	for tok, s := range l.state {
		if s == committed {
			m = append(m, tok)
		}
	}
	sort.Strings(m)
	return m[:min(limit, len(m))]
}
