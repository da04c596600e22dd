package format

import (
	"cmp"
	"math"
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
)

// Kind is the category of a type. It determines which fields of a Type are set.
type Kind uint8

// The kinds of types.
const (
	// KindUnknown is a type without a catalog row: dropped, or not looked up yet. Its values are encoded as text.
	KindUnknown Kind = iota
	KindBase
	KindArray     // Elem
	KindComposite // Fields
	KindDomain    // Base
	KindEnum
	KindRange
	KindMultirange
	KindHstore // the extension's type, whichever schema it lives in
)

// Type describes a PostgreSQL type. It is immutable, so it may be shared and used as a cache key. Types never form
// a cycle.
type Type struct {
	OID    uint32
	Name   string // pg_type.typname: int4, _int4
	Schema string
	Kind   Kind
	// Delim separates the elements in an array of this type: a comma, for box a
	// semicolon.
	Delim  byte
	Elem   *Type   // KindArray; for KindRange and KindMultirange the subtype, unless it is built in
	Base   *Type   // KindDomain; may itself be a domain
	Mod    int32   // KindDomain: the modifier for Base (like pg_attribute.atttypmod), or NoMod
	Fields []Field // KindComposite, in order, without dropped ones
	// Dimensions is, for a KindDomain over an array, the number that it declares.
	Dimensions int
	// Altered is, for KindComposite, the newest transaction that changed its attributes after creation. It is zero
	// if there is none, and Altering while one is in progress. Older values may have different fields, which the
	// catalog no longer describes.
	Altered checkpoint.XID
	// Labels are the labels of a KindEnum, in order, as of the catalog read.
	Labels []string
	// Row is the history of a KindComposite.
	Row RowType
	// Guarded is set if a value may contain hidden columns. Row.Attributes identifies them; see (*Encoder).guarded.
	// Values of KindUnknown cannot be parsed, so any that may contain a row is an error.
	Guarded bool
}

// Altering is the value of Type.Altered while a transaction is altering the type, or has committed but is not
// visible yet. No value is then certain to match the known definition.
const Altering = checkpoint.XID(math.MaxUint64)

// NoMod is the modifier of a type without length, precision or scale.
const NoMod int32 = -1

// Field is an attribute of a composite type.
type Field struct {
	Name string
	Type *Type
	Mod  int32 // pg_attribute.atttypmod, NoMod for none
	// Dimensions is the number that an array declares. PostgreSQL does not enforce it.
	Dimensions int
}

// moneyOID is the OID of money, which pgtype does not define.
const moneyOID = 790

// FirstUserOID is the lowest OID whose meaning may differ between databases or versions. Lower OIDs are the same
// everywhere.
const FirstUserOID = 10000

// builtinRow is a row of pg_type. array is the OID of the type's array, or 0.
type builtinRow struct {
	oid, array uint32
	name       string
	kind       Kind
	delim      byte
}

// The built-in types that are not arrays, and their arrays. Both are sorted by OID, and never written to.
var builtinBases, builtinArrays = builtinTypes()

func builtinTypes() (bases, arrays []Type) {
	bases = make([]Type, len(builtinRows))
	for i, r := range builtinRows {
		bases[i] = Type{OID: r.oid, Name: r.name, Schema: "pg_catalog", Kind: r.kind, Delim: r.delim}
		if r.array != 0 {
			arrays = append(arrays, Type{
				OID: r.array, Name: "_" + r.name, Schema: "pg_catalog", Kind: KindArray, Delim: r.delim, Elem: &bases[i],
			})
		}
	}
	slices.SortFunc(arrays, func(a, b Type) int { return cmp.Compare(a.OID, b.OID) })
	return bases, arrays
}

// Builtin returns the built-in base, range, multirange or array type with this OID,
// the same in PostgreSQL 14 to 18. It returns nil for every other OID.
func Builtin(oid uint32) *Type {
	if t := find(builtinBases, oid); t != nil {
		return t
	}
	return find(builtinArrays, oid)
}

// find returns the type with this OID from types, which is sorted by OID.
func find(types []Type, oid uint32) *Type {
	i, ok := slices.BinarySearchFunc(types, oid, func(t Type, oid uint32) int {
		return cmp.Compare(t.OID, oid)
	})
	if !ok {
		return nil
	}
	return &types[i]
}

// builtinNamed returns the built-in type with this name, or nil. It is slow, and only needed for TYPE messages,
// which identify a base type by name.
func builtinNamed(name string) *Type {
	for _, types := range [][]Type{builtinBases, builtinArrays} {
		for i := range types {
			if types[i].Name == name {
				return &types[i]
			}
		}
	}
	return nil
}

// Underlying returns the type that t's values are printed as: the innermost base type of a domain, otherwise t
// itself. It returns nil for nil.
func (t *Type) Underlying() *Type {
	for t != nil && t.Kind == KindDomain {
		t = t.Base
	}
	return t
}

// LastAltered returns the newest transaction that altered t or a composite type within it. composite reports
// whether t is or contains a composite type.
func (t *Type) LastAltered() (xid checkpoint.XID, composite bool) {
	if t == nil {
		return 0, false
	}
	xid, composite = t.Altered, t.Kind == KindComposite
	add := func(part *Type) {
		x, c := part.LastAltered()
		xid, composite = max(xid, x), composite || c
	}
	add(t.Elem)
	add(t.Base)
	for _, f := range t.Fields {
		add(f.Type)
	}
	return xid, composite
}

// underlyingWithMod is like Underlying, but also returns the effective modifier. A column of a domain type has
// none, so the domain's applies.
func (t *Type) underlyingWithMod(mod int32) (*Type, int32) {
	for t != nil && t.Kind == KindDomain {
		if mod < 0 {
			mod = t.Mod
		}
		t = t.Base
	}
	return t, mod
}

// String returns the bare name of a built-in type, and schema.name otherwise.
func (t *Type) String() string {
	switch {
	case t == nil:
		return "unknown"
	case t.Schema == "" || t.Schema == "pg_catalog":
		return t.Name
	}
	return t.Schema + "." + t.Name
}
