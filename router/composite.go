package router

import (
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router/format"
)

// compositeColumn is a column whose values may be older or newer than the known definition of a composite type in
// it. ALTER TYPE adds, drops and renames attributes without any message in the stream. Values have no attribute
// names; at most their number of fields differs.
type compositeColumn struct {
	column  int
	altered checkpoint.XID // the newest transaction that altered the type, zero for none
	// known encodes a value with the known definition. It falls back to other if the number of fields differs.
	known format.Append
	// other encodes values that are older than the definition. The names could be wrong for them, so it writes
	// PostgreSQL's text. It fails if a Connect schema declares a struct.
	other format.Append
}

// chunkTime identifies a snapshot chunk.
type chunkTime struct {
	at   time.Time
	xmin checkpoint.XID
}

// addComposite registers the column at an index if its type contains a composite type.
func (r *Router) addComposite(p *tablePlan, at int, t *format.Type) {
	altered, composite := t.LastAltered()
	if !composite {
		return
	}
	c := compositeColumn{column: at, altered: altered, other: r.enc.Plain(nil)}
	if r.o.Debezium != nil && r.o.Debezium.Schemas {
		c.other = func(dst, _ []byte) ([]byte, error) { return dst, format.ErrFieldCount }
	}
	object := p.columns[at].append
	if p.columns[at].redacted != nil { // this encoder handles old values itself, and never writes raw text
		c.known, c.other = object, object
		p.composites = append(p.composites, c)
		return
	}
	if r.hides() && t.DroppedAfter(format.Written{}) {
		// A dropped attribute has no type any more. It may have held rows with hidden columns.
		c.other = r.enc.WithoutNestedRows(t, c.other)
		p.columns[at].redacted = func(dst, text []byte) ([]byte, error) {
			if _, err := p.columns[at].append(nil, text); errors.Is(err, format.ErrWithheld) {
				return dst, err
			}
			return append(dst, text...), nil
		}
	}
	c.known = func(dst, text []byte) ([]byte, error) {
		out, err := object(dst, text)
		if errors.Is(err, format.ErrFieldCount) {
			return c.other(dst, text)
		}
		return out, err
	}
	p.columns[at].append = c.known
	p.composites = append(p.composites, c)
}

// compositePlan prepares p for the change c. It returns a new plan if the types have changed.
//
// A value is encoded with the current definition only if its XID is newer than the one that altered the type. The
// altering transaction itself may have written before its ALTER TYPE. One case goes undetected: a newer transaction
// ends before a long one alters the type, is read afterwards, and has the same number of fields.
//
// Snapshot rows match the current definition if their MVCC snapshot saw the last ALTER TYPE.
func (r *Router) compositePlan(p *tablePlan, c *replication.Change) (*tablePlan, error) {
	r.last = p
	defer func() { r.enc.Written = r.written(c) }()
	at := checkpoint.LSN(math.MaxUint64) // a chunk is newer than any earlier type lookup
	switch {
	case c.Txn != nil:
		at = c.Txn.CommitLSN
	case p.typesRead == chunkTime{c.Read.Time, c.Read.Xmin}:
		return p, nil
	}
	p, err := r.refreshPlan(p, c, at)
	if err != nil {
		return nil, fmt.Errorf("plan records of %s.%s: %w", c.Relation.Schema, c.Relation.Name, err)
	}
	var by checkpoint.XID // the definition applies if the ALTER TYPE is older than this
	if c.Read != nil {
		p.typesRead, by = chunkTime{c.Read.Time, c.Read.Xmin}, c.Read.Xmin
	} else {
		by = c.Txn.XID
	}
	for i := range p.composites {
		column := &p.composites[i]
		form := column.known
		if !column.altered.IsZero() && by <= column.altered {
			form = column.other
		}
		p.columns[column.column].append = form
	}
	return p, nil
}

// refreshPlan returns p if the types are still valid at the LSN at. Otherwise it discards all plans and returns a
// new one.
func (r *Router) refreshPlan(p *tablePlan, c *replication.Change, at checkpoint.LSN) (*tablePlan, error) {
	if r.o.TypesAt == nil {
		return p, nil
	}
	changed, err := r.o.TypesAt(at)
	if err != nil || !changed {
		return p, err
	}
	clear(r.plans)
	clear(r.readPlans)
	if p, err = r.newPlan(c); err != nil {
		return nil, err
	}
	if c.Read != nil {
		r.readPlans[p.rel.OID] = p
	} else {
		r.plans[p.rel.OID] = p
	}
	r.last = p
	return p, nil
}
