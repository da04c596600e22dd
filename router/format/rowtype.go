package format

import (
	"bytes"
	"encoding/json"
	"errors"
	"regexp"
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
)

// RowType is the history of a composite type. Row values have no field names, and ALTER TABLE changes their layout.
// Hiding a field therefore requires knowing which attributes existed when a value was written.
type RowType struct {
	Relation uint32 // pg_class row of the attributes: the table whose row type it is
	// Related lists other tables whose rows such a value may hold: the ancestors of a partition, and typed tables
	// (CREATE TABLE … OF).
	Related []uint32
	// Attributes lists all attributes that the type ever had, by number, which is the order they were added in.
	Attributes []Attribute
	// Changing is set while a transaction that is not visible yet alters the type.
	Changing bool
}

// Written is a lower bound on when a value was written: after all transactions below XID had ended, and at or after
// LSN.
type Written struct {
	XID checkpoint.XID
	LSN checkpoint.LSN
}

// after reports whether the value was certainly written after the attribute's last change.
func (w Written) after(a *Attribute) bool {
	return a.Since < w.XID || a.Seen != 0 && a.Seen <= w.LSN
}

// Attribute is a current or dropped attribute of a composite type.
type Attribute struct {
	Field
	Dropped bool // then Field is empty
	// Since is the newest transaction that created, altered or dropped it.
	Since checkpoint.XID
	// Seen is an LSN by which that transaction had committed, or 0 if unknown.
	Seen checkpoint.LSN
	// Exclude omits the attribute, and Mask replaces its value; see Type.Guarded.
	Exclude bool
	Mask    *Mask
}

// RowTypeRow is the catalog data of a RowType.
type RowTypeRow struct {
	Relation   uint32         `json:"relation"`
	Related    []uint32       `json:"kin"`
	Attributes []AttributeRow `json:"attributes"`
	Changing   bool           `json:"changing"`
	Bounds     uint32         `json:"bounds"`     // subtype of a range or multirange
	Dimensions int            `json:"dimensions"` // of a domain over an array
}

// AttributeRow is the catalog row of an Attribute.
type AttributeRow struct {
	FieldRow
	Dropped bool           `json:"dropped"`
	Since   checkpoint.XID `json:"since"`
	Seen    checkpoint.LSN `json:"-"`
}

func (r RowTypeRow) equal(o RowTypeRow) bool {
	return r.Relation == o.Relation && r.Changing == o.Changing && r.Bounds == o.Bounds &&
		r.Dimensions == o.Dimensions && slices.Equal(r.Related, o.Related) && slices.Equal(r.Attributes, o.Attributes)
}

func (r *Resolver) buildRow(row RowTypeRow, parents []uint32) RowType {
	t := RowType{Relation: row.Relation, Related: row.Related, Changing: row.Changing}
	for _, a := range row.Attributes {
		attribute := Attribute{Dropped: a.Dropped, Since: a.Since, Seen: a.Seen}
		if !a.Dropped {
			attribute.Field = r.buildField(a.FieldRow, parents)
		}
		t.Attributes = append(t.Attributes, attribute)
	}
	return t
}

// rowColumn is the column of TypesQuery that RowTypeRow is read from.
//
// A transaction's commit may be decoded before queries see it. Such a transaction is detected by its xmax in the
// catalog: in pg_class for ADD COLUMN, otherwise in pg_attribute. Xids are widened as for Type.Altered: a row older
// than 2^32 transactions looks newer than it is, never older.
const rowColumn = `CASE
         WHEN t.typtype IN ('r', 'm') THEN
           (SELECT pg_catalog.json_build_object('bounds', r.rngsubtype::pg_catalog.int8)
              FROM pg_catalog.pg_range r WHERE t.oid IN (r.rngtypid, r.rngmultitypid) AND r.rngsubtype >= 10000)
         WHEN t.typndims > 1 THEN pg_catalog.json_build_object('dimensions', t.typndims)
         WHEN t.typtype = 'c' THEN
           (SELECT pg_catalog.json_build_object(
                     'relation', t.typrelid::pg_catalog.int8,
                     'kin', (SELECT pg_catalog.json_agg(k.oid ORDER BY k.oid)
                               FROM (SELECT p.relid::pg_catalog.oid::pg_catalog.int8 AS oid
                                 FROM pg_catalog.pg_partition_ancestors(t.typrelid) p WHERE p.relid <> t.typrelid
                                     UNION SELECT c.oid::pg_catalog.int8 FROM pg_catalog.pg_depend d
                                       JOIN pg_catalog.pg_class c ON c.oid = d.objid AND c.reloftype = t.oid
                                            WHERE d.refclassid = 'pg_catalog.pg_type'::pg_catalog.regclass
                                              AND d.refobjid = t.oid
                                              AND d.classid = 'pg_catalog.pg_class'::pg_catalog.regclass) k),
                     'changing', bool_or(a.busy) OR
                        (SELECT c.xmax <> '0' AND NOT pg_catalog.pg_visible_in_snapshot(
                                  (next.xid - ((next.xid - c.xmax::pg_catalog.text::pg_catalog.int8) & 4294967295))
                                      ::pg_catalog.text::pg_catalog.xid8, pg_catalog.pg_current_snapshot())
                           FROM pg_catalog.pg_class c WHERE c.oid = t.typrelid),
                     'attributes', pg_catalog.json_agg(pg_catalog.json_build_object(
                       'name', CASE WHEN a.attisdropped THEN '' ELSE a.attname END,
                       'oid', a.atttypid::pg_catalog.int8, 'mod', a.atttypmod, 'dropped', a.attisdropped,
                       'dimensions', a.attndims, 'since', a.since) ORDER BY a.attnum))
              FROM (SELECT pg_catalog.pg_snapshot_xmax(pg_catalog.pg_current_snapshot())
                  ::pg_catalog.text::pg_catalog.int8 AS xid) next
             CROSS JOIN LATERAL (
                SELECT a.*, next.xid - ((next.xid - a.xmin::pg_catalog.text::pg_catalog.int8) & 4294967295) AS since,
                       a.xmax <> '0' AND NOT pg_catalog.pg_visible_in_snapshot(
                         (next.xid - ((next.xid - a.xmax::pg_catalog.text::pg_catalog.int8) & 4294967295))
                             ::pg_catalog.text::pg_catalog.xid8, pg_catalog.pg_current_snapshot()) AS busy
                  FROM pg_catalog.pg_attribute a WHERE a.attrelid = t.typrelid AND a.attnum > 0) a
             GROUP BY next.xid)
       END`

// ErrWithheld reports a value that holds a row of a table with hidden columns, and whose fields cannot be
// identified with certainty. No part of it may be output.
var ErrWithheld = errors.New("the value may hold a row of a table with columns hidden by source.columns, and its " +
	"fields cannot be identified because its type was altered: it is withheld")

// present returns the attributes of a value with n fields, as indexes into Attributes. It returns false unless
// there is exactly one answer.
//
// Attributes are numbered in the order they are added and never move. A value therefore has a prefix of them, minus
// those already dropped. The unknowns are the length of that prefix and which recently dropped attributes still
// existed.
func (t *RowType) present(n int, w Written) ([]int, bool) {
	if t.Changing {
		return nil, false
	}
	var all []int
	sure := 0 // all[:sure] certainly existed, except for dropped ones
	for i := range t.Attributes {
		a := &t.Attributes[i]
		old := w.after(a)
		if a.Dropped && old {
			continue
		}
		all = append(all, i)
		if !a.Dropped && old {
			sure = len(all)
		}
	}
	if len(all) == 0 {
		return nil, n <= 1 // a row without fields is printed as one with a null
	}
	var found []int
	dropped := 0 // of all[:last-1]
	for last := 1; last <= len(all); last++ {
		gone := last - n // number of earlier attributes that were already dropped
		if last >= sure && gone >= 0 && gone <= dropped {
			if found != nil || gone != 0 && gone != dropped {
				return nil, false
			}
			found = slices.Clone(all[:last-1])
			if gone > 0 {
				found = slices.DeleteFunc(found, func(i int) bool { return t.Attributes[i].Dropped })
			}
			found = append(found, all[last-1])
		}
		if t.Attributes[all[last-1]].Dropped {
			dropped++
		}
	}
	return found, found != nil
}

// live counts the attributes that were not dropped.
func (t *RowType) live() (n int) {
	for i := range t.Attributes {
		if !t.Attributes[i].Dropped {
			n++
		}
	}
	return n
}

// guarded returns the encoding of a row value with hidden fields: the usual JSON object, with those fields masked
// or omitted. Dropped columns have no name and are omitted too. If the fields cannot be identified with certainty,
// the error is ErrWithheld.
func (e *Encoder) guarded(t *Type, encode func(a *Attribute) Append) Append {
	fields := make([]Append, len(t.Row.Attributes))
	names := make([][]byte, len(t.Row.Attributes))
	for i := range t.Row.Attributes {
		a := &t.Row.Attributes[i]
		switch {
		case a.Dropped || a.Exclude:
			continue
		case a.Mask != nil:
			fields[i] = NewMasker(*a.Mask).AppendJSON
		default:
			fields[i] = encode(a)
		}
		names[i] = QuoteName(a.Name)
	}
	// Precompute the common case: a value newer than the type's last change.
	last := Written{}
	for i := range t.Row.Attributes {
		a := &t.Row.Attributes[i]
		last.LSN = max(last.LSN, a.Seen-1) // wraps to the maximum if Seen is 0
		last.XID = max(last.XID, a.Since+1)
	}
	now, _ := t.Row.present(t.Row.live(), last)
	return func(dst, text []byte) ([]byte, error) {
		n, ok := countFields(text)
		if !ok {
			return dst, malformed(t, reasonComposite)
		}
		at, sure := now, !t.Row.Changing && n == max(len(now), 1)
		newest := e.Written.XID >= last.XID || e.Written.LSN > last.LSN
		if !newest {
			at, sure = t.Row.present(n, e.Written)
		}
		if !sure {
			return dst, invalid(t, ErrWithheld)
		}
		start := len(dst)
		dst = append(dst, '{')
		pos := 1
		for _, i := range at {
			end := fieldEnd(text, pos)
			if fields[i] != nil {
				if len(dst) > start+1 {
					dst = append(dst, ',')
				}
				dst = append(dst, names[i]...)
				value := len(dst)
				var err error
				if dst, _, err = e.appendField(dst, text, pos, t, fields[i]); err != nil {
					return dst[:start], err
				}
				// The attribute may have had a different type then.
				if !newest && !e.Written.after(&t.Row.Attributes[i]) && !json.Valid(dst[value:]) {
					return dst[:start], invalid(t, ErrWithheld)
				}
			}
			pos = end + 1
		}
		return append(dst, '}'), nil
	}
}

// countFields counts the fields of a row value. ok is false if text is not a row value.
func countFields(text []byte) (n int, ok bool) {
	if len(text) < 2 || text[0] != '(' {
		return 0, false
	}
	for pos := 1; ; pos++ {
		n++
		if pos = fieldEnd(text, pos); pos < 0 {
			return 0, false
		}
		if text[pos] == ')' {
			return n, pos == len(text)-1
		}
	}
}

// fieldEnd returns the index of the comma or parenthesis after a field, or -1. A field is either fully quoted or
// not quoted.
func fieldEnd(text []byte, pos int) int {
	if pos < len(text) && text[pos] == '"' {
		for pos++; pos < len(text); pos++ {
			switch {
			case text[pos] == '\\':
				pos++
			case text[pos] != '"':
			case pos+1 < len(text) && text[pos+1] == '"':
				pos++
			case pos+1 < len(text) && (text[pos+1] == ',' || text[pos+1] == ')'):
				return pos + 1
			default:
				return -1
			}
		}
		return -1
	}
	for ; pos < len(text); pos++ {
		switch text[pos] {
		case ',', ')':
			return pos
		case '"', '\\', '(':
			return -1
		}
	}
	return -1
}

// guardedText encodes values of an unknown type as text. It withholds values that contain a parenthesis, because
// they may be or contain a row.
func guardedText(t *Type) Append {
	return func(dst, text []byte) ([]byte, error) {
		if bytes.IndexByte(text, '(') >= 0 {
			return dst, invalid(t, ErrWithheld)
		}
		out, err := AppendString(dst, text)
		if err != nil {
			return dst, invalid(t, err)
		}
		return out, nil
	}
}

// DroppedAfter reports whether a value written at w may have an attribute, at any depth, that was dropped since.
func (t *Type) DroppedAfter(w Written) bool {
	if t == nil {
		return false
	}
	return t.Elem.DroppedAfter(w) || t.Base.DroppedAfter(w) ||
		slices.ContainsFunc(t.Row.Attributes, func(a Attribute) bool {
			return a.Dropped && !w.after(&a) || a.Type.DroppedAfter(w)
		})
}

// These match the start of a row inside a row, also within an array or range. Such a field is always quoted. An
// enclosing array escapes the quote.
var (
	nestedRow        = regexp.MustCompile(`"([\[{(][^"]*)?\(`)
	nestedRowInArray = regexp.MustCompile(`\\` + nestedRow.String())
)

// WithoutNestedRows wraps an encoder that writes a composite type's raw text. The result withholds a value if it
// may have a dropped attribute and contains something like a row.
func (e *Encoder) WithoutNestedRows(t *Type, encode Append) Append {
	nested := nestedRow
	if t.Underlying().Kind == KindArray {
		nested = nestedRowInArray
	}
	return func(dst, text []byte) ([]byte, error) {
		if t.DroppedAfter(e.Written) && nested.Match(text) {
			return dst, invalid(t, ErrWithheld)
		}
		return encode(dst, text)
	}
}
