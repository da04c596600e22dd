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
	Done ChangeID
	// Dead lists the dead-lettered changes from Done on, in order.
	Dead []ChangeID
	// DoneAt and DeadAt are the places of Done and Dead, which identify those rows when they are resent with another
	// seq. DeadAt is empty, or as long as Dead.
	DoneAt Place
	DeadAt []Place
	// Skipped lists the ranges that an operator skipped, in order. None of their changes was delivered.
	Skipped []ChangeRange
	// Tables are those whose rows are marked, by OID.
	Tables map[uint32]AfterTable
}

// ChangeRange is the half-open range of changes [From, To).
type ChangeRange struct {
	From, To ChangeID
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
	From   ChangeID
	FromAt Place // of From, if known
	// KeptBelow, if not 0, is the next xid at the time when marking was configured for an outbox that ran without it.
	KeptBelow XID
	// Key holds the column names for Rows; nil if Rows is empty.
	Key []string
	// Rows are the keys of rows that a snapshot delivered and that are not marked yet. The
	// stream does not send them again.
	Rows [][]string
}

// appendAfter appends a in the form of afterRecord.
func appendAfter(dst []byte, a *After) []byte {
	dst = append(dst, '{')
	dst = field(dst, "done", a.Done, appendChangeID)
	dst = optionalPlace(dst, "done_at", a.DoneAt)
	dst = optionalList(dst, "dead", a.Dead, appendChangeID)
	dst = optionalList(dst, "dead_at", a.DeadAt, appendPlace)
	dst = optionalList(dst, "skipped", a.Skipped, appendChangeRange)
	dst = appendMap(appendName(dst, "tables"), a.Tables, appendOID, appendAfterTable)
	return append(dst, '}')
}

func appendAfterTable(dst []byte, t AfterTable) []byte {
	dst = append(dst, '{')
	dst = field(dst, "from", t.From, appendChangeID)
	dst = optionalPlace(dst, "from_at", t.FromAt)
	dst = optional(dst, "kept_below", t.KeptBelow, appendNumber)
	if len(t.Rows) > 0 {
		dst = field(dst, "key", t.Key, appendKey)
	}
	dst = optionalList(dst, "rows", t.Rows, appendKey)
	return append(dst, '}')
}

func appendChangeRange(dst []byte, s ChangeRange) []byte {
	return appendList(dst, []ChangeID{s.From, s.To}, appendChangeID)
}

func appendChangeID(dst []byte, c ChangeID) []byte {
	dst = append(dst, '"')
	dst = AppendHeader(dst, c.CommitLSN, c.Seq)
	return append(dst, '"')
}

type afterRecord struct {
	Done    *string                      `json:"done"`
	Dead    []string                     `json:"dead"`
	DoneAt  jsonPlace                    `json:"done_at"`
	DeadAt  []jsonPlace                  `json:"dead_at"`
	Skipped [][]string                   `json:"skipped"`
	Tables  map[string]*afterTableRecord `json:"tables"`
}

type afterTableRecord struct {
	From   *string   `json:"from"`
	FromAt jsonPlace `json:"from_at"`
	Kept   XID       `json:"kept_below"`
	Key    jsonKey   `json:"key"`
	Rows   []jsonKey `json:"rows"`
}

// after decodes the output of appendAfter. It returns nil if r is nil.
func (r *afterRecord) after() (*After, error) {
	if r == nil {
		return nil, nil
	}
	bad := func(err error) (*After, error) { return nil, fmt.Errorf(`"after": %w`, err) }
	var a After
	var err error
	if a.Done, err = changeID(r.Done); err != nil {
		return bad(err)
	}
	a.DoneAt = Place(r.DoneAt)
	if len(r.DeadAt) > 0 && len(r.DeadAt) != len(r.Dead) {
		return bad(errors.New(`"dead_at" and "dead" differ in length`))
	}
	for _, p := range r.DeadAt {
		a.DeadAt = append(a.DeadAt, Place(p))
	}
	for i := range r.Dead {
		id, err := changeID(&r.Dead[i])
		if err != nil {
			return bad(err)
		}
		if n := len(a.Dead); n > 0 && !a.Dead[n-1].Before(id) {
			return bad(errors.New(`"dead" is not in the order of the changes`))
		}
		a.Dead = append(a.Dead, id)
	}
	for _, pair := range r.Skipped {
		if len(pair) != 2 {
			return bad(fmt.Errorf(`"skipped" has an entry of %d positions`, len(pair)))
		}
		var s ChangeRange
		if s.From, err = changeID(&pair[0]); err == nil {
			s.To, err = changeID(&pair[1])
		}
		if err != nil {
			return bad(err)
		}
		if n := len(a.Skipped); !s.From.Before(s.To) || n > 0 && s.From.Before(a.Skipped[n-1].To) {
			return bad(errors.New(`"skipped" is not in the order of the changes`))
		}
		a.Skipped = append(a.Skipped, s)
	}
	if len(r.Tables) > 0 {
		a.Tables = make(map[uint32]AfterTable, len(r.Tables))
	}
	for name, t := range r.Tables {
		oid, err := parseOID(name)
		if err != nil || t == nil {
			return bad(fmt.Errorf("table %s is not an OID, or null", quote(name)))
		}
		table := AfterTable{FromAt: Place(t.FromAt), KeptBelow: t.Kept, Key: t.Key.key()}
		if table.From, err = changeID(t.From); err != nil {
			return bad(err)
		}
		if table.Rows, err = keysOf(t.Rows); err != nil {
			return bad(err)
		}
		if len(table.Rows) == 0 {
			table.Key, table.Rows = nil, nil // Key is only meaningful with Rows
		} else if len(table.Key) == 0 {
			return bad(fmt.Errorf("table %s has rows and no key", quote(name)))
		}
		for _, row := range table.Rows {
			if len(row) != len(table.Key) {
				return bad(fmt.Errorf("table %s has a row with %d columns, but its key has %d",
					quote(name), len(row), len(table.Key)))
			}
		}
		a.Tables[oid] = table
	}
	return &a, nil
}

// changeID reads what appendChangeID wrote.
func changeID(s *string) (ChangeID, error) {
	if s == nil {
		return ChangeID{}, errors.New("a position is missing")
	}
	commit, seq, snapshot, err := ParseHeader(*s)
	if err != nil {
		return ChangeID{}, err
	}
	if snapshot {
		return ChangeID{}, fmt.Errorf("position %s belongs to a snapshot row", quote(*s))
	}
	return ChangeID{CommitLSN: commit, Seq: seq}, nil
}
