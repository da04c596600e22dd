package oracle

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
)

func (t *Table) visible(id, ver int64) bool { return t.Visible == nil || t.Visible(id, ver) }

// table applies the rules for one table.
func (j *judge) table(t *Table, all []item) {
	var items []item
	for _, it := range all {
		other := it.row.Tag != 0 && it.row.Tag != t.Tag || it.op == 't' && len(t.Topics) == 1 && j.shared(t, it)
		if slices.Contains(t.Topics, it.Topic) && !other {
			items = append(items, it)
		}
		if it.row.Tag == t.Tag && !t.visible(it.row.ID, it.row.Ver) { // in any topic, such as a detached partition's
			j.wrong("leak", it.Where(), "the row filter excludes id %d with stamp %d", it.row.ID, it.row.Ver)
		}
	}
	j.content(t, items)
	if j.Format.Versions {
		j.versions(items)
	}
	j.complete(t, items)
	j.readOnce(t, items)
	j.deletedOnce(t, items)
	if t.Total != 0 {
		j.balanced(t, items)
	}
	differences := j.compare(t, j.fold(t, items))
	unexcused := slices.DeleteFunc(slices.Clone(differences), func(d difference) bool { return j.excused(t, d) })
	for _, d := range unexcused {
		j.pending("fold", t.Name, "%s", d.detail)
	}
	if len(differences) > 0 && len(unexcused) == 0 {
		j.Excused = append(j.Excused, t)
	}
}

// excused reports whether an open allowance explains a difference, and the status warns about just that. Kept
// partitions need no warning.
func (j *judge) excused(t *Table, d difference) bool {
	for _, a := range t.Allowances {
		if a.To != Open || d.removedBy.Op != 0 && !a.covers(at(d.removedBy.Ver)) ||
			a.Limit == RemovedPartition && d.removedBy.Op != 'x' ||
			a.Limit == ExpiredRecords && !d.extra { // a read adds the rows that are missing, whatever has expired
			continue
		}
		if a.Limit == RemovedPartition {
			return true
		}
		for _, name := range append([]string{t.Name}, t.Leaves...) {
			if slices.ContainsFunc(j.Warnings, func(w string) bool { return a.Limit.reportedIn(w, name) }) {
				return true
			}
		}
	}
	return false
}

// shared reports whether a truncate is that of another table in t's topic.
func (j *judge) shared(t *Table, it item) bool {
	return it.source != t.Name && slices.ContainsFunc(j.Tables, func(o *Table) bool { return o.Name == it.source })
}

// content checks the constant columns.
func (j *judge) content(t *Table, items []item) {
	want := maps.Clone(t.Constants)
	for _, it := range items {
		if it.op != 'c' && it.op != 'r' {
			continue
		}
		for name, text := range want {
			value, sent := it.columns[name]
			switch got := canonical(value); {
			case !sent && name == "secret": // a migration may rename it
			case text == "":
				want[name] = got
			case got != text:
				j.wrong("altered", it.Where(), "column %s is %s, want %s", name, got, text)
			}
		}
	}
}

// complete checks that every insert and update has a record, and every delete of a row that the topic had. The fold
// would miss a lost delete once its key is written again, swept or truncated.
func (j *judge) complete(t *Table, items []item) {
	undeleted := j.undeleted(t, items)
	for _, c := range j.Journal {
		missing := (c.Op == 'c' || c.Op == 'u') && t.visible(c.ID, c.Ver) && j.seen[c.Ver] == "" ||
			c.Op == 'd' && undeleted[c.OldVer] && !strings.Contains(t.Skipped, "d")
		if missing && c.Tag == t.Tag && t.Since < c.Ver && !t.allows(omits, at(c.Ver)) {
			j.pending("lost", t.Name, "the change (%c) of id %d with stamp %d is in no topic", c.Op, c.ID, c.Ver)
		}
	}
}

// undeleted returns the stamps of the rows that no streamed delete follows before their key's next change.
func (j *judge) undeleted(t *Table, items []item) map[int64]bool {
	undeleted, current := map[int64]bool{}, map[place][]int64{}
	for _, it := range items {
		at, stamp := place{it.Topic, it.Partition, string(it.Key)}, it.row.Ver
		switch {
		case it.op == 'd' && !it.position.Snapshot && it.Key == nil:
			undeleted[it.oldVer] = false
		case it.op == 'd' && !it.position.Snapshot:
			for _, stamp := range current[at] {
				undeleted[stamp] = false
			}
		case it.op != 'c' && it.op != 'r', j.lost(stamp):
		case it.Key == nil && !t.Keyless: // its delete may have a key
		default:
			if _, known := undeleted[stamp]; !known {
				undeleted[stamp] = true
			}
			if it.op == 'c' {
				current[at] = nil
			}
			current[at] = append(current[at], stamp)
		}
	}
	return undeleted
}

// readOnce checks that a row has a further snapshot record only for a further read. The audit's repairs are judged with
// the audit.
func (j *judge) readOnce(t *Table, items []item) {
	type use struct {
		stamp     int64
		allowance int
	}
	read, used := map[int64]string{}, map[use]bool{}
	large := map[int64][]int64{}   // by id, the stamps of the changes so far to a row with a large value
	incomplete := map[int64]bool{} // by stamp
	for _, it := range items {
		if it.op == 'c' && it.Headers["toast-missing"] != "" {
			incomplete[it.row.Ver] = t.Completed
		}
		if it.op == 'c' && it.row.Big != "" {
			large[it.row.ID] = append(large[it.row.ID], it.row.Ver)
		}
		if it.op != 'r' || it.Headers["repair"] == "audit" {
			continue
		}
		stamp := it.row.Ver
		allowed := incomplete[stamp] || t.allows(readsOften, it.sent) || mayHaveMoved(t, it, large[it.row.ID]) ||
			t.SkipsUnchanged && t.sentUnder(FirstSnapshot, it) // a restart re-reads the key of a skipped update
		delete(incomplete, stamp)
		for i, a := range t.Allowances {
			if !allowed && a.Limit.effects()&readsOnce != 0 && a.covers(it.sent) && !used[use{stamp, i}] {
				allowed, used[use{stamp, i}] = true, true
			}
		}
		if !allowed && read[stamp] != "" {
			j.wrong("doubled", it.Where(), "the snapshot row with stamp %d is also at %s", stamp, read[stamp])
		}
		read[stamp] = it.Where()
	}
}

// mayHaveMoved reports whether a read in physical order may have sent a row both from its page and by its key. That
// takes a change during the read which was skipped, or may have omitted a large value.
func mayHaveMoved(t *Table, it item, large []int64) bool {
	return t.ByPages && slices.ContainsFunc(t.Allowances, func(a Allowance) bool {
		changed := slices.ContainsFunc(large, func(stamp int64) bool { return a.covers(at(stamp)) })
		return a.Limit.effects()&readsOnce != 0 && a.covers(it.sent) && (changed || t.SkipsUnchanged)
	})
}

// removable returns the ids that the source did not have throughout.
func (j *judge) removable(t *Table) map[int64]bool {
	ids := map[int64]bool{}
	for _, c := range j.Journal {
		switch {
		case c.Tag != t.Tag || strings.IndexByte(t.Skipped, c.Op) >= 0:
		case c.Op == 'd' || c.Op == 't' || c.Op == 'x':
			ids[c.ID] = true
		case c.Op == 'u' && (c.OldID != c.ID || !t.visible(c.ID, c.Ver)):
			ids[c.OldID] = true
		}
	}
	return ids
}

type place struct {
	topic     string
	partition int32
	key       string
}

// inBag stands for the key of a row that has none. It differs from every real key, such as a number as text.
func inBag(stamp int64) string { return fmt.Sprint("no key, stamp ", stamp) }

// fold rebuilds the table as a consumer does, and checks each step. Keys are compared as bytes, like compaction does.
func (j *judge) fold(t *Table, items []item) []item {
	rows, newest, removable := map[place]item{}, map[place]int64{}, j.removable(t)
	remove := func(at place, by item) {
		if old, ok := rows[at]; ok && !removable[old.row.ID] && !j.lost(old.row.Ver) && !t.allows(empties, by.sent) {
			j.wrong("emptied", by.Where(), "it removes id %d of %s, which the source had throughout", old.row.ID, t.Name)
		}
		delete(rows, at)
	}
	for _, it := range items {
		at := place{it.Topic, it.Partition, string(it.Key)}
		if it.Key == nil && it.op != 't' { // such rows are a bag, and an update names the one that it replaces
			at.key = inBag(it.oldVer)
			if it.op == 'c' && it.row.Big == unchanged {
				it.row.Big = rows[at].row.Big
			}
			if it.op == 'd' {
				remove(at, it)
				continue
			}
			delete(rows, at)
			at.key = inBag(it.row.Ver)
			if _, twice := rows[at]; twice {
				at.key = it.Where() // a consumer has both
			}
		}
		switch it.op {
		case 't':
			for other := range rows {
				if other.topic == at.topic && other.partition == at.partition {
					remove(other, it)
				}
			}
		case 'd':
			remove(at, it)
		case 'c', 'r':
			if last, ok := newest[at]; ok && it.row.Ver < last {
				j.wrong("order", it.Where(), "id %d goes back from stamp %d to %d", it.row.ID, last, it.row.Ver)
			}
			if !j.lost(it.row.Ver) {
				newest[at] = it.row.Ver
			}
			if old, ok := rows[at]; ok && it.row.Big == unchanged {
				it.row.Big = old.row.Big
			}
			rows[at] = it
		}
	}
	return slices.Collect(maps.Values(rows))
}

// difference is a row in which a table and the fold of its topic differ.
type difference struct {
	detail    string
	extra     bool   // only the topic has the row, or has it under another key too
	removedBy Change // if the table no longer has it
}

// kept reports whether source.skip explains a row that only the topic has.
// See docs/how-to/hide-data.md#skip-operations.
func (j *judge) kept(t *Table, it item) bool {
	if t.Skipped == "" {
		return false
	}
	end, ended := j.ended[it.row.Ver]
	op := end.Op
	if op == 'u' && !t.visible(end.ID, end.Ver) {
		op = 'd' // that is how PostgreSQL sends it
	}
	// No repair removes anything, so what the stream could not remove stays too.
	unswept := op == 'x' || ended && t.allows(omits, at(end.Ver)) ||
		it.Key == nil && t.sentUnder(RowsWithoutKey, it)
	return unswept || strings.IndexByte(t.Skipped, op) >= 0
}

// compare returns the differences between a table and the fold of its topic.
func (j *judge) compare(t *Table, folded []item) (found []difference) {
	differ := func(format string, args ...any) {
		found = append(found, difference{detail: fmt.Sprintf(format, args...)})
	}
	want := map[int64]Row{}
	for _, row := range t.Rows {
		if t.visible(row.ID, row.Ver) {
			want[row.Ver] = row
		}
	}
	// If a row is there with a key and without, the latter is the extra one.
	slices.SortFunc(folded, func(a, b item) int { return cmp.Compare(len(b.Key), len(a.Key)) })
	for _, it := range folded {
		row, ok := want[it.row.Ver]
		delete(want, it.row.Ver)
		if t.Unread && it.row.Big == unchanged {
			row.Big = unchanged
		}
		switch {
		case !ok && !j.kept(t, it):
			differ("%s has id %d with stamp %d, and the table does not", it.Where(), it.row.ID, it.row.Ver)
			found[len(found)-1].extra, found[len(found)-1].removedBy = true, j.ended[it.row.Ver]
		case ok && row != it.row:
			differ("%s folds to %s, and the table has %s", it.Where(), it.row, row)
		}
	}
	for _, row := range want {
		if !t.Unread || row.Ver > t.Since {
			differ("the topic lacks id %d with stamp %d", row.ID, row.Ver)
		}
	}
	return found
}

// balanced checks that no money is made or lost at the end of any source transaction, while all accounts are there.
func (j *judge) balanced(t *Table, items []item) {
	items = slices.DeleteFunc(slices.Clone(items), func(it item) bool {
		return it.op != 'c' && it.op != 'r' || j.lost(it.row.Ver)
	})
	slices.SortStableFunc(items, func(a, b item) int {
		return cmp.Or(a.position.Compare(b.position), cmp.Compare(a.Offset, b.Offset))
	})
	accounts := map[int64]item{}
	for i, it := range items {
		if it.row.Ver > accounts[it.row.ID].row.Ver { // rows that were read before a restore sort among later ones
			accounts[it.row.ID] = it
		}
		// The last transaction may be cut, with its rest still to come.
		if i+1 == len(items) || items[i+1].position.Commit == it.position.Commit || len(accounts) != len(t.Rows) ||
			t.allows(omits|staysStale|lags, it.sent) {
			continue
		}
		var sum int64
		for _, a := range accounts {
			sum += a.row.Amount
		}
		if sum != t.Total {
			// Partitions are read one after another, so the other half of a transfer may still arrive.
			j.pending("transfer", it.Where(), "the accounts add up to %d instead of %d", sum, t.Total)
			return
		}
	}
}
