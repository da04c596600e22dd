package config

import (
	"cmp"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/internal/base/glob"
)

// Override replaces keys of Topics for one table. Zero values inherit.
type Override struct {
	Topic             string            `yaml:"topic"` // a template like Topics.Table
	Partitions        int               `yaml:"partitions"`
	ReplicationFactor int               `yaml:"replication-factor"`
	Config            map[string]string `yaml:"config"` // merged over Topics.Config

	PartitionBy   []string          `yaml:"partition-by"`   // key columns
	PartitionHash string            `yaml:"partition-hash"` // murmur2 | java
	Headers       map[string]string `yaml:"headers"`        // header → column
}

// Override returns what all entries that cover a table set together. For each key, the most specific entry wins.
func (t Topics) Override(table string) (all Override) {
	under := func(first, other map[string]string) map[string]string {
		if len(first) == 0 {
			return other
		}
		merged := map[string]string{}
		maps.Copy(merged, other)
		maps.Copy(merged, first)
		return merged
	}
	for _, o := range glob.All(t.Overrides, table) {
		all.Topic, all.Partitions = cmp.Or(all.Topic, o.Topic), cmp.Or(all.Partitions, o.Partitions)
		all.ReplicationFactor = cmp.Or(all.ReplicationFactor, o.ReplicationFactor)
		all.Config, all.Headers = under(all.Config, o.Config), under(all.Headers, o.Headers)
		if all.PartitionBy == nil {
			all.PartitionBy, all.PartitionHash = o.PartitionBy, o.PartitionHash
		}
	}
	return all
}

// For returns the settings with one entry of Overrides applied.
func (t Topics) For(entry string) Topics { return t.With(t.Overrides[entry]) }

// With returns the settings with an override applied.
func (t Topics) With(o Override) Topics {
	settings := map[string]string{}
	maps.Copy(settings, t.Config)
	maps.Copy(settings, o.Config)
	t.Table, t.Config, t.Overrides = cmp.Or(o.Topic, t.Table), settings, nil
	t.Partitions = cmp.Or(o.Partitions, t.Partitions)
	t.ReplicationFactor = cmp.Or(o.ReplicationFactor, t.ReplicationFactor)
	return t
}

// overrides validates topics.overrides.
func (v *validator) overrides(c Config) {
	inheritsProblem := v.reportedWithin("topics.config") || v.reported("topics.replication-factor")
	for _, table := range slices.Sorted(maps.Keys(c.Topics.Overrides)) {
		path, o := join("topics.overrides", table), c.Topics.Overrides[table]
		if !v.outboxes.Any(table) {
			v.plainTable(c, path, table, "")
		} else if o.Topic != "" {
			v.report(path, "", "is an outbox table, whose entry names its topics", "set topic in its outbox entry")
		}
		if reason, remedy := fixedTemplate(o.Topic, "prefix", "schema", "table"); o.Topic != "" && reason != "" {
			v.report(path+".topic", o.Topic, reason, remedy)
		} else if reason := reservedTopic(strings.ReplaceAll(o.Topic, "{prefix}", v.prefix), v.reserved); reason != "" {
			v.report(path+".topic", o.Topic, reason, "write another name")
		}
		for _, f := range fieldsOf(reflect.ValueOf(o)) {
			if f.value.CanInt() && !f.value.IsZero() {
				v.bounds(join(path, f.key), f.value, v.table.at(join("topics", f.key)))
			}
		}
		v.overrideColumns(c, path, table, o)
		if !inheritsProblem {
			v.topicSettings(path, c.Topics.For(table))
		}
	}
}

// plainTable checks that a key is a pattern, or names a captured or excluded table that is not an outbox.
func (v *validator) plainTable(c Config, path, table, outboxRemedy string) {
	v.tableEntry(path, table)
	switch {
	case v.outboxes.Any(table):
		v.report(path, "", "is an outbox table", outboxRemedy)
	case glob.IsPattern(table): // its tables may come later
	case v.isUnknown(c, table):
		v.report(path, "", "is not captured", "correct the name, add the table to source.tables, or remove this entry")
	}
}

// overrideSchema describes an Override like the keys that it replaces, without their defaults.
func (t table) overrideSchema() map[string]any {
	properties := map[string]any{}
	for _, f := range fieldsOf(reflect.ValueOf(Override{})) {
		s := t.at(join("topics", f.key))
		s.omitEmpty = true
		properties[f.key] = t.valueSchema(s.path, f.value, s)
	}
	return mappingSchema(nullable("object"), properties)
}
