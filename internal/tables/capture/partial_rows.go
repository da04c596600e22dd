package capture

import (
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"strings"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/tables/stale"
	"github.com/walrelay/walrelay/replication"
)

const (
	// maxPartialRows keeps a table's mark at about 3 kB.
	maxPartialRows = 256
	// otherRows stands for further rows, and for those without a key. No single record ends it.
	otherRows = " more"
)

// recordKey is router.Router.RecordKey.
type recordKey = func(*replication.Change) ([]byte, error)

// PartialRows lists the rows that are dead letters or lack a value, in a mark of their table. A whole record or a delete
// takes a row off the list. It starts no repair, because the row would fail again.
type PartialRows struct {
	parts
	onAdd      func(table string)
	marked     map[string]bool      // the tables that may have the mark
	unreadable map[uint32]time.Time // see unreadablePause
}

func newPartialRows(p parts, onAdd func(table string)) *PartialRows {
	r := &PartialRows{parts: p, onAdd: onAdd, marked: map[string]bool{}, unreadable: map[uint32]time.Time{}}
	for table, m := range p.members.All() {
		if slices.ContainsFunc(m.Marks, stale.PartialRows.Is) {
			r.marked[table] = true
		}
	}
	return r
}

// Add lists the row of c. Events have a ledger of their own.
func (r *PartialRows) Add(c *replication.Change, keyOf recordKey) {
	rel := c.Relation
	if r.detector.IsOutbox(rel) {
		return
	}
	table, id := rel.Schema+"."+rel.Name, rowID(*c, keyOf)
	r.onAdd(table)
	if !r.marked[table] {
		r.marked[table] = true
		r.o.Logger.Warn().Str("table", table).Str("hint", stale.Mark{Remedy: stale.WholeRows}.Hint(table)).
			Msg("the topic lacks a row's last change or a value; the status warns until the row is whole")
	}
	list := r.listed(table)
	if !strings.Contains(list, id) && strings.Count(list, " ") >= maxPartialRows {
		id = otherRows
	}
	if !strings.Contains(list, id) {
		r.store(table, rel.OID, list+id)
	}
}

// Sent is for a change or a row that has become a record. trimmed means that its new row has lost a value on the way.
func (r *PartialRows) Sent(c *replication.Change, trimmed bool, keyOf recordKey) {
	if trimmed {
		r.Add(c, keyOf)
	}
	if len(r.marked) == 0 || c.Relation == nil || !r.marked[c.Relation.Schema+"."+c.Relation.Name] {
		return
	}
	hasOldRow := len(c.Old) > 0 && !c.OldIsKey
	hasValues := hasOldRow || !r.lacksValue(c)
	id, old := rowID(*c, keyOf), *c
	old.New = nil
	if former := rowID(old, keyOf); former != id {
		wasListed := r.remove(c.Relation, former)
		if wasListed && !hasValues { // UPDATE a SET id = 2: consumers take the large values from the former key
			r.Add(c, keyOf)
		}
	}
	if hasValues && !trimmed {
		r.remove(c.Relation, id)
	}
}

// remove takes a row off the list, and reports whether it was there.
func (r *PartialRows) remove(rel *replication.Relation, id string) bool {
	if id == otherRows {
		return false
	}
	table := rel.Schema + "." + rel.Name
	list := r.listed(table)
	if !strings.Contains(list, id) {
		return false
	}
	r.store(table, rel.OID, strings.ReplaceAll(list, id, ""))
	return true
}

// listed leaves out a mark that a read of the whole table is about to end. That read lists its rows anew.
func (r *PartialRows) listed(table string) (list string) {
	for _, mark := range stale.PartialRows.Pending(r.members.Member(table)) {
		list += string(mark.Subject)
	}
	return list
}

func (r *PartialRows) store(table string, oid uint32, list string) {
	mark := stale.Mark{Kind: stale.PartialRows, Subject: stale.Subject(list), Remedy: stale.WholeRowsOrAccept}
	if strings.Contains(list, otherRows) {
		mark.Remedy = stale.WholeRowsUnlisted
	}
	if list != "" {
		r.members.MarkStale(table, oid, mark, "rows of "+table+" are dead letters, or lack a value in the topic")
	}
	r.members.RemoveMarks(table, func(m checkpoint.StaleMark) bool {
		return stale.PartialRows.Is(m) && !m.Repairing && !mark.Is(m)
	})
}

// rowID returns a space and a hash of the record key of c's new row, or else of its old row. So the checkpoint shows
// nothing that a mask hides.
func rowID(c replication.Change, keyOf recordKey) string {
	if len(c.New) == 0 {
		c.New = c.Old
	}
	var key []byte
	var err error
	if len(c.New) > 0 {
		key, err = keyOf(&c)
	} else if c.Read != nil && c.Read.Repair != nil {
		key = c.Read.Repair.Key
	}
	if err != nil || key == nil { // the dead letter has that error
		return otherRows
	}
	hash := sha256.Sum256(key)
	return " " + hex.EncodeToString(hash[:6])
}
