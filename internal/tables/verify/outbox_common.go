package verify

import (
	"cmp"
	"context"
	"encoding/binary"
	"slices"
	"sync"

	"github.com/walrelay/walrelay/internal/kafka/fold"
)

// An event without the header of its source counts for every outbox of its topic. So in their first pass, such events
// are spilled once. An outbox then gets those whose keys it has too. Any other key can only matter if it is doubled or
// out of order, and then every outbox defers it.

// commonEvents has the events without that header, for the first pass of a batch.
type commonEvents struct {
	batch  []*job
	byForm map[eventForm]*commonForm
}

// eventForm is all that the entries of a record depend on.
type eventForm struct{ registeredKey, registeredValue, respells, hasSequence bool }

// commonForm has them for the outboxes with one eventForm.
type commonForm struct {
	pass    *tablePass // it has no rows, and counts the records of the current topic
	read    *topicRead
	members map[*tablePass]bool
}

// join returns the commonForm of a pass.
func (e *commonEvents) join(c *tablePass) *commonForm {
	form := eventForm{respells: c.events.respells, hasSequence: c.events.table.Order.Sequence.Certain}
	form.registeredKey, form.registeredValue = c.form.Registered()
	if e.byForm[form] == nil {
		common := c.newPass(c.table, pass{seed: c.seed, digests: true})
		common.form, common.events.respells, common.events.table = c.form, c.events.respells, c.events.table
		common.comparison = comparison{pass: common.pass, dir: c.o.TempDir, budget: c.o.Memory / 4, report: &common.report}
		for _, j := range e.batch {
			common.comparison.threshold = max(common.comparison.threshold, j.current.comparison.threshold)
		}
		e.byForm[form] = &commonForm{pass: common, members: map[*tablePass]bool{}}
	}
	e.byForm[form].members[c] = true
	return e.byForm[form]
}

func (f *commonForm) open(ctx context.Context, topic string) *topicRead {
	c := f.pass
	c.report.Records = 0
	f.read = &topicRead{handle: c.decoded(ctx, (&eventRecords{topic: topic, c: c, out: c.records}).add)}
	return f.read
}

// distribute completes the records of the outboxes, after their topics are read.
func (e *commonEvents) distribute(ctx context.Context) {
	for _, form := range e.byForm {
		var members []*tablePass
		for _, j := range e.batch {
			if form.members[j.current] && j.err == nil {
				members = append(members, j.current)
			}
		}
		err := form.distribute(members)
		err = cmp.Or(err, form.pass.close())
		for _, j := range e.batch {
			if form.members[j.current] {
				j.step(ctx, func(context.Context) error { return err })
			}
		}
	}
}

func (f *commonForm) distribute(members []*tablePass) error {
	if f.pass.records.Empty() {
		return nil
	}
	for i, c := range members {
		if err := cmp.Or(f.addKeys(c.rows, i), f.addKeys(c.records, i)); err != nil {
			return err
		}
	}
	var mu sync.Mutex
	var failed error
	k, deferredRecords := &f.pass.comparison, 0
	k.deferred = newKeySet(f.pass.maxDeferred())
	k.compareKey = func(k *comparison, w *worker, key []byte, changes []change, rows []row) {
		before := len(w.deferred)
		f.pass.events.compareDigests(k, w, key, changes, nil)
		mu.Lock()
		defer mu.Unlock()
		if len(w.deferred) > before { // two of them keep a row from being counted in this pass
			deferredRecords += len(changes)
			changes = slices.DeleteFunc(changes, func(x change) bool { return x.flags&flagReplayed != 0 })[:2]
		}
		failed = cmp.Or(failed, f.copyTo(members, rows, changes))
	}
	if err := k.run(f.pass.records, f.pass.rows); err != nil || failed != nil {
		return cmp.Or(err, failed)
	}
	for _, c := range members {
		c.common = deferredRecords
		c.comparison.deferAll(k.deferred)
	}
	return nil
}

// addKeys adds a row for each key in a Spill of a member. Its value is the member's number.
func (f *commonForm) addKeys(from *fold.Spill, member int) error {
	c, r := f.pass, row{value: binary.AppendUvarint(nil, uint64(member))}
	for i := range from.Parts {
		err := from.Parts[i].Each(func(entry []byte) error { return c.put(c.comparison.keyHash(fold.EntryKey(entry)), r) })
		if err != nil {
			return err
		}
	}
	return nil
}

// copyTo gives the records of one key to each member that has one of the rows.
func (f *commonForm) copyTo(members []*tablePass, rows []row, changes []change) error {
	slices.SortFunc(rows, func(a, b row) int { return slices.Compare(a.value, b.value) })
	for _, r := range slices.CompactFunc(rows, func(a, b row) bool { return slices.Equal(a.value, b.value) }) {
		member, _ := binary.Uvarint(r.value)
		for i := range changes {
			f.pass.entry = changes[i].append(f.pass.entry[:0])
			if err := members[member].records.Add(f.pass.comparison.keyHash(changes[i].key), f.pass.entry); err != nil {
				return err
			}
		}
	}
	return nil
}

// deferAll postpones those of some keys that are in the sample.
func (c *comparison) deferAll(keys *keySet) {
	if keys.overflow {
		c.deferred.join(keys)
	}
	for hash := range keys.keys {
		if hash <= c.threshold {
			c.deferred.add(hash, true)
		}
	}
}
