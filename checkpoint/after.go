package checkpoint

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
)

// ChangeID permanently identifies a change by the commit LSN of its source transaction and its index in it. The
// zero value sorts before every change.
type ChangeID struct {
	CommitLSN LSN
	Seq       uint64
}

// Compare orders changes as the stream delivers them; it returns -1, 0 or 1.
func (c ChangeID) Compare(o ChangeID) int {
	return cmp.Or(c.CommitLSN.Compare(o.CommitLSN), cmp.Compare(c.Seq, o.Seq))
}

// Before reports whether c comes before o.
func (c ChangeID) Before(o ChangeID) bool { return c.Compare(o) < 0 }

// IsZero reports whether c is before every change.
func (c ChangeID) IsZero() bool { return c == ChangeID{} }

// String returns the "position" header of the change's records.
func (c ChangeID) String() string { return string(AppendHeader(nil, c.CommitLSN, c.Seq)) }

// Next returns the first change that is not delivered at p.
func (p Position) Next() ChangeID {
	if p.Cut.IsZero() {
		return ChangeID{CommitLSN: p.LSN}
	}
	return ChangeID{CommitLSN: p.Cut.CommitLSN, Seq: p.Cut.Changes}
}

// After is the restart state for outbox rows that are marked or deleted after delivery (outbox[].after). The slot
// is only confirmed as far as rows are marked, so the stream sends the others again. A resent row that was
// delivered before the restart must be marked, unless After excludes it.
//
// After is written in every position record, so the caller must keep it small.
type After struct {
	// Done is the position before which no row needs marking.
	Done ChangeID `json:"done"`
	// Dead lists the dead-lettered changes from Done on, in order.
	Dead []ChangeID `json:"dead,omitempty"`
	// DoneAt and DeadAt are the places of Done and Dead, which identify those rows when they are resent with another
	// seq. DeadAt is empty, or as long as Dead.
	DoneAt Place   `json:"done_at,omitzero"`
	DeadAt []Place `json:"dead_at,omitempty"`
	// Skipped lists the ranges that an operator skipped, in order. None of their changes was delivered.
	Skipped []ChangeRange `json:"skipped,omitempty"`
	// Tables are those whose rows are marked, by OID.
	Tables map[uint32]AfterTable `json:"tables"`
}

// ChangeRange is the half-open range of changes [From, To). It is stored as a pair, unless it is embedded.
type ChangeRange struct {
	From ChangeID `json:"from"`
	To   ChangeID `json:"to"`
}

// Has reports whether c is in the range.
func (s ChangeRange) Has(c ChangeID) bool { return !c.Before(s.From) && c.Before(s.To) }

// Moved returns the state after an operator moved the position. It returns nil if a is nil.
//
// After a move forward, the skipped changes were not delivered. They must not be marked if the stream resends them
// along with earlier rows. After a move back, all later changes are delivered again, whatever happened to them
// before.
func (a *After) Moved(was, to Position) *After {
	if a == nil {
		return nil
	}
	old, next := was.Next(), to.Next()
	m := *a
	switch old.Compare(next) {
	case -1:
		m.Skipped = append(slices.Clone(a.Skipped), ChangeRange{old, next})
	case 1:
		if next.Before(a.Done) {
			m.Done, m.DoneAt = next, Place{}
		}
		m.Dead, m.DeadAt, m.Skipped, m.Tables = nil, nil, nil, maps.Clone(a.Tables)
		if n, _ := slices.BinarySearchFunc(a.Dead, next, ChangeID.Compare); n > 0 {
			m.Dead, m.DeadAt = slices.Clone(a.Dead[:n]), slices.Clone(a.DeadAt[:min(n, len(a.DeadAt))])
		}
		for _, s := range a.Skipped {
			if s.To = earlier(s.To, next); s.From.Before(s.To) {
				m.Skipped = append(m.Skipped, s)
			}
		}
		for oid, t := range m.Tables {
			if next.Before(t.From) {
				t.From, t.FromAt = next, Place{}
				m.Tables[oid] = t
			}
		}
	}
	return &m
}

func earlier(a, b ChangeID) ChangeID {
	if b.Before(a) {
		return b
	}
	return a
}

// AfterTable is the part of After for one table.
type AfterTable struct {
	// From is where marking starts. Earlier rows were delivered before marking was configured, or not at all.
	From   ChangeID `json:"from"`
	FromAt Place    `json:"from_at,omitzero"` // of From, if known
	// KeptBelow, if not 0, is the next xid at the time when marking was configured for an outbox that ran without it.
	KeptBelow XID `json:"kept_below,omitzero"`
	// Key holds the column names for Rows; nil if Rows is empty.
	Key []string `json:"key,omitempty"`
	// Rows are the keys of rows that a snapshot delivered and that are not marked yet. The
	// stream does not send them again.
	Rows [][]string `json:"rows,omitempty"`
}

// finishDecoding returns an error if walrelay cannot have written a. Empty lists become nil.
func (a *After) finishDecoding() error {
	if len(a.DeadAt) > 0 && len(a.DeadAt) != len(a.Dead) {
		return errors.New(`"dead_at" and "dead" differ in length`)
	}
	for i := 1; i < len(a.Dead); i++ {
		if !a.Dead[i-1].Before(a.Dead[i]) {
			return errors.New(`"dead" is not in the order of the changes`)
		}
	}
	var end ChangeID
	for _, s := range a.Skipped {
		if s.From.Before(end) || !s.From.Before(s.To) {
			return errors.New(`"skipped" is not in the order of the changes`)
		}
		end = s.To
	}
	for oid, t := range a.Tables {
		if len(t.Rows) == 0 {
			t.Key, t.Rows = nil, nil // Key is only meaningful with Rows
			a.Tables[oid] = t
		} else if len(t.Key) == 0 {
			return fmt.Errorf("table %d has rows and no key", oid)
		}
		for _, row := range t.Rows {
			if len(row) != len(t.Key) {
				return fmt.Errorf("table %d has a row with %d columns, but its key has %d", oid, len(row), len(t.Key))
			}
		}
	}
	a.Dead, a.DeadAt, a.Skipped = nilIfEmpty(a.Dead), nilIfEmpty(a.DeadAt), nilIfEmpty(a.Skipped)
	a.Tables = nilIfEmptyMap(a.Tables)
	return nil
}

// parseChangeID reads what ChangeID.String returns.
func parseChangeID(s string) (ChangeID, error) {
	commit, seq, snapshot, err := ParseHeader(s)
	if err != nil {
		return ChangeID{}, err
	}
	if snapshot {
		return ChangeID{}, fmt.Errorf("position %s belongs to a snapshot row", quote(s))
	}
	return ChangeID{CommitLSN: commit, Seq: seq}, nil
}
