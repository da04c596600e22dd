package router

import (
	"errors"
	"reflect"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/router/format"
	"github.com/walrelay/walrelay/router/schema"
)

var (
	textType                           = &schema.Type{Kind: "string"}
	heartbeatType                      = schema.Struct("walrelay.Heartbeat", schema.Fields("ts_ms:int64 lsn:string")...)
	schemasType, schemasWithValuesType = schemaChangeType(false), schemaChangeType(true)
	commitType                         = schema.Of(reflect.TypeFor[transaction]())
)

// schemaChangeType has the field added_values only on demand, because it changes a registered schema.
func schemaChangeType(addedValues bool) *schema.Type {
	t := schema.Of(reflect.TypeFor[schemaChange]())
	if !addedValues {
		t.Fields = t.Fields[:len(t.Fields)-1]
	}
	return t
}

// putNotice appends the key and the JSON value of a notice, in their final formats.
func (r *Router) putNotice(b *Batch, rec *Record, key, value []byte) (err error) {
	topic, t := rec.topic.Name, heartbeatType
	switch topic {
	case r.o.Notices.SchemaChanges:
		t = schemasType
		if r.o.AddedValues {
			t = schemasWithValuesType
		}
	case r.o.Notices.Transactions:
		t = commitType
	}
	if own, _ := cutSchema(key); own == nil && r.wire.Key.Registered() {
		key, err = format.AppendString(nil, key)
	}
	if err == nil {
		rec.key, err = r.wire.convertFixed(b, b.put(key).at, topic, keySide, textType)
	}
	if err == nil {
		rec.value, err = r.wire.convertFixed(b, b.put(value).at, topic, valueSide, t)
	}
	if fault, ok := errors.AsType[*RouteError](err); ok { // a notice cannot become a dead letter
		return &checkpoint.Refusal{
			What: fault.Detail, Risk: "the consumers of " + topic + " would miss a record",
			Remedy: "configure another topic for these records, or delete the subject",
		}
	}
	return err
}
