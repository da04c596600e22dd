package router

import (
	"encoding/binary"
	"encoding/json"
	"slices"

	"github.com/walrelay/walrelay/replication"
)

// ToastOptions configures `source.toast: lookup`.
type ToastOptions struct {
	Lookup bool
	Memory int // bytes of remembered values
	// Read returns the given columns of the version of c.New that its transaction committed. It returns nil if that
	// version cannot be identified or read. It returns an empty tuple instead if a later change of the row is certain.
	// moved means that c gave the row its key.
	Read func(c *replication.Change, columns []int, moved bool) (replication.Tuple, error)
	// OnValue, if not nil, is called for each unchanged value with the outcome: memory, table or missing.
	OnValue func(table, outcome string)
}

// toastPlan is a table's part of the lookup.
type toastPlan struct {
	// generation is part of each key in the cache, so a new toastPlan forgets the table's rows.
	generation uint64
	identity   []int // columns that identify a row; nil if there are none
	columns    []int // columns that may be filled, and the identity
}

// toastState is the Router's part of the lookup.
type toastState struct {
	cache       toastCache
	generations uint64
	// untracked holds the tables with a partition whose identity differs, so that a key can change unnoticed.
	untracked      map[uint32]bool
	oldKey, newKey []byte
	read, missing  []string // columns of the current change, for its headers
	filled         []int    // those that a lookup has given a value
	// endsIncomplete means that the change deletes a row whose last record lacks a value.
	endsIncomplete bool
	// mayBeLast means that values are missing, and that no later record of the row is certain.
	mayBeLast bool
	completed bool // the change lacked values, and none is missing
}

// FillToast replaces the unchanged TOAST values in c.New, if that is configured. Call it once before Route.
//
// Invariants:
//
//  1. Each streamed change of a table passes through FillToast or Invalidate, and so does each RELATION message. So a
//     remembered value is the row's value at this point of the stream.
//  2. A value from the table is as of the commit. Until that transaction ends, it is named in the header toast-read,
//     and does not follow its row to another key.
func (r *Router) FillToast(c *replication.Change) error {
	if !r.o.Toast.Lookup {
		return nil
	}
	return r.fillToast(c)
}

func (r *Router) fillToast(c *replication.Change) error {
	s := &r.toast
	s.read, s.missing, s.mayBeLast, s.completed = s.read[:0], s.missing[:0], false, false
	s.filled, s.endsIncomplete = s.filled[:0], false
	if c.Relation == nil || c.Read != nil {
		return nil
	}
	p, err := r.plan(c)
	if err != nil || p.excluded || p.outbox != nil {
		return err
	}
	if p.toast == nil || c.Op == replication.OpTruncate {
		s.generations++
		p.toast = newToastPlan(p, s.generations)
	}
	if leaf := c.Leaf; leaf != nil && leaf.Identity != replication.IdentityFull &&
		!sameKey(keyNames(leaf), keyNames(p.rel)) {
		s.untracked[p.rel.OID] = true
	}
	if old := r.fill(p, c); len(old) > 0 {
		for i := range c.New {
			if unchanged(c.New[i]) {
				c.New[i] = old[i]
			}
		}
	}
	var last toastRow
	var moved bool
	toasted := slices.ContainsFunc(c.New, unchanged)
	tracked := p.toast.identity != nil && !s.untracked[p.rel.OID]
	if tracked {
		last, moved = s.removeRow(p.toast, c)
	}
	if toasted {
		if err := r.fillRow(p, c, &last, moved, tracked); err != nil {
			return err
		}
	}
	if tracked {
		last.incomplete = len(s.missing) > 0 && !s.mayBeLast
		s.cache.add(s.newKey, last.update(c.New, p.toast.columns, toasted, r.o.Toast.Memory), r.o.Toast.Memory)
	}
	return nil
}

func unchanged(v replication.Value) bool { return v.Kind == replication.ValueUnchanged }

func newToastPlan(p *tablePlan, generation uint64) *toastPlan {
	t := &toastPlan{generation: generation}
	// CREATE TABLE … PARTITION OF does not pass FULL on, so the new partition has its primary key as its identity.
	partitioned := p.rel.Identifying != nil
	for i, c := range p.rel.Columns {
		identity := c.Identity
		if p.rel.Identity == replication.IdentityFull {
			identity = partitioned && slices.Contains(p.rel.PrimaryKey, i)
		}
		if identity {
			t.identity = append(t.identity, i)
		}
		// The fields of a composite value are named by the time of its change, which a filled value does not share.
		composite := slices.ContainsFunc(p.composites, func(c compositeColumn) bool { return c.column == i })
		if identity || p.columns[i].showsValue() && !composite {
			t.columns = append(t.columns, i)
		}
	}
	return t
}

// showsValue reports whether records depend on the column's value.
func (c *columnPlan) showsValue() bool {
	return !c.excluded && (c.mask == nil || c.mask.Constant() == nil)
}

// removeRow removes the old and the new key of c from the cache. It returns the values of an updated row, and whether
// the row has a new key.
func (s *toastState) removeRow(t *toastPlan, c *replication.Change) (last toastRow, moved bool) {
	if len(c.New) > 0 {
		s.newKey = t.appendKey(s.newKey[:0], c.New)
		last = s.cache.remove(s.newKey)
	}
	if len(c.Old) > 0 {
		s.oldKey = t.appendKey(s.oldKey[:0], c.Old)
		if moved = len(c.New) == 0 || string(s.oldKey) != string(s.newKey); moved {
			last = s.cache.remove(s.oldKey)
		}
	}
	s.endsIncomplete = c.Op == replication.OpDelete && last.incomplete
	if c.Op != replication.OpUpdate || moved && last.readIn == c.Txn.XID {
		return toastRow{}, true
	}
	return last, moved
}

func (t *toastPlan) appendKey(dst []byte, row replication.Tuple) []byte {
	dst = binary.AppendUvarint(dst, t.generation)
	for _, i := range t.identity {
		dst = append(append(dst, row[i].Text...), 0) // text has no zero bytes
	}
	return dst
}

// fillRow fills c.New from last, and then from the table.
func (r *Router) fillRow(p *tablePlan, c *replication.Change, last *toastRow, moved, readable bool) (err error) {
	var stored replication.Tuple
	needed := func(i int) bool { return unchanged(c.New[i]) && last.value(i) == nil }
	skipped := slices.Contains(r.o.Skip, c.Op)
	if readable && !skipped && slices.ContainsFunc(p.toast.columns, needed) {
		if stored, err = r.o.Toast.Read(c, p.toast.columns, moved); err != nil {
			return err
		}
	}
	for i := range c.New {
		if !unchanged(c.New[i]) || !p.columns[i].showsValue() {
			continue
		}
		name, outcome, text := p.rel.Columns[i].Name, "memory", last.value(i)
		if text == nil && len(stored) > 0 && stored[i].Text != nil {
			outcome, text, last.readIn = "table", stored[i].Text, c.Txn.XID
		}
		if text == nil {
			outcome, r.toast.missing = "missing", append(r.toast.missing, name)
		} else {
			c.New[i], r.toast.filled = replication.Value{Kind: replication.ValueText, Text: text}, append(r.toast.filled, i)
			if last.readIn == c.Txn.XID {
				r.toast.read = append(r.toast.read, name)
			}
		}
		if r.o.Toast.OnValue != nil && !skipped {
			r.o.Toast.OnValue(p.label, outcome)
		}
	}
	// Under source.skip-unchanged, the later change may get no record.
	superseded := stored != nil && len(stored) == 0 && len(p.ignored) == 0
	r.toast.mayBeLast = len(r.toast.missing) > 0 && !superseded
	r.toast.completed = len(r.toast.missing) == 0
	return nil
}

// putToastHeaders appends the headers that name read and missing values, and returns their number.
func (r *Router) putToastHeaders(p *tablePlan, b *Batch, w *rowRecord) (n int) {
	read, missing := r.toast.read, slices.Clip(r.toast.missing)
	if !r.o.Trim { // its consumers may not know the header trimmed
		for _, i := range w.trimmed {
			name := p.rel.Columns[i].Name
			read = slices.DeleteFunc(slices.Clone(read), func(other string) bool { return other == name })
			missing = append(missing, name)
		}
	}
	add := func(name string, columns []string) {
		if len(columns) > 0 {
			list, _ := json.Marshal(columns) // strings cannot fail
			b.headers, n = append(b.headers, header{name: name, value: b.put(list)}), n+1
		}
	}
	add("toast-read", read)
	add("toast-missing", missing)
	return n
}

// sameKey reports whether two tables have a key, and it has the same columns.
func sameKey(a, b []string) bool {
	a, b = slices.Sorted(slices.Values(a)), slices.Sorted(slices.Values(b))
	return len(a) > 0 && slices.Equal(a, b)
}
