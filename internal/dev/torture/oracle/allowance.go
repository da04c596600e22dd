package oracle

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
)

// Limit is a documented limit of walrelay. README.md links each one to the manual.
type Limit string

// The limits that an allowance can stand for.
const (
	FirstSnapshot    Limit = "first snapshot"
	RequestedRead    Limit = "requested read"
	Replace          Limit = "replace"
	AutomaticRead    Limit = "automatic re-read"
	Gap              Limit = "gap"
	DeletedTopic     Limit = "deleted topic"
	RowsWithoutKey   Limit = "rows without a key"
	Restore          Limit = "restore"
	RepairRuledOut   Limit = "repair ruled out"
	TruncateRuledOut Limit = "truncate ruled out"
	RemovedPartition Limit = "removed partition"
	ExpiredRecords   Limit = "expired records"
	LostSlot         Limit = "lost slot"
	LaggingMirror    Limit = "lagging mirror"
	UnrepairedGap    Limit = "unrepaired gap"
	UnorderedRead    Limit = "unordered read"
)

// effect is a set of results that are wrong without an allowance.
type effect uint8

const (
	readsOnce  effect = 1 << iota // each row may have one snapshot record
	readsOften                    // or any number of them
	omits                         // a change may have no record
	empties                       // a record may remove a row that the source has
	holds                         // a change may follow later ones
	staysStale                    // the topic may differ from the table, if the status says so
	lags                          // a row may be older than the others, so the accounts need not add up
)

func (l Limit) effects() effect {
	switch l {
	case FirstSnapshot, RequestedRead:
		return readsOnce
	case Replace:
		return readsOnce | empties
	case AutomaticRead:
		return readsOften
	case Gap, DeletedTopic, LostSlot, LaggingMirror:
		return omits
	case UnrepairedGap:
		return lags
	case RowsWithoutKey:
		return empties
	case Restore:
		return readsOften | empties
	case RepairRuledOut, TruncateRuledOut, RemovedPartition, ExpiredRecords:
		return staysStale
	}
	return 0
}

// MayStayStale reports whether the limit lasts until an operator repairs the topic.
func (l Limit) MayStayStale() bool { return l.effects()&staysStale != 0 }

// warnings returns how the status reports the limit. %s is the table.
func (l Limit) warnings() []string {
	const stale = "the topic of %s may have stale rows"
	switch l {
	case RepairRuledOut:
		return []string{
			stale, "may have missed changes of %s:", "a re-read of %s (", "lacks the earlier rows of %s;",
			"changes of %s were dropped", "was attached to %s: PostgreSQL 14",
		}
	case ExpiredRecords:
		return []string{"consumers of %s may have stale rows, because retention"}
	case TruncateRuledOut:
		return []string{stale}
	}
	return nil
}

// reportedIn reports whether a warning says that the limit has left this table's topic stale.
func (l Limit) reportedIn(warning, table string) bool {
	return slices.ContainsFunc(l.warnings(), func(text string) bool {
		return strings.Contains(warning, fmt.Sprintf(text, table))
	})
}

// Open is the end of an allowance whose repair is not done.
const Open = math.MaxInt64

// Allowance excuses the effects of one limit for the stamps (From, To]. No transaction is open at either stamp.
type Allowance struct {
	Limit    Limit
	From, To int64
}

// span is a stamp, or the stamps between which a record was sent: after the first and before the last.
type span struct{ first, last int64 }

func at(stamp int64) span { return span{stamp, stamp} }

func (a Allowance) covers(s span) bool { return s.first <= a.To && s.last > a.From }

// effects adds what any read means for this kind of table.
// See docs/how-to/add-a-table.md#if-the-table-has-no-primary-key.
func (t *Table) effects(l Limit) effect {
	e := l.effects()
	switch {
	case e&(readsOnce|readsOften) == 0:
	case t.Whole:
		e |= readsOften | omits | empties | holds
	case t.MaskedKey:
		e |= readsOften
	}
	return e
}

// allows reports whether an allowance with one of these effects covers s.
func (t *Table) allows(e effect, s span) bool {
	return slices.ContainsFunc(t.Allowances, func(a Allowance) bool { return a.covers(s) && t.effects(a.Limit)&e != 0 })
}

// sentUnder reports whether a record was sent while a limit applied.
func (t *Table) sentUnder(l Limit, it item) bool {
	return slices.ContainsFunc(t.Allowances, func(a Allowance) bool { return a.Limit == l && a.covers(it.sent) })
}

func covered(allowances []Allowance, l Limit, stamp int64) bool {
	return slices.ContainsFunc(allowances, func(a Allowance) bool { return a.Limit == l && a.covers(at(stamp)) })
}

// date sets when each record was sent. Truncates, deletes and snapshot rows have no stamp that tells, so the changes
// and events of all topics serve as a clock.
func (j *judge) date(items []item) {
	byPosition := make([]*item, len(items))
	for i := range items {
		byPosition[i] = &items[i]
	}
	slices.SortStableFunc(byPosition, func(a, b *item) int { return a.position.Compare(b.position) })
	first, last := int64(0), int64(Open)
	for _, it := range byPosition {
		if stamp := it.stamp(); !j.lost(stamp) {
			first = max(first, stamp)
		}
		it.sent.first = first
	}
	for _, it := range slices.Backward(byPosition) {
		if stamp := it.stamp(); !j.lost(stamp) {
			last = min(last, cmp.Or(stamp, Open))
		}
		it.sent.last = last
	}
}

// stamp returns the stamp of a streamed change or event, or 0.
func (it *item) stamp() int64 {
	if it.op != 'c' && it.op != 'e' || it.position.Snapshot || it.position.Commit == 0 {
		return 0
	}
	return max(0, it.row.Ver) // a negative one is that of a row in a table that was attached later
}
