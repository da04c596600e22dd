package verify

import (
	"fmt"
	"hash/maphash"
	"slices"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/tables/audit"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
)

// audited runs the passes of an audit over the same records and rows. It returns each finding as "kind columns".
func audited(t *testing.T, task audit.Task, loss topicLoss, fill func(*bed)) (found []string, unchecked int64) {
	t.Helper()
	r, again := &round{task: task}, true
	for next := (pass{seed: maphash.MakeSeed(), digests: true}); again; {
		next.audit = &auditPass{round: r, ctx: t.Context(), loss: loss}
		b := newBed(t, 1<<20, next)
		b.k.run = &run{o: Options{Memory: 1 << 20}}
		b.k.openAudit()
		fill(b)
		b.run()
		next.audit.passed(next.first())
		next, again = b.k.next()
	}
	for _, f := range r.found.list {
		found = append(found, strings.TrimSpace(f.Kind+" "+strings.Join(f.Columns, " ")))
	}
	return found, r.found.unchecked
}

// The first snapshot of the table sees transaction 50, but not 250. A later range may see both.
func TestWhatAnAuditTakesForADifference(t *testing.T) {
	const key, a, b = `{"id":1}`, `{"id":1,"v":"a","x":"big"}`, `{"id":1,"v":"b","x":"big"}`
	const partly, lost = `{"id":1,"v":"b"}`, `{"id":1,"v":"b","x":"lost"}`
	old := func(op, after string) string { return value(op, after, 50) }
	recent := func(op, after string) string { return value(op, after, 250) }
	compacted, expired := topicLoss{compacted: true}, topicLoss{expired: true}
	for name, c := range map[string]struct {
		records   []string
		row, want string
		task      audit.Task
		loss      topicLoss
		unchecked int64
	}{
		"equal":                          {records: []string{old("c", a)}, row: a},
		"altered":                        {records: []string{old("c", a)}, row: b, want: "differing v"},
		"no record":                      {row: a, want: "missing"},
		"no row":                         {records: []string{old("c", a)}, want: "extra"},
		"read before an update":          {records: []string{old("c", a), recent("u", b)}, row: a},
		"read after an update":           {records: []string{old("c", a), recent("u", partly)}, row: b},
		"read before an insert":          {records: []string{recent("c", a)}},
		"read before a delete":           {records: []string{old("c", a), recent("d", key)}, row: a},
		"read between delete and insert": {records: []string{old("c", a), recent("d", key), recent("c", b)}},
		"a wrong value outlives updates": {records: []string{old("c", a), recent("u", partly)}, row: lost, want: "differing x"},
		"its state is compacted away":    {records: []string{recent("u", b)}, row: a, loss: compacted},
		"a TOAST value is compacted":     {records: []string{old("c", a), old("u", partly)}, row: lost, loss: compacted},
		"altered in a compacted topic":   {records: []string{old("u", partly)}, row: a, loss: compacted, want: "differing v"},
		"lost from a compacted topic":    {row: a, loss: compacted, want: "missing"},
		"expired":                        {row: a, loss: expired, unchecked: 1},
		"its TOAST value has expired":    {records: []string{old("u", partly)}, row: b, loss: expired},
		"deleted in an expiring topic":   {records: []string{old("d", key)}, row: a, loss: expired, want: "missing"},
		"expired, on request":            {row: a, loss: expired, task: audit.Task{Strict: true}, want: "missing"},
		"never read":                     {row: a, task: audit.Task{Unread: true}, unchecked: 1},
		"overwritten with garbage":       {records: []string{old("c", a), "garbage"}, row: a, want: "missing"},
		"garbage of somebody else":       {records: []string{"garbage"}},
		"an xid that cannot be running":  {records: []string{old("c", a), value("u", b, 1<<30)}, row: a, want: "differing v"},
	} {
		c.task.To = tablestate.AuditSlots
		found, unchecked := audited(t, c.task, c.loss, func(b *bed) {
			for i, v := range c.records {
				b.record(fmt.Sprint(10+i, "-0"), key, v)
			}
			if c.row != "" {
				b.row(key, c.row)
			}
		})
		if got := strings.Join(found, "; "); got != c.want || unchecked != c.unchecked {
			t.Errorf("%s: found %q and %d unchecked, want %q and %d", name, got, unchecked, c.want, c.unchecked)
		}
	}
}

func TestAnAuditJudgesWhatAConsumerFolds(t *testing.T) {
	found, _ := audited(t, audit.Task{To: tablestate.AuditSlots}, topicLoss{}, func(b *bed) {
		for _, key := range []string{"updated", "deleted"} {
			b.record("10-0", key, value("c", `{"v":1}`, 50))
			b.record("11-0", key, value(key[:1], `{"v":2}`, 51))
			b.record("10-0", key, value("c", `{"v":1}`, 50))
		}
		b.row("updated", `{"v":2}`)
	})
	if slices.Sort(found); !slices.Equal(found, []string{"differing v", "extra"}) {
		t.Errorf("found %q", found)
	}
}

func TestThePartsOfARoundCoverEachKeyOnce(t *testing.T) {
	var counts []int
	for from := 0; from < tablestate.AuditSlots; from += 4 {
		found, _ := audited(t, audit.Task{From: from, To: from + 4}, topicLoss{}, func(b *bed) {
			for id := range 100 {
				key := fmt.Sprintf(`{"id":%d}`, id)
				b.record("10-0", key, value("c", key, 50))
			}
		})
		counts = append(counts, len(found))
	}
	if counts[0]+counts[1]+counts[2]+counts[3] != 100 || slices.Contains(counts, 0) {
		t.Errorf("the parts found %v of 100 extra keys", counts)
	}
}

func TestWhichKeysHaveTheSameColumns(t *testing.T) {
	for keys, want := range map[[2]string]bool{
		{`{"a":1}`, `{"a":2}`}: true, {`{"a":1}`, `{"a":1,"b":2}`}: false, {`{"a":1}`, `{}`}: false,
		{`x`, `y`}: true, {`x`, `{}`}: true, {`x`, `{"a":1}`}: false,
	} {
		if a, b := []byte(keys[0]), []byte(keys[1]); sameColumns(a, b) != want || sameColumns(b, a) != want {
			t.Errorf("%s and %s: want %t", a, b, want)
		}
	}
}
