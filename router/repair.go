package router

import (
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/internal/base/extras"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router/format"
	"github.com/walrelay/walrelay/router/schema"
)

// headerRepair has the reason for a record that no change in the stream has caused.
const headerRepair = "repair"

// repairDelete appends the delete and the tombstone for a key that was found in the topic. The key may be from another
// version of the table. If today's schema cannot express it, the tombstone alone removes it.
func (r *Router) repairDelete(p *tablePlan, c *replication.Change, b *Batch) error {
	repair, start := c.Read.Repair, b.mark()
	standIn := repair.Reason == extras.RepairStandIn
	valued := !r.o.Unwrapped || r.o.DeletedField
	valued = valued && !standIn
	if valued {
		err := r.repairRow(p, c, b)
		if _, unfit := errors.AsType[*RouteError](err); unfit {
			b.truncate(start)
			valued = false
		} else if err != nil || !r.o.Tombstones {
			return err
		}
	}
	r.stamp(p, c, b)
	tombstone := Record{
		topic: p.topic, key: b.put(repair.Key), value: nullSpan, where: placeAt, partition: repair.Partition,
	}
	tombstone.headers = r.repairHeaders(p, c, b, valued)
	if standIn {
		putKeylessHeader(b, &tombstone)
	}
	return r.add(b, tombstone, p.topicName)
}

func (r *Router) repairHeaders(p *tablePlan, c *replication.Change, b *Batch, onlyOp bool) span {
	headers := r.rowHeaders(p, c, b, otherKey{header: headerRepair, key: b.put([]byte(c.Read.Repair.Reason))})
	if r.added != nil {
		headers.n += r.added.appendHeaders(b, p, c, replication.OpDelete, onlyOp)
	}
	headers.n += p.putKeyHeaders(b, c.Read.Repair.Columns)
	return headers
}

// repairRow appends the delete of a repair.
func (r *Router) repairRow(p *tablePlan, c *replication.Change, b *Batch) error {
	repair := c.Read.Repair
	members, err := p.keyMembers(repair.Columns)
	if err != nil {
		return err
	}
	r.stamp(p, c, b)
	verbatim, before := p.verbatimRow(members)
	verbatim.version = p.version
	rec := Record{topic: p.topic, key: b.put(repair.Key), where: placeAt, partition: repair.Partition}
	at, w := len(b.arena), rowRecord{op: replication.OpDelete, before: before, beforeIsKey: true}
	if b.arena, err = r.shape.appendRow(b.arena, verbatim, c, &w); err != nil {
		return err
	}
	if rec.value, err = r.convertValue(p, b, at, &w); err != nil {
		return err
	}
	rec.headers = r.repairHeaders(p, c, b, false)
	r.wire.addOverflow(b, &rec)
	return r.add(b, rec, p.topicName)
}

// hasSchema reports whether consumers check the table's values against a schema.
func (p *tablePlan) hasSchema() bool { return len(p.valueHead) > 0 || p.valueSubject != nil }

// keyMembers returns the JSON of a key's columns by name. It returns a *RouteError if a value cannot hold them.
func (p *tablePlan) keyMembers(key []byte) (members map[string]json.RawMessage, err error) {
	if p.textKey {
		return p.textKeyMember(key)
	}
	if err := json.Unmarshal(key, &members); err != nil || len(members) == 0 {
		return nil, encodeError(errors.New("the key is not a JSON object with members"))
	}
	if p.keySource != nil {
		delete(members, p.sharing.Field) // a column may have that name
	}
	if p.keySubject != nil { // its schema may have other names than the columns
		for n, name := range p.keySubject.codec().FieldNames() {
			if value, found := members[name]; found && n < len(p.key) {
				delete(members, name)
				members[p.rel.Columns[p.key[n]].Name] = value
			}
		}
	}
	if !p.hasSchema() {
		return members, nil
	}
	keyType, err := parseHead(p.keyHead) // a registry's encoder checks the types itself
	if err != nil {
		return nil, err
	}
	for n, i := range p.key {
		value := members[p.rel.Columns[i].Name]
		if value == nil || keyType != nil && n < len(keyType.Fields) && !fitsKind(value, keyType.Fields[n]) {
			return nil, encodeError(errors.New("the key has other columns than the table's"))
		}
	}
	return members, nil
}

// fitsKind reports whether a JSON value has the form of a Kafka Connect type.
func fitsKind(value []byte, t *schema.Type) bool {
	switch value[0] {
	case 'n':
		return t.Optional
	case '"':
		return t.Kind == "string" || t.Kind == "bytes"
	case '{', '[':
		return t.Kind == "struct" || t.Kind == "map" || t.Kind == "array"
	case 't', 'f':
		return t.Kind == "boolean"
	}
	return strings.HasPrefix(t.Kind, "int") || t.Kind == "float" || t.Kind == "double"
}

// textKeyMember is keyMembers for format.key string, where the key is the visible text of one column.
func (p *tablePlan) textKeyMember(text []byte) (map[string]json.RawMessage, error) {
	if len(p.key) == 0 {
		return nil, encodeError(errors.New("the table has no key"))
	}
	column := p.columns[p.key[0]]
	if column.mask != nil { // the text is the mask's result
		column.append = format.AppendString
	}
	value, err := column.append(nil, text)
	return map[string]json.RawMessage{p.rel.Columns[p.key[0]].Name: value}, encodeError(err)
}

// verbatimRow returns a row that has only members, and a copy of p that writes its values as they are.
func (p *tablePlan) verbatimRow(members map[string]json.RawMessage) (*tablePlan, replication.Tuple) {
	q := &tablePlan{rel: &replication.Relation{}, source: p.source, valueHead: p.valueHead}
	var row replication.Tuple
	add := func(name []byte, value replication.Value) {
		q.rel.Columns = append(q.rel.Columns, replication.Column{Identity: true})
		q.columns = append(q.columns, columnPlan{name: name, append: appendVerbatim})
		row = append(row, value)
	}
	for i, c := range p.rel.Columns {
		value, found := members[c.Name]
		switch delete(members, c.Name); {
		case p.columns[i].excluded:
		case found:
			add(p.columns[i].name, replication.Value{Kind: replication.ValueText, Text: value})
		case p.beyondKey != nil:
			add(p.columns[i].name, replication.Value{Kind: replication.ValueNull})
		}
	}
	for _, name := range slices.Sorted(maps.Keys(members)) { // columns that were dropped or renamed
		if !p.hasSchema() && !strings.HasPrefix(name, "__") {
			add(format.QuoteName(name), replication.Value{Kind: replication.ValueText, Text: members[name]})
		}
	}
	return q, row
}

func appendVerbatim(dst, value []byte) ([]byte, error) { return append(dst, value...), nil }

// RecordKey returns the key that the record of c's new row has, or would have if it were not a dead letter.
func (r *Router) RecordKey(c *replication.Change) ([]byte, error) {
	p, err := r.plan(c)
	if err != nil || p.key == nil {
		return nil, err
	}
	var b Batch
	key, err := r.putKey(p, &b, c.New, c.Old)
	return b.bytes(key), err
}
