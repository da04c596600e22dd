package router

import (
	"fmt"
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/extras"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router/format"
)

// tableSharing is the part of a tablePlan that tells its records from those of other tables in its topic.
type tableSharing struct {
	sharing   extras.Sharing
	sourceID  []byte // the value of extras.SharingHeader; nil for none
	keySource []byte // `,"field":"source"`, the end of each key; nil for none
}

// planSharing needs the table's key.
func (r *Router) planSharing(p *tablePlan) (err error) {
	if p.sharing = r.o.Sharing.Of(p.rel.Schema, p.rel.Name); p.sharing.HasHeader() {
		p.sourceID = []byte(extras.SharingHeaderValue(r.o.Name, p.rel.Schema, p.rel.Name))
	}
	field := p.sharing.Field
	if field == "" || p.key == nil {
		return nil
	}
	if slices.ContainsFunc(p.key, func(i int) bool { return p.rel.Columns[i].Name == field }) {
		return &checkpoint.Refusal{
			What:   fmt.Sprintf("the key of %s has a column %s, which is also topics.source-field", p.label, field),
			Risk:   "its keys would have two fields of that name",
			Remedy: "choose another name for topics.source-field",
		}
	}
	p.keySource, err = format.AppendString(append([]byte{','}, format.QuoteName(field)...), []byte(p.sharing.Source))
	return err
}

// putSource appends extras.SharingHeader unless id is nil, and returns the number of new headers.
func (b *Batch) putSource(id []byte) int {
	if id == nil {
		return 0
	}
	b.headers = append(b.headers, header{name: extras.SharingHeader, value: b.put(id)})
	return 1
}

// sourceID returns extras.SharingHeader for an event or a dead letter, or nil. Routes do not apply to their topics.
func (r *Router) sourceID(c *replication.Change) []byte {
	if rel := c.Relation; rel != nil && r.o.Sharing.Of(rel.Schema, rel.Name).Shared {
		return []byte(extras.SharingHeaderValue(r.o.Name, rel.Schema, rel.Name))
	}
	return nil
}

// MayTruncate reports whether a table's truncate can be sent to its topic without removing the rows of others.
//
// In a shared topic, a consumer would easily apply it to every table, and compaction would keep only the last one. So
// the keys are deleted instead. Rows without a key can only be removed by a truncate, which must then name its
// connector and table.
func (o Options) MayTruncate(topic, schema, table string, keyed bool) (bool, error) {
	namesSource := !o.Unwrapped && o.Debezium == nil
	if o.Sharing.Of(schema, table).Shared {
		return !keyed && namesSource, nil
	}
	if namesSource || o.OthersWrite == nil {
		return true, nil
	}
	others, err := o.OthersWrite(topic, schema+"."+table)
	return !others && err == nil, err
}

// shareClaim adjusts a claim for a table with a route or a shared topic.
func (r *Router) shareClaim(c *claim) {
	c.sharing = r.o.Sharing.Of(c.schema, c.name).TowardOthers()
	if root := c.sharing.Root; root.OID != 0 { // a table and its children claim the topic as one
		c.oid, c.schema, c.name = root.OID, root.Schema, root.Name
		c.group = r.claimGroup(*c)
	}
	// No name contains a NUL.
	switch {
	case c.sharing.Shared && c.sharing.Field != "" && c.keyShape != "":
		c.group, c.keyShape = [2]string{"\x00shared"}, c.keyShape+"\x00\x00"+c.sharing.Source
	case c.sharing.Shared:
		c.group, c.keyShape = [2]string{"\x00shared"}, ""
	case c.sharing.Routed && r.o.Unwrapped: // a truncate would not name its table
		c.group = [2]string{c.schema, c.name}
	case c.sharing.Routed:
		c.group = [2]string{"\x00routed"}
	}
}

// refuseSharing returns the refusal for two claims that conflict, if a route or topics.shared has a part in it.
func refuseSharing(topic string, other, c claim) error {
	refusal := &checkpoint.Refusal{
		What: fmt.Sprintf("tables %s and %s both map to topic %s, but topics.shared is refuse", other, c, topic),
		Risk: "a row of one table could overwrite or delete a row of the other",
		Remedy: "set topics.shared: source-in-key, or unique-keys if no two of the tables ever have the same key; " +
			"or give each table its own topic in topics.routes",
	}
	switch {
	case other.sharing.Shared && c.sharing.Shared:
		refusal.What = fmt.Sprintf("tables %s and %s share topic %s, and their keys have the same source, %q",
			other, c, topic, c.sharing.Source)
		refusal.Remedy = "use " + missingField(other, c) + " in topics.source, or in the source of their route"
	case other.sharing.Shared || c.sharing.Shared:
		refusal.What += " for one of them"
	}
	return refusal
}
