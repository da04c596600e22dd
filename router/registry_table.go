package router

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router/format"
	"github.com/walrelay/walrelay/router/schema"
)

// tableEncoding is the part of a tablePlan for formats other than JSON.
type tableEncoding struct {
	textKey                  bool
	keySubject, valueSubject *subject
	exactSubject             *subject        // if not nil, it is preferred to valueSubject
	keyType, rowType         *schema.Type    // for RowForm
	marksNull                *format.Encoder // if not nil, rows tell JSON's null from NULL
	truncateIsRow            bool            // see addTruncatedField
	hasDimensions            bool            // its schema depends on Options.Dimensions
	firstRead                time.Time       // of the row for which it has asked for them
	preciseDecimals          []int           // the columns for hasSpecialDecimal
}

// The schemas of `types: plain` that do not depend on a table. They are never modified.
var (
	plainSource = schema.Struct("walrelay.Source", schema.Fields("connector:string name:string db:string "+
		"schema:string? table:string? tx_id:int64? commit_lsn:string lsn:string? seq:int64? snapshot:boolean")...)
	plainMeta    = append(schema.Fields("op:string ts_ms:int64?"), plainSource.As("source", false))
	plainMessage = schema.Struct("walrelay.Message",
		schema.Fields("prefix:string transactional:boolean content:bytes")...)

	messageKeyType = schema.Struct("walrelay.MessageKey", schema.Fields("prefix:string")...)
	messageType    = schema.Struct("walrelay.MessageValue",
		append([]*schema.Type{plainMessage.As("message", false)}, plainMeta...)...)

	// A truncate has no row, so its key and its unwrapped value have subjects of their own.
	truncateKeyType = schema.Struct("walrelay.TruncateKey")
	truncateType    = schema.Struct("walrelay.Truncate", schema.Fields(truncatedField+":boolean")...)
)

// withConnectSchemas makes the Debezium shape write the schemas from which those for the registry are derived.
func (o Options) withConnectSchemas() Options {
	if o.Debezium != nil && o.Encoding.Registry != nil {
		d := *o.Debezium
		d.Schemas, o.Debezium = true, &d
	}
	return o
}

// planEncoding completes a plan for formats other than JSON. It does not contact the registry.
func (r *Router) planEncoding(p *tablePlan, first *replication.Change, types []*format.Type) (err error) {
	if p.textKey = r.wire.Key == schema.String; p.textKey {
		if p.keyHead = nil; len(p.key) > 1 {
			return &checkpoint.Refusal{
				What:   fmt.Sprintf("format.key is string, but the key of %s has %d columns", p.label, len(p.key)),
				Risk:   "different rows would get the same key",
				Remedy: "name one unique column under source.keys, or choose another format.key",
			}
		}
	}
	if r.wire.Registry == nil {
		return nil
	}
	var key, value *schema.Type
	if r.o.Debezium == nil {
		key, value = r.plainTypes(p, types)
		if r.wire.Value.Registered() {
			p.marksNull = &r.enc
		}
	} else if key, err = parseHead(p.keyHead); err == nil {
		value, err = parseHead(p.valueHead)
	}
	if p.keyHead, p.valueHead = nil, nil; err != nil {
		return err
	}
	if err := cmp.Or(r.nestArrays(p, first, types, value), r.planDecimals(p, types)); err != nil {
		return err
	}
	r.addTruncatedField(p, value)
	value.Optional = r.o.Unwrapped && len(types) == 0 // as in the schemas that earlier releases registered
	p.javaKey = p.javaKey && !r.wire.Key.Registered()
	p.keyType, p.keySubject = key, r.wire.newSubject(p.topicName, keySide, key)
	r.planAvroKey(p)
	if p.valueSubject = r.wire.newSubject(p.topicName, valueSide, value); p.valueSubject != nil && len(types) > 0 {
		p.rowType = p.columnsOf(value, r.o.Unwrapped)
		r.planAvro(p, p.valueSubject, value)
	}
	return r.planExact(p, types, value)
}

func parseHead(head []byte) (*schema.Type, error) {
	if head == nil {
		return nil, nil
	}
	connect, _ := cutSchema(head)
	return schema.Parse(connect)
}

// columnsOf returns the type of a row in a value, with all columns optional.
func (p *tablePlan) columnsOf(value *schema.Type, unwrapped bool) *schema.Type {
	if !unwrapped {
		value = value.Fields[0]
	}
	row, n := value.As("", false), 0
	for _, c := range p.columns {
		if !c.excluded {
			row.Fields[n].Optional = true
			n++
		}
	}
	row.Fields = row.Fields[:n]
	return row
}

// plainTypes returns the schemas of `types: plain`. In a value, every column is optional. Then an old row can have
// only its key, and adding or dropping a column is a compatible change.
func (r *Router) plainTypes(p *tablePlan, types []*format.Type) (key, value *schema.Type) {
	namespace := p.topicName
	if r.wire.Subject == "record" || r.wire.Subject == "topic-record" {
		namespace = r.o.Prefix + "." + p.label // tables that share a topic need different names
		if root := p.sharing.Root; root.OID != 0 {
			namespace = r.o.Prefix + "." + root.String() // a row keeps its key when it moves to another child
		}
	}
	row, all := schema.Struct(namespace+".Value"), make([]*schema.Type, len(types))
	for i, c := range p.rel.Columns {
		if p.columns[i].excluded {
			continue
		}
		all[i] = schema.Plain(c.Name, types[i], c.TypeMod)
		row.Fields = append(row.Fields, all[i])
		if all[i].Kind == "bytes" && r.o.ToastMarker != nil && r.wire.Value.Registered() {
			p.columns[i].unavailable = format.AppendBase64(nil, []byte(*r.o.ToastMarker))
		}
	}
	if p.key != nil {
		key = schema.Struct(namespace + ".Key")
		for _, i := range p.key {
			key.Fields = append(key.Fields, all[i].As(all[i].Field, len(glob.Value(r.o.Keys, p.label)) > 0))
		}
		if p.keySource != nil {
			key.Fields = append(key.Fields, &schema.Type{Field: p.sharing.Field, Kind: "string"})
		}
	}
	if r.o.Unwrapped {
		row.Fields = append(row.Fields, r.plainAdded(p)...)
		return key, row
	}
	rows := []*schema.Type{row.As("before", true), row.As("after", true)}
	return key, schema.Struct(namespace+".Envelope", append(rows, r.tableMeta()...)...)
}

// tableMeta returns the fields that follow the rows in a plain envelope. The last is source.
func (r *Router) tableMeta() []*schema.Type {
	if !r.o.Version {
		return plainMeta
	}
	source := plainSource.As("source", false)
	source.Fields = slices.Concat(source.Fields, schema.Fields("version:int64?"))
	return slices.Concat(plainMeta[:len(plainMeta)-1], []*schema.Type{source})
}

// plainAdded returns the fields that follow the columns of an unwrapped row.
func (r *Router) plainAdded(p *tablePlan) (fields []*schema.Type) {
	if r.o.RewriteDeletes {
		fields = schema.Fields(deletedField + ":string?")
	} else if r.o.DeletedField || p.key == nil {
		fields = schema.Fields(deletedField + ":boolean?")
	}
	meta := r.tableMeta()
	for _, added := range r.o.AddFields {
		if added.fromContext() {
			fields = append(fields, schema.Fields("entry:string?")[0].As(added.Name, true))
		}
		for _, f := range slices.Concat(meta, meta[len(meta)-1].Fields) {
			if f.Field == added.Member {
				fields = append(fields, f.As(added.Name, true))
			}
		}
	}
	return fields
}

// putKey appends the record key of a row, in its final format.
func (r *Router) putKey(p *tablePlan, b *Batch, row, old replication.Tuple) (key span, err error) {
	at, s := len(b.arena), p.keySubject
	isDirect := s != nil && s.direct != nil
	if isDirect && s.direct.frame != nil {
		if out, ok := r.appendAvroKey(append(b.arena, s.direct.frame...), p, row); ok {
			b.arena, r.wire.overflow = out, nil
			return b.spanFrom(at), nil
		}
	}
	if b.arena, err = p.appendKey(b.arena, row, old); err != nil {
		return nullSpan, err
	}
	if key, err = r.wire.convert(b, at, s); err != nil {
		return nullSpan, err
	}
	if isDirect && s.direct.frame == nil {
		if direct, ok := r.appendAvroKey(nil, p, row); ok {
			r.compareAvro(s, direct, b.bytes(key))
		}
	}
	return key, nil
}

// appendKeyText appends the visible text of the key column i.
func (p *tablePlan) appendKeyText(dst []byte, i int, v *replication.Value) ([]byte, error) {
	switch c := &p.columns[i]; {
	case v.Kind == replication.ValueNull:
		return dst, encodeError(fmt.Errorf("key column %q is NULL, which format.key string cannot express",
			p.rel.Columns[i].Name))
	case c.mask != nil:
		dst, _ = c.mask.AppendText(dst, v.Text) // a key's mask is a hash, so never NULL
		return dst, nil
	case c.redacted != nil:
		dst, err := c.redacted(dst, v.Text)
		return dst, encodeError(err)
	}
	return append(dst, v.Text...), nil
}
