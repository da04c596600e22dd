package router

import (
	"bytes"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/extras"
	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router/format"
)

// AddedField copies a member of the envelope or its source into an unwrapped row or a header. A row can also have
// the member context.NAME.
type AddedField struct {
	Member string // such as op or table; a name that is in both has the same value in both
	Name   string
}

// fromContext reports whether the member is context.NAME, an entry of the transaction's context.
func (f AddedField) fromContext() bool { return strings.HasPrefix(f.Member, extras.HeaderContext) }

// AddedNames returns the members that follow the columns in every unwrapped row.
func (o Options) AddedNames() (names []string) {
	for _, f := range o.addedSchema() {
		names = append(names, f.Name)
	}
	return names
}

// addedSchema describes the members of AddedNames for `types: debezium`.
func (o Options) addedSchema() (fields []format.ConnectField) {
	added := o.AddFields
	if o.RewriteDeletes {
		added = slices.Concat([]AddedField{{Name: deletedField}}, added)
	}
	for _, a := range added {
		f := format.ConnectField{Name: a.Name, Mod: format.NoMod, Optional: true}
		switch a.Member {
		case "ts_ms", "ts_us", "ts_ns", "txId", "lsn", "xmin", "origin_lsn":
			f.Type = format.Builtin(pgtype.Int8OID)
		case "snapshot":
			f.Type = &format.Type{Kind: format.KindEnum, Labels: strings.Split(snapshotValues, ",")}
		}
		fields = append(fields, f)
	}
	return fields
}

const snapshotValues = "true,first,first_in_data_collection,last_in_data_collection,last,false,incremental"

// checkAddedNames returns a refusal if a column has the name of an added field.
func (p *tablePlan) checkAddedNames(names []string) error {
	for i, c := range p.rel.Columns {
		if !p.columns[i].excluded && slices.Contains(names, c.Name) {
			return &checkpoint.Refusal{
				What: fmt.Sprintf("column %q of %s has the name of a field that is added to each row",
					c.Name, p.label),
				Risk: "consumers would read the added field instead of the column",
				Remedy: "rename the field in format.add-fields (field:name), " +
					"or exclude the column under source.columns",
			}
		}
	}
	return nil
}

// extractor reads added fields from an envelope without rows, so that they always equal the envelope's members.
type extractor struct {
	envelope shape
	context  *txnContext
	fields   []extractedField
	table    tablePlan // has only source
	record   rowRecord // has only op
	encoded  []byte
}

type extractedField struct {
	AddedField
	member, name []byte // as `"name":`
}

// newExtractor returns nil if there are no fields.
func newExtractor(o Options, fields []AddedField, context *txnContext) (*extractor, error) {
	if len(fields) == 0 {
		return nil, nil
	}
	envelope, err := newShape(Options{Name: o.Name, Database: o.Database, Prefix: o.Prefix, Debezium: o.Debezium}, context)
	x := &extractor{envelope: envelope, context: context}
	for _, f := range fields {
		x.fields = append(x.fields, extractedField{f, format.QuoteName(f.Member), format.QuoteName(f.Name)})
	}
	return x, err
}

// load encodes the envelope that value reads from.
func (x *extractor) load(p *tablePlan, c *replication.Change, op replication.Op) {
	if c.Read != nil {
		x.envelope.beginRead(c.Read)
	} else {
		x.envelope.beginTxn(c.Txn)
	}
	x.table.source, x.table.version, x.record.op = p.source, p.version, op
	x.encoded, _ = x.envelope.appendRow(x.encoded[:0], &x.table, c, &x.record) // only columns can fail
}

// value returns the JSON of a field. A member's name cannot match inside a string, where quotes are escaped.
func (x *extractor) value(f extractedField) []byte {
	_, rest, _ := bytes.Cut(x.encoded, f.member)
	for i, quoted := 0, false; i < len(rest); i++ {
		switch c := rest[i]; {
		case c == '\\':
			i++
		case c == '"':
			quoted = !quoted
		case !quoted && (c == ',' || c == '}'):
			return rest[:i]
		}
	}
	return []byte("null")
}

// appendFields adds the fields to the object at the end of dst.
func (x *extractor) appendFields(dst []byte, p *tablePlan, c *replication.Change, op replication.Op) []byte {
	x.load(p, c, op)
	for _, f := range x.fields {
		dst = append(reopen(dst), f.name...)
		if f.fromContext() {
			dst = x.context.appendEntry(dst, c, f.Member)
		} else {
			dst = append(dst, x.value(f)...)
		}
		dst = append(dst, '}')
	}
	return dst
}

// reopen prepares the object at the end of dst for another member.
func reopen(dst []byte) []byte {
	if dst = dst[:len(dst)-1]; dst[len(dst)-1] != '{' {
		dst = append(dst, ',')
	}
	return dst
}

// appendHeaders appends the fields as plain text, like Connect's default header converter, and returns their number.
func (x *extractor) appendHeaders(b *Batch, p *tablePlan, c *replication.Change, op replication.Op, onlyOp bool) int {
	x.load(p, c, op)
	before := len(b.headers)
	for _, f := range x.fields {
		if !onlyOp || f.Member == "op" {
			b.headers = append(b.headers, header{name: f.Name, value: b.put(quoting.ScalarText(x.value(f)))})
		}
	}
	return len(b.headers) - before
}
