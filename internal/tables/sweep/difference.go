package sweep

import (
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/kafka/fold"
	"github.com/walrelay/walrelay/snapshot"
)

// This file sends what a comparison has found, for automatic repairs and for the audit: first the deletes of
// the extra keys, and then the rows that are missing or differ. See ../repair/DESIGN.md.

// KeyReader has the Merger send single rows.
type KeyReader interface {
	// ReadKeys has the current rows of keys sent, or stops that if there are none. ReadsKeys reports whether it is
	// unfinished.
	ReadKeys(t snapshot.Table, columns []string, keys [][]string)
	ReadsKeys(t snapshot.Table) bool
	// AddKeys adds the result of next to that read if it runs low. A new read would wait for the running transactions.
	AddKeys(t snapshot.Table, columns []string, next func() [][]string)
	// KeysLeft returns the keys of ReadKeys that are not sent yet.
	KeysLeft(t snapshot.Table) [][]string
}

// SenderTables is what a Sender must know of tables. Keeps is that of Host.
type SenderTables interface {
	Describe(t snapshot.Table) Table
	Keeps(t Table) bool
}

// SenderOptions configures a Sender.
type SenderOptions struct {
	Sweep  Options
	Tables SenderTables
	Reader KeyReader
}

// Difference is the records that make one topic equal to its table.
type Difference struct {
	Table snapshot.Table
	Extra Found
	// Rows has the values of the columns Key for each row to send. The Sender removes those that it passes on.
	Key  []string
	Rows *KeyList

	// Waits reports whether the deletes must wait for now.
	Waits func(Table) bool
	// OnFormerKey, if not nil, is called if a deleted key may be another spelling of a key that exists.
	OnFormerKey func()
	// OnDeleted is called after the last delete, if there are extra keys.
	OnDeleted func(Table, Outcome)

	deleting bool
}

// SendsRows reports whether the deletes of d are over. It is false if d is nil.
func (d *Difference) SendsRows() bool { return d != nil && !d.deleting }

// Sender sends differences, at most one for each table. It stores nothing, and belongs to the loop's goroutine.
type Sender struct {
	// Deletes has the extra keys. The Sender's owner passes it the loop's events, and takes its deletes from Next.
	Deletes *Sweeper

	host   host
	reader KeyReader
}

// NewSender returns a Sender for a session that continues after committed.
func NewSender(o SenderOptions, committed checkpoint.Position) *Sender {
	h := host{o.Tables, map[string]*Difference{}}
	return &Sender{Deletes: New(o.Sweep, h, committed), host: h, reader: o.Reader}
}

// Start begins the deletes of d, if it has any. Call Continue in each round from then on, until it is done.
func (s *Sender) Start(d *Difference) {
	if len(d.Extra.Records) > 0 {
		d.deleting, s.host.deleting[d.Table.String()] = true, d
		s.Deletes.Delete(s.host.Describe(d.Table), d.Extra)
	}
}

// Continue passes the next keys to the Merger once the deletes and the last keys are sent. now is the table's present
// definition. It reports whether it has ordered a read, and whether all of d is sent.
func (s *Sender) Continue(d *Difference, now snapshot.Table) (ordered, done bool) {
	if d.deleting || s.reader.ReadsKeys(now) {
		return false, false
	}
	if len(*d.Rows) == 0 {
		return false, true
	}
	s.reader.ReadKeys(now, d.Key, d.Rows.Take(len(d.Key)))
	return true, false
}

// Supply adds keys to the running read of d, which spares them a wait of their own.
func (s *Sender) Supply(d *Difference) {
	if d.SendsRows() && len(*d.Rows) > 0 {
		s.reader.AddKeys(d.Table, d.Key, func() [][]string { return d.Rows.Take(len(d.Key)) })
	}
}

// TakeBack returns to d the keys that the Merger has not sent yet, because another read replaces theirs.
func (s *Sender) TakeBack(d *Difference) { d.Rows.Add(s.reader.KeysLeft(d.Table)) }

// Stop gives up what is left of d.
func (s *Sender) Stop(d *Difference) {
	s.Deletes.Forget(d.Table.String())
	delete(s.host.deleting, d.Table.String())
	if d.SendsRows() && s.reader.ReadsKeys(d.Table) {
		s.reader.ReadKeys(d.Table, nil, nil)
	}
}

// host is the Host of a Sender.
type host struct {
	SenderTables
	deleting map[string]*Difference // by schema.table
}

// StoreRepair implements Host. Nothing is stored: the next session compares again.
func (h host) StoreRepair(t Table, r *checkpoint.Repair) {
	if d := h.deleting[t.String()]; r.Again && d.OnFormerKey != nil {
		d.OnFormerKey()
	}
}

// Reading implements Host.
func (h host) Reading(t Table) bool { return h.deleting[t.String()].Waits(t) }

// Obstructed implements Host.
func (h host) Obstructed(t Table, r checkpoint.Repair, why Obstacle) {
	h.Swept(t, r, Outcome{Obstacle: why})
}

// Swept implements Host.
func (h host) Swept(t Table, _ checkpoint.Repair, o Outcome) {
	d := h.deleting[t.String()]
	delete(h.deleting, t.String())
	d.deleting = false
	d.OnDeleted(t, o)
}

// keysPerRead is well below the number of keys at which the Merger reads a whole table instead.
const keysPerRead = 2000

// KeyList is a compact list of the values of keys. Each value is in the form of fold.AppendBytes.
type KeyList []byte

// Add appends keys.
func (k *KeyList) Add(keys [][]string) {
	for _, text := range slices.Concat(keys...) {
		*k = fold.AppendBytes(*k, []byte(text))
	}
}

// Take removes as many keys of a width as one read can have, and returns them.
func (k *KeyList) Take(columns int) (keys [][]string) {
	const maxBytes = 1 << 20
	for before := len(*k); len(*k) > 0 && len(keys) < keysPerRead && before-len(*k) < maxBytes; {
		key := make([]string, columns)
		for i := range key {
			var text []byte
			text, *k = fold.CutBytes(*k)
			key[i] = string(text)
		}
		keys = append(keys, key)
	}
	return keys
}
