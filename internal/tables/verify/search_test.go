package verify

import (
	"context"
	"errors"
	"hash/maphash"
	"maps"
	"testing"
	"time"

	"github.com/walrelay/walrelay/internal/kafka/fold"
	"github.com/walrelay/walrelay/internal/tables/audit"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
	"github.com/walrelay/walrelay/snapshot"
)

func TestALargeValueThatHasExpiredIsNoDifferenceForASearch(t *testing.T) {
	const key, current = `{"id":1}`, `{"id":1,"n":1,"big":"x"}`
	for name, c := range map[string]struct {
		op, record           string
		expired              bool
		differing, unchecked int64
	}{
		"only an update is left": {"u", `{"id":1,"n":1}`, true, 0, 1},
		"another column differs": {"u", `{"id":1,"n":2}`, true, 1, 0},
		"an insert lacks it":     {"c", `{"id":1,"n":1}`, true, 1, 0},
		"a young topic":          {"u", `{"id":1,"n":1}`, false, 1, 0},
	} {
		r, again := &round{task: audit.Task{To: tablestate.AuditSlots, Strict: true, Search: &audit.Search{}}}, true
		for next := (pass{seed: maphash.MakeSeed(), digests: true}); again; {
			next.audit = &auditPass{round: r, ctx: t.Context(), expired: c.expired}
			b := newBed(t, 1<<20, next)
			b.k.run = &run{o: Options{Memory: 1 << 20}}
			b.k.openAudit()
			b.row(key, string(b.k.auditRow([]byte(current))))
			b.record("10-0", key, value(c.op, c.record, 50))
			b.run()
			next.audit.passed(next.first())
			next, again = b.k.next()
		}
		if f := r.found; f.counts[kindDiffering] != c.differing || f.unchecked != c.unchecked {
			t.Errorf("%s: found %v and %d unchecked", name, f.counts, f.unchecked)
		}
	}
}

var errSnapshotTaken = errors.New("a snapshot was taken")

// snapshotProbe is a Database that shows whether a pass looks at the running transactions.
type snapshotProbe struct{ Database }

func (snapshotProbe) Visible(context.Context) (snapshot.MVCC, error) {
	return snapshot.MVCC{}, errSnapshotTaken
}

// An insert that waits for a synchronous standby is in the topic, and not yet in the table. Its key would be deleted.
func TestASearchOfRecordsWithoutAnXIDFirstWaitsForRunningTransactions(t *testing.T) {
	for bare, want := range map[bool]error{true: errSnapshotTaken, false: nil} {
		c := &tablePass{run: &run{}, pass: pass{digests: true}, noTopic: errors.New("no topic")}
		c.o.Format.Bare, c.Database = bare, snapshotProbe{}
		c.audit = &auditPass{round: &round{task: audit.Task{Search: &audit.Search{Progress: &fold.Progress{}}}}}
		if err := c.beginSearch(t.Context()); !errors.Is(err, want) {
			t.Errorf("bare is %t: %v", bare, err)
		}
	}
}

func TestAReadSkipsExpiredRecordsOnlyInPartitionsThatItHasNotBegun(t *testing.T) {
	for name, c := range map[string]struct{ next, starts, want fold.Offsets }{
		"not begun":          {fold.Offsets{0: 7}, fold.Offsets{0: 7, 1: 5}, fold.Offsets{0: 7, 1: 5}},
		"a hole":             {fold.Offsets{0: 7}, fold.Offsets{0: 8, 1: 5}, nil},
		"finished":           {fold.Offsets{0: 10}, fold.Offsets{0: 12, 1: 5}, fold.Offsets{0: 10, 1: 5}},
		"no start has moved": {fold.Offsets{0: 7}, fold.Offsets{0: 0, 1: 0}, nil},
	} {
		from := fold.Offsets{0: 0, 1: 0}
		continues := skipExpired(from, fold.Offsets{0: 10, 1: 10}, c.next, c.starts)
		if continues != (c.want != nil) || continues && !maps.Equal(from, c.want) {
			t.Errorf("%s: continues is %t, from %v", name, continues, from)
		}
	}
}

func TestOnlyTheQuickRangesOfASearchGrowLarge(t *testing.T) {
	for name, c := range map[string]struct {
		search     *audit.Search
		took       time.Duration
		rows, want int
	}{
		"an audit":            {nil, time.Millisecond, 4000, 4000},
		"a quick search":      {&audit.Search{}, time.Millisecond, 4000, 5000},
		"the largest range":   {&audit.Search{}, time.Millisecond, 15_000, 16_000},
		"a search slows down": {&audit.Search{}, time.Second, 16_000, 4000},
		"a slow one recovers": {&audit.Search{}, time.Second, 500, 625},
	} {
		p := &auditPass{round: &round{task: audit.Task{Search: c.search}}}
		if got := p.nextRangeRows(c.rows, c.took); got != c.want {
			t.Errorf("%s: %d rows after %d, want %d", name, got, c.rows, c.want)
		}
	}
}
