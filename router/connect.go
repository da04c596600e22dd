package router

import (
	"slices"

	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router/schema"
)

// Kafka Connect's converters look up each record's schema under the subject of its topic, and need a type for each
// field. This file has what Encoding.Connect changes for them.

// truncatedField marks the truncate of an unwrapped table.
const truncatedField = "__truncated"

// sendsTruncates reports whether the configuration lets any truncate become a record.
func (r *Router) sendsTruncates() bool {
	d := r.o.Debezium
	return (d == nil || d.Truncates != TruncatesNone) && !slices.Contains(r.o.Skip, replication.OpTruncate)
}

// addTruncatedField lets the schema of an unwrapped row describe a truncate too. Only a table without a key needs it,
// because a sweep cannot remove its rows. For any other, a sink would upsert a row of NULLs.
func (r *Router) addTruncatedField(p *tablePlan, value *schema.Type) {
	sends := r.o.Debezium == nil || r.o.Debezium.Truncates != TruncatesNone // source.skip must not change a schema
	p.truncateIsRow = r.wire.Connect && r.o.Unwrapped && p.key == nil && r.wire.Value.Registered() && sends
	if p.truncateIsRow {
		value.Fields = append(value.Fields, schema.Fields(truncatedField+":boolean?")...)
	}
}

// truncateNeedsSubject reports whether the table's schemas cannot describe its truncate in a topic.
func (r *Router) truncateNeedsSubject(p *tablePlan, t *Topic) bool {
	return r.o.Unwrapped && p.valueSubject != nil && !p.truncateIsRow || t != nil && t.Compacted && r.wire.Key.Registered()
}

// appendTruncateKey appends the key of a truncate in a compacted topic.
func (r *Router) appendTruncateKey(dst []byte, p *tablePlan) []byte {
	hasSchema := len(p.keyHead) > 0
	if p.key == nil {
		hasSchema = r.keysEmbedSchemas()
	}
	if r.wire.Connect && hasSchema { // JsonConverter requires both members if keys have schemas
		return append(dst, `{"schema":null,"payload":{}}`...)
	}
	return append(dst, "{}"...)
}

// ConnectObstacles names the records of a table that Kafka Connect's converters cannot read, unless Encoding.Connect is
// set without ConnectAuto.
func (r *Router) ConnectObstacles(rel *replication.Relation) (obstacles []string, err error) {
	p, err := r.newPlan(&replication.Change{Relation: rel})
	if err != nil {
		return nil, err
	}
	subjects := []*subject{p.keySubject, p.valueSubject}
	if o := p.outbox; o != nil {
		subjects = []*subject{r.eventSubject(o, "", valueSide)}
	} else if t := r.topics.Lookup(p.topicName); !r.wire.Connect && r.sendsTruncates() &&
		(r.truncateNeedsSubject(p, t) || t != nil && t.Compacted && len(p.keyHead) > 0) {
		obstacles = append(obstacles, "truncates")
	}
	if slices.ContainsFunc(subjects, func(s *subject) bool { return s != nil && s.codec().EmbedsJSON() }) {
		obstacles = append(obstacles, "json columns")
	}
	return obstacles, nil
}
