package router

import (
	"fmt"
	"math"
	"slices"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router/format"
)

// Every table has a row type. Another table's column may use it, directly or inside an array, composite, domain or
// range. Columns hidden by Options.Columns must be hidden there too. So the type is replaced by one that encodes
// values without them.
//
// Like tables, row types are matched by OID first. The rules therefore also apply to renamed tables and to
// partitions.

// redactType returns a column's type with its hidden fields removed or masked. redacted reports whether it has any.
// If so, a nil type means that the whole column must be excluded.
func (r *Router) redactType(oid uint32, t *format.Type) (out *format.Type, redacted bool, err error) {
	if !r.hides() || oid < format.FirstUserOID {
		return t, false, nil
	}
	if t == nil {
		t = &format.Type{OID: oid}
	}
	holds, err := r.hasHiddenFields(t)
	if err != nil || !holds {
		return t, false, err
	}
	out, err = r.guardType(t)
	return out, true, err
}

// hasHiddenFields reports whether values of a type may contain rows with hidden columns.
func (r *Router) hasHiddenFields(t *format.Type) (bool, error) {
	if t == nil {
		return false, nil
	}
	switch t.Kind {
	case format.KindUnknown:
		return t.OID >= format.FirstUserOID, nil
	case format.KindArray, format.KindRange, format.KindMultirange:
		return r.hasHiddenFields(t.Elem)
	case format.KindDomain:
		return r.hasHiddenFields(t.Base)
	case format.KindComposite:
		rules, err := r.rowRules(t)
		if rules != nil || err != nil {
			return true, err
		}
		for _, f := range t.Fields {
			if holds, err := r.hasHiddenFields(f.Type); holds || err != nil {
				return true, err
			}
		}
	}
	return false, nil
}

// rowRules returns the hidden columns of the table whose row type is t, or nil.
func (r *Router) rowRules(t *format.Type) (*ColumnOptions, error) {
	name := t.Schema + "." + t.Name
	if r.guards == nil || t.Row.Relation == 0 {
		if o, ok := r.entryOf(name); ok {
			return &o, nil
		}
		return nil, nil
	}
	g := r.guardOf(t.Row.Relation, name, t.Row.Related)
	if g == nil {
		if r.retiredOf(t.Row.Relation, t.Row.Related) != nil {
			return &ColumnOptions{}, nil // a guarded type leaves out the fields of dropped columns
		}
		return nil, nil
	}
	rules := g.hidden
	for i, a := range t.Row.Attributes { // the type may be newer than the names in Options.Columns
		if !a.Dropped {
			rules = rules.with(a.Name, g.ruleAt(i, a.Name))
		}
	}
	if len(g.numbered) > 0 && len(t.Row.Attributes) > 0 {
		return &rules, nil
	}
	rel := &replication.Relation{OID: t.Row.Relation, Schema: t.Schema, Name: t.Name}
	for _, f := range t.Fields {
		rel.Columns = append(rel.Columns, replication.Column{Name: f.Name, TypeOID: f.Type.OID, TypeMod: f.Mod})
	}
	return &rules, g.admit(rel, g.rows)
}

// guardType replaces all composite types in t with guarded ones. It returns nil if values of t must be excluded
// entirely.
func (r *Router) guardType(t *format.Type) (*format.Type, error) {
	guarded := *t
	var err error
	switch t.Kind {
	case format.KindUnknown:
		guarded.Guarded = t.OID >= format.FirstUserOID
	case format.KindRange, format.KindMultirange:
		// Range bounds have their own quoting. Ranges of such rows are rare, so exclude them.
		if holds, err := r.hasHiddenFields(t.Elem); holds || err != nil {
			return nil, err
		}
	case format.KindArray:
		guarded.Elem, err = r.guardType(t.Elem)
		if guarded.Elem == nil {
			return nil, err
		}
	case format.KindDomain:
		guarded.Base, err = r.guardType(t.Base)
		if guarded.Base == nil {
			return nil, err
		}
	case format.KindComposite:
		err = r.guardFields(&guarded)
	}
	return &guarded, err
}

// guardFields marks the hidden attributes of a composite type, and sets Fields to those that are not excluded.
func (r *Router) guardFields(t *format.Type) error {
	rules, err := r.rowRules(t)
	if err != nil {
		return err
	}
	attributes := slices.Clone(t.Row.Attributes)
	if attributes == nil {
		for _, f := range t.Fields {
			attributes = append(attributes, format.Attribute{Field: f})
		}
	}
	t.Guarded, t.Row.Attributes, t.Fields = true, attributes, nil
	for i := range attributes {
		a := &attributes[i]
		switch mask, masked := rules.mask(a.Name); {
		case a.Dropped:
			continue
		case rules.omits(a.Name):
			a.Exclude = true
		case masked:
			a.Mask, a.Type, a.Mod = &mask, nil, format.NoMod
		default:
			if a.Type, err = r.guardType(a.Type); err != nil {
				return err
			}
			a.Exclude = a.Type == nil
		}
		if !a.Exclude {
			t.Fields = append(t.Fields, a.Field)
		}
	}
	return nil
}

// redactedText returns an encoder for the visible text of a redacted type, which is its JSON. For an unknown type
// it returns the raw text, provided that encode accepts it.
func redactedText(t *format.Type, encode format.Append) format.Append {
	if t.Underlying().Kind != format.KindUnknown {
		return encode
	}
	return func(dst, text []byte) ([]byte, error) {
		if _, err := encode(nil, text); err != nil {
			return dst, err
		}
		return append(dst, text...), nil
	}
}

// keepsDistinct reports whether different values of t stay different after redaction.
func keepsDistinct(t *format.Type) bool {
	if t == nil {
		return true // a masked field
	}
	for _, a := range t.Row.Attributes {
		if a.Exclude || a.Mask != nil && !a.Mask.KeepsDistinct() || !keepsDistinct(a.Type) {
			return false
		}
	}
	return keepsDistinct(t.Elem) && keepsDistinct(t.Base)
}

// written returns when a change's values were written. That determines which fields a row value has.
func (r *Router) written(c *replication.Change) format.Written {
	switch {
	case c.Read != nil && !c.Read.Xmin.IsZero():
		return format.Written{XID: c.Read.Xmin}
	case c.Txn != nil && r.o.CatalogXmin != nil:
		return format.Written{XID: r.o.CatalogXmin(), LSN: c.LSN}
	}
	return format.Written{XID: math.MaxUint64} // read from the tables, so as current as the types
}

// planRedaction plans the outbox columns that contain rows with hidden fields. Events treat those columns as JSON.
// It returns the type lookup for the outbox plan.
func (r *Router) planRedaction(p *tablePlan) (func(oid uint32) (*format.Type, error), error) {
	asJSON := map[uint32]bool{}
	for i, c := range p.rel.Columns {
		t, err := r.typeOf(c.TypeOID)
		if err != nil {
			return nil, fmt.Errorf("look up the type of column %s: %w", c.Name, err)
		}
		t, redacted, err := r.redactType(c.TypeOID, t)
		if err != nil {
			return nil, err
		}
		if _, composite := t.LastAltered(); !redacted && (!composite || !r.hides()) {
			continue
		}
		if p.columns == nil {
			p.columns = make([]columnPlan, len(p.rel.Columns))
		}
		if t == nil {
			p.columns[i].excluded = true
			continue
		}
		plain := r.enc.Plain(t)
		if !redacted { // ALTER TYPE can add such a field at any time
			p.columns[i].append = plain
			r.addComposite(p, i, t)
			continue
		}
		p.columns[i] = columnPlan{append: plain, redacted: redactedText(t, plain)}
		if _, composite := t.LastAltered(); composite {
			p.composites = append(p.composites, compositeColumn{column: i, known: plain, other: plain})
			asJSON[c.TypeOID] = true
		}
	}
	return func(oid uint32) (*format.Type, error) {
		if asJSON[oid] {
			return format.Builtin(pgtype.JSONOID), nil
		}
		return r.typeOf(oid)
	}, nil
}

// redactRow returns an outbox row with the columns found by planRedaction redacted.
func (p *tablePlan) redactRow(row replication.Tuple) (replication.Tuple, error) {
	if p.columns == nil {
		return row, nil
	}
	redacted := slices.Clone(row)
	for i := range redacted {
		switch c := &p.columns[i]; {
		case redacted[i].Kind != replication.ValueText:
		case c.excluded:
			redacted[i] = replication.Value{Kind: replication.ValueNull}
		case c.redacted != nil:
			text, err := c.redacted(nil, row[i].Text)
			if err != nil {
				return nil, &RouteError{Reason: ReasonEncode, Detail: fmt.Sprintf(
					"column %q: %v", p.rel.Columns[i].Name, err)}
			}
			redacted[i].Text = text
		}
	}
	return redacted, nil
}

// Partition records that a table is or was a partition of root. Columns hidden in either are then hidden in both.
// Rows can arrive under either name, depending on the publication and on ATTACH and DETACH. Call it before routing
// their rows.
func (r *Router) Partition(oid, root uint32) {
	if !r.hides() || oid == root || slices.Contains(r.related[oid], root) {
		return
	}
	if r.related == nil {
		r.related = map[uint32][]uint32{}
	}
	r.related[oid] = append(r.related[oid], root)
	r.related[root] = append(r.related[root], oid)
	for _, table := range []uint32{oid, root} {
		delete(r.plans, table)
		delete(r.readPlans, table)
	}
	r.last = nil
}

// loadAncestors looks up a table's partition ancestors once. Later ones are added through Partition.
func (r *Router) loadAncestors(oid uint32) error {
	if r.o.Ancestors == nil || r.ancestorsLoaded[oid] {
		return nil
	}
	above, err := r.o.Ancestors(oid)
	if err != nil {
		return err
	}
	for _, root := range above {
		r.Partition(oid, root)
	}
	if r.ancestorsLoaded == nil {
		r.ancestorsLoaded = map[uint32]bool{}
	}
	r.ancestorsLoaded[oid] = true
	return nil
}

// guardOf returns a table's guard, found by OID or by name, or nil if nothing is hidden. It merges in the rules of
// the tables in above, and of those linked by Partition.
func (r *Router) guardOf(oid uint32, name string, above []uint32) *guard {
	g := r.guards[oid]
	if o, ok := r.entryOf(name); ok {
		if g == nil {
			g = newGuard(o, nil)
			r.guards[oid] = g
		}
		if c := g.catalog; g.layout != nil && (c == nil || c.Schema+"."+c.Name != name) {
			o = g.hidden.Merge(o) // it had another entry's name for a while
		}
		g.hidden = o
	}
	for _, other := range slices.Concat(above, r.related[oid]) {
		up := r.guards[other]
		switch {
		case up == nil || other == oid:
		case g == nil:
			g = newGuard(up.hidden, up.catalog)
			r.guards[oid], g.dropped = g, up.dropped
		default:
			g.hidden, g.dropped = g.hidden.Merge(up.hidden), g.dropped || up.dropped
			if g.catalog == nil {
				g.catalog = up.catalog
			}
		}
	}
	return g
}
