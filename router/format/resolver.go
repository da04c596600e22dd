package format

import "slices"

// Resolver builds the Types of one database from catalog rows. It does no I/O: the caller calls Missing, runs
// TypesQuery and passes the rows to Add. It is not safe for concurrent use, but the Types that it returns may be
// shared.
//
// The catalog shows the present, while the stream shows the past. These properties still hold:
//   - An OID refers to the same type as long as the type exists.
//   - A dropped type may still be known from a TYPE message (Learn). Otherwise its values are encoded as text.
//   - The last transaction that altered a composite type is known (Type.Altered), and a value with a different
//     number of fields is detected (ErrFieldCount).
//
// The zero Resolver is ready for use and knows the built-in types.
type Resolver struct {
	rows  map[uint32]TypeRow
	hints map[uint32]hint
	types map[uint32]*Type // built from rows and hints; cleared when those change
}

// hint is the content of a TYPE message.
type hint struct{ schema, name string }

// Missing returns the unknown OIDs among oids, without duplicates, for use with TypesQuery. A type that is not in
// the catalog stays missing, so the caller should avoid querying it for every row.
func (r *Resolver) Missing(oids []uint32) []uint32 {
	var missing []uint32
	asked := make(map[uint32]bool, len(oids))
	for _, oid := range oids {
		if _, known := r.rows[oid]; known || asked[oid] || Builtin(oid) != nil {
			continue
		}
		asked[oid] = true
		missing = append(missing, oid)
	}
	return missing
}

// Add adds catalog rows, replacing those with the same OID. It reports whether anything changed. If so, previously
// returned Types and everything built from them may be stale.
func (r *Resolver) Add(rows ...TypeRow) (changed bool) {
	if r.rows == nil {
		r.rows = make(map[uint32]TypeRow, len(rows))
	}
	for _, row := range rows {
		if old, ok := r.rows[row.OID]; ok && old.equal(row) {
			continue
		}
		r.rows[row.OID] = row
		changed = true
	}
	if changed {
		// Types point to each other, so one change may affect any of them.
		clear(r.types)
	}
	return changed
}

// Learn records a pgoutput TYPE message. PostgreSQL sends one before the RELATION message for each column type with
// an OID of 10000 or more. For a domain it has the domain's OID but the schema and name of the underlying type. The
// schema pg_catalog is sent as "".
//
// The message is used only for types without a catalog row. It dates from the change, so it helps if the type was
// dropped later. The result is as for Add.
func (r *Resolver) Learn(oid uint32, schema, name string) (changed bool) {
	h := hint{schema: schema, name: name}
	if r.hints[oid] == h {
		return false
	}
	if r.hints == nil {
		r.hints = make(map[uint32]hint)
	}
	r.hints[oid] = h
	if _, known := r.rows[oid]; known {
		return false
	}
	clear(r.types)
	return true
}

// Composites returns the OIDs of all added composite types. ALTER TYPE can change these while their values are in
// flight.
func (r *Resolver) Composites() []uint32 {
	var oids []uint32
	for oid, row := range r.rows {
		if row.Class == 'c' {
			oids = append(oids, oid)
		}
	}
	return oids
}

// Type returns the type with this OID, never nil. An unknown OID yields KindUnknown. The same OID yields the same
// pointer until Add or Learn reports a change.
func (r *Resolver) Type(oid uint32) *Type {
	if r.types == nil {
		r.types = make(map[uint32]*Type)
	}
	return r.build(oid, nil)
}

// build builds a type and its components. parents holds the OIDs under construction. PostgreSQL rejects a type that
// contains itself, but rows read at different times could form a cycle. The inner type is then unknown, so Types
// never form a cycle.
func (r *Resolver) build(oid uint32, parents []uint32) *Type {
	if t := Builtin(oid); t != nil {
		return t
	}
	if t, ok := r.types[oid]; ok {
		return t
	}
	row, ok := r.rows[oid]
	if !ok {
		t := r.buildHint(oid)
		r.types[oid] = t
		return t
	}
	t := &Type{OID: oid, Name: row.Name, Schema: row.Schema, Delim: row.Delim}
	if slices.Contains(parents, oid) {
		return t
	}
	parents = append(parents, oid)
	switch {
	case row.Elem != 0:
		t.Kind, t.Elem = KindArray, r.build(row.Elem, parents)
	case row.Class == 'c':
		t.Kind, t.Altered = KindComposite, row.Altered
		for _, f := range row.Fields {
			t.Fields = append(t.Fields, r.buildField(f, parents))
		}
		t.Row = r.buildRow(row.Row, parents)
	case row.Class == 'd':
		t.Kind, t.Base, t.Mod, t.Dimensions = KindDomain, r.build(row.Base, parents), row.Mod, row.Row.Dimensions
	default:
		t.Kind, t.Labels = simpleKind(row), row.Labels
		if row.Row.Bounds != 0 {
			t.Elem = r.build(row.Row.Bounds, parents)
		}
	}
	r.types[oid] = t
	return t
}

func (r *Resolver) buildField(row FieldRow, parents []uint32) Field {
	return Field{Name: row.Name, Type: r.build(row.OID, parents), Mod: row.Mod, Dimensions: row.Dimensions}
}

// simpleKind returns the kind of a type without components. hstore has no fixed OID or schema. Its name is reliable
// enough, because only a superuser can create a base type, from C functions.
func simpleKind(row TypeRow) Kind {
	switch {
	case row.Class == 'b' && row.Name == "hstore":
		return KindHstore
	case row.Class == 'b':
		return KindBase
	case row.Class == 'e':
		return KindEnum
	case row.Class == 'r':
		return KindRange
	case row.Class == 'm':
		return KindMultirange
	}
	return KindUnknown
}

// buildHint builds a type that has no catalog row.
func (r *Resolver) buildHint(oid uint32) *Type {
	h := r.hints[oid]
	t := &Type{OID: oid, Name: h.name, Schema: h.schema, Delim: ','}
	if h.schema == "" && h.name != "" {
		if base := builtinNamed(h.name); base != nil {
			t.Kind, t.Base, t.Mod, t.Delim = KindDomain, base, NoMod, base.Delim
		}
		return t
	}
	if h.name == "hstore" {
		t.Kind = KindHstore
	}
	return t
}
