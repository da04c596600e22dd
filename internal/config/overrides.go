package config

import (
	"cmp"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/internal/base/quoting"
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

// For returns the settings of a table's topic, with its override applied.
func (t Topics) For(table string) Topics {
	o, settings := t.Overrides[table], map[string]string{}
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
		if !c.IsOutbox(table) {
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

// plainTable checks that a key names a captured table that is not an outbox.
func (v *validator) plainTable(c Config, path, table, outboxRemedy string) {
	v.tableName(path, table)
	switch schema, name, _ := strings.Cut(table, "."); {
	case c.IsOutbox(table):
		v.report(path, "", "is an outbox table", outboxRemedy)
	case !c.Source.Capture(schema, name) && !v.reportedWithin("source.tables"):
		v.report(path, "", "is not captured", "correct the name, add the table to source.tables, or remove this entry")
	}
}

// overridesSchema describes topics.overrides like the keys that it replaces, without their defaults.
func (t table) overridesSchema() map[string]any {
	properties := map[string]any{}
	for _, f := range fieldsOf(reflect.ValueOf(Override{})) {
		s := t.at(join("topics", f.key))
		s.omitEmpty = true
		properties[f.key] = t.valueSchema(s.path, f.value, s)
	}
	entry := map[string]any{"type": nullable("object"), "properties": properties, "additionalProperties": false}
	return map[string]any{"type": nullable("object"), "additionalProperties": entry}
}

func (p *printer) overrides(all map[string]Override, indent string) {
	for _, table := range slices.Sorted(maps.Keys(all)) {
		fmt.Fprintf(&p.out, "%s%s:\n", indent, quoting.YAMLKey(table))
		for _, f := range fieldsOf(reflect.ValueOf(all[table])) {
			if !f.value.IsZero() {
				p.entry(f.key, f.value, "", indent+"  ")
			}
		}
	}
}
