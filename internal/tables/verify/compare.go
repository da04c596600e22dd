package verify

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"runtime"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/kafka/fold"
)

// comparison compares a table with its topic, one hash range at a time. The fields above mu do not change during
// run.
type comparison struct {
	pass
	dir    string
	budget int64 // bytes of entries that are in memory at a time

	// truncated is the last visible truncate in each partition of the topic.
	truncated map[int32]order
	// snapshotLSN is the position of the last snapshot row. It is after all changes that the snapshot contains.
	snapshotLSN checkpoint.LSN
	// placeholders holds the markers for unchanged TOAST values, by quoted column name.
	placeholders map[string][]byte
	// threshold is the largest hash that is compared. sampled is set if it may exclude keys.
	threshold  uint64
	sampled    bool
	topic      string
	compareKey keyComparer
	// foldsReplays means that replayed records are applied by offset like any other.
	foldsReplays bool
	// accepted is for duplicates, and kept for keys without a row; see tablestate.AuditState.
	accepted, kept horizon
	retention      retention
	compaction     compaction

	mu       sync.Mutex // guards the fields below
	report   *TableReport
	carries  *fold.Spill // lookups of columns under previous keys
	deferred *keySet     // keys for the next pass

	expected  []string // kinds of differences that source.skip explains
	truncates *skippedTruncates
	ignored   []string // quoted names of the columns that source.skip-unchanged lets go out of date
}

// keyComparer compares the records and rows of one key. changes is sorted and still includes those removed by a
// truncate.
type keyComparer func(c *comparison, w *worker, key []byte, changes []change, rows []row)

// worker holds the buffers and results of one goroutine.
type worker struct {
	changes  []change
	rows     []row
	columns  []column
	report   TableReport
	carries  [][]byte
	deferred []uint64
	buffers  [3][]byte
	refs     [3][]ref
}

// deferKey postpones a key to the next pass.
func (c *comparison) deferKey(w *worker, key []byte) { w.deferred = append(w.deferred, c.keyHash(key)) }

// keyHash returns the hash of an entry's key.
func (c *comparison) keyHash(key []byte) uint64 {
	if c.digests {
		return binary.LittleEndian.Uint64(key)
	}
	return c.hash(key)
}

// run compares all parts. The spills are kept until the end, because a row whose key changed may need the records
// of its previous key.
func (c *comparison) run(topic, table *fold.Spill) error {
	workers := make(chan *worker, runtime.GOMAXPROCS(0))
	if c.audit.search() != nil { // one sorts while the other matches
		workers = make(chan *worker, 2)
	} else if c.audit != nil {
		workers = make(chan *worker, 1)
	}
	for range cap(workers) {
		workers <- &worker{}
	}
	budget := c.budget / int64(cap(workers))
	var carries *fold.Spill
	for ; carries == nil || !carries.Empty(); table = nil {
		c.carries = fold.NewSpill(c.dir, c.budget/8, 0)
		var g errgroup.Group
		g.SetLimit(cap(workers))
		for i := range fold.Fan {
			s := partsOf([3]*fold.Spill{topic, table, carries}, i)
			if s[sideCarry] != nil && s[sideCarry].Entries == 0 ||
				s[sideTable] != nil && s[sideTopic].Entries+s[sideTable].Entries == 0 { // most parts of a small table
				continue
			}
			g.Go(func() error {
				w := <-workers
				defer func() { workers <- w }()
				return c.part(w, s, 0, budget)
			})
		}
		err := g.Wait()
		if carries != nil {
			err = cmp.Or(err, carries.Close())
		}
		carries = c.carries
		if err != nil {
			_ = carries.Close() // keep the first error
			return err
		}
	}
	return carries.Close()
}

// sides holds the parts of one hash range. Each may be nil.
type sides [3]*fold.Part

const sideTopic, sideTable, sideCarry = 0, 1, 2

// partsOf returns one hash range of each spill that is not nil.
func partsOf(spills [3]*fold.Spill, part int) (s sides) {
	for i, spill := range spills {
		if spill != nil {
			s[i] = &spill.Parts[part]
		}
	}
	return s
}

// part compares one hash range, or splits it if it does not fit in memory.
func (c *comparison) part(w *worker, s sides, level int, budget int64) error {
	if err := c.audit.pace(); err != nil {
		return err
	}
	var size int64
	for _, p := range s {
		if p != nil {
			size += p.Bytes() + refSize*int64(p.Entries)
		}
	}
	if size > budget && level < fold.MaxLevel {
		return c.split(w, s, level, budget)
	}
	for i, p := range s {
		w.refs[i] = w.refs[i][:0]
		if p == nil {
			continue
		}
		all, err := p.Load(w.buffers[i])
		if err != nil {
			return err
		}
		if p.OnDisk() {
			w.buffers[i] = all
		}
		w.refs[i] = c.index(w.refs[i], all, p.Entries)
	}
	if c.audit != nil { // its findings are not the worker's
		c.audit.matching.Lock()
		defer c.audit.matching.Unlock()
	}
	c.match(w, w.refs[sideTopic], w.refs[sideTable], w.refs[sideCarry], s[sideTable] == nil)
	return c.merge(w)
}

// split subdivides a hash range by the next bits of the hash, and compares each piece.
func (c *comparison) split(w *worker, s sides, level int, budget int64) (err error) {
	var subs [3]*fold.Spill
	defer func() {
		for _, sub := range subs {
			if sub != nil {
				err = cmp.Or(err, sub.Close())
			}
		}
	}()
	for i, p := range s {
		if p == nil {
			continue
		}
		subs[i] = fold.NewSpill(c.dir, budget/8, level+1)
		if err := p.Split(subs[i], c.keyHash); err != nil {
			return err
		}
	}
	for i := range fold.Fan {
		if err := c.part(w, partsOf(subs, i), level+1, budget); err != nil {
			return err
		}
	}
	return nil
}

// ref is an entry and the hash of its key.
type ref struct {
	hash  uint64
	entry []byte
}

const refSize = 32 // bytes of a ref

// index returns the entries sorted by key hash.
func (c *comparison) index(refs []ref, all []byte, entries int) []ref {
	refs = slices.Grow(refs, entries)
	for len(all) > 0 {
		var entry []byte
		entry, all = fold.CutBytes(all)
		if hash := c.keyHash(fold.EntryKey(entry)); hash <= c.threshold {
			refs = append(refs, ref{hash: hash, entry: entry})
		}
	}
	slices.SortFunc(refs, func(a, b ref) int { return cmp.Compare(a.hash, b.hash) })
	return refs
}

// cutHash splits off the leading refs that have the given hash.
func cutHash(refs []ref, hash uint64) (taken, rest []ref) {
	n := 0
	for n < len(refs) && refs[n].hash == hash {
		n++
	}
	return refs[:n], refs[n:]
}

// match joins the sides by key.
func (c *comparison) match(w *worker, topic, table, carries []ref, onlyCarries bool) {
	for len(topic) > 0 || len(table) > 0 || len(carries) > 0 {
		hash := ^uint64(0)
		for _, refs := range [...][]ref{topic, table, carries} {
			if len(refs) > 0 {
				hash = min(hash, refs[0].hash)
			}
		}
		var a, b, d []ref
		a, topic = cutHash(topic, hash)
		b, table = cutHash(table, hash)
		d, carries = cutHash(carries, hash)
		if onlyCarries && len(d) == 0 || !onlyCarries && !c.only.compares(hash) {
			continue // only needed as the previous key of another row
		}
		w.changes, w.rows = w.changes[:0], w.rows[:0]
		for _, r := range a {
			x := parseChange(r.entry)
			x.order.byPosition = c.keepsPosition(x.flags)
			w.changes = append(w.changes, x)
		}
		if len(w.changes) > 1 {
			slices.SortFunc(w.changes, func(a, b change) int {
				return cmp.Or(bytes.Compare(a.key, b.key), a.order.compare(b.order))
			})
		}
		if onlyCarries {
			for _, r := range d {
				c.resolveCarry(w, parseCarry(r.entry))
			}
			continue
		}
		for _, r := range b {
			w.rows = append(w.rows, parseRow(r.entry))
		}
		if len(w.rows) > 1 {
			slices.SortFunc(w.rows, func(a, b row) int { return bytes.Compare(a.key, b.key) })
		}
		c.matchKeys(w)
	}
}

// matchKeys calls compareKey for each key with the current hash. Unless hashes collide, there is only one.
func (c *comparison) matchKeys(w *worker) {
	changes, rows := w.changes, w.rows
	for len(changes) > 0 || len(rows) > 0 {
		var key []byte
		if len(rows) == 0 || len(changes) > 0 && bytes.Compare(changes[0].key, rows[0].key) <= 0 {
			key = changes[0].key
		} else {
			key = rows[0].key
		}
		n, m := 0, 0
		for n < len(changes) && bytes.Equal(changes[n].key, key) {
			n++
		}
		for m < len(rows) && bytes.Equal(rows[m].key, key) {
			m++
		}
		c.compareKey(c, w, key, resolveTaken(changes[:n], m > 0), rows[:m])
		changes, rows = changes[n:], rows[m:]
	}
}

// merge adds a worker's results to the report.
func (c *comparison) merge(w *worker) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.report.addCounts(&w.report)
	for _, hash := range w.deferred {
		c.deferred.add(hash, true)
	}
	for _, entry := range w.carries {
		if err := c.carries.Add(c.keyHash(fold.EntryKey(entry)), entry); err != nil {
			return err
		}
	}
	w.report, w.deferred, w.carries = TableReport{}, w.deferred[:0], w.carries[:0]
	return nil
}

// addCounts adds the counts of another report of the same table.
func (t *TableReport) addCounts(o *TableReport) {
	t.Compared += o.Compared
	t.Equal += o.Equal
	t.Missing += o.Missing
	t.Extra += o.Extra
	t.Differing += o.Differing
	t.Doubled += o.Doubled
	t.Disordered += o.Disordered
	t.Unreadable += o.Unreadable
	t.Accepted += o.Accepted
	t.Kept += o.Kept
	t.firstAccepted = cmp.Or(t.firstAccepted, o.firstAccepted)
	t.rewound += o.rewound
	t.split += o.split
	t.uncertain += o.uncertain
	t.changing += o.changing
	t.defaulted += o.defaulted
	t.trimmed += o.trimmed
	t.unsure += o.unsure
	t.gone += o.gone
	t.skipped += o.skipped
	t.truncatable += o.truncatable
	t.leftOut += o.leftOut
	t.unknown += o.unknown
	t.perishable += o.perishable
	t.history += o.history
	t.unverified += o.unverified
	t.expirable += o.expirable
	t.deadLetters += o.deadLetters
	t.partial, t.lostHistory = t.partial || o.partial, t.lostHistory || o.lostHistory
	t.Found = append(t.Found, o.Found[:min(len(o.Found), maxFound-len(t.Found))]...)
}

// compareDigests compares a row's digest with that of its key's last record. It defers all other cases to the next
// pass.
func compareDigests(c *comparison, w *worker, key []byte, changes []change, rows []row) {
	if w.excuseLeftOut(changes, rows) || c.excuseExpired(w, changes, rows) {
		return
	}
	doubled := false
	findDuplicates(changes, func(_, _ *change) { doubled = true })
	if doubled || anyUncertain(changes) || rewound(changes) {
		c.deferKey(w, key)
		return
	}
	_, split := leftBehind(changes)
	changes = c.folded(changes)
	alive := isAlive(changes)
	switch {
	case split:
		c.deferKey(w, key)
	case len(rows) == 0 && !c.isExtra(w, changes):
	case alive && len(rows) == 1 && bytes.Equal(changes[len(changes)-1].row, rows[0].value):
		w.report.Compared++
		w.report.Equal++
	default:
		c.deferKey(w, key)
	}
}

func anyUncertain(changes []change) bool {
	for i := range changes {
		if changes[i].flags&flagUncertain != 0 {
			return true
		}
	}
	return false
}

// compareKeyless compares a keyless table as a multiset, by counting each row. exact means that the topic also has
// updates and deletes. Otherwise a row that is only in the topic may have been deleted or updated.
func compareKeyless(exact bool) keyComparer {
	return func(c *comparison, w *worker, key []byte, changes []change, rows []row) {
		n, sets, completed := 0, 0, 0
		changes = c.dropReplayed(changes) // first, because a replayed copy may be in a partition without the truncate
		for _, x := range c.afterTruncate(changes) {
			if x.kind == kindSet {
				n++
				sets++
				if x.flags&flagFilled != 0 {
					completed++
				}
			} else {
				n--
			}
		}
		want := len(rows)
		unknown := c.unknownCopies(want-n, sets, rows)
		doubt := anyUncertain(changes)
		if c.digests {
			findDuplicates(changes, func(_, _ *change) { doubt = true })
			surplus := exact && n > want
			doubt = doubt || n+unknown < want || surplus
		}
		if doubt && (c.digests || !c.final) {
			c.deferKey(w, key)
			return
		}
		c.reportDuplicates(w, changes)
		w.report.Compared += int64(want)
		w.report.Equal += int64(min(max(n, 0), want))
		w.report.defaulted += int64(min(completed, max(n, 0), want))
		w.report.unknown += int64(min(unknown, want))
		for range want - n - unknown {
			c.addMismatch(w, Difference{Kind: kindMissing, Key: key, Table: key}, doubt)
		}
		if !exact {
			w.report.gone += int64(max(0, n-want))
			return
		}
		for range n - want {
			if !c.keeps(w, changes) && !c.mayBeTruncated(w, changes) {
				c.addMismatch(w, Difference{Kind: kindExtra, Key: key, Topic: key}, doubt)
			}
		}
	}
}
