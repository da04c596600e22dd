package config

import (
	"maps"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/internal/base/extras"
)

// Values of format.oversize and source.secrets.
const (
	OversizeDeadLetter = "dead-letter"
	OversizeTrim       = "trim"
	SecretsSend        = "send"
	SecretsWithhold    = "withhold"
)

const (
	hashMurmur2, hashJava        = "murmur2", "java"
	unlistedIgnore, unlistedWarn = "ignore", "warn"
	markedSend, markedSkip       = "send", "skip"
)

// Extras returns the headers and the partition-by of an override.
func (o Override) Extras() extras.Table {
	t := extras.Table{Headers: o.Headers, PartitionBy: o.PartitionBy}
	if o.PartitionHash == hashJava {
		t.JavaPartitions = int32(o.Partitions)
	}
	return t
}

// SkipsMarked returns each entry of an outbox table, and whether it has marked-inserts: skip.
func (c Config) SkipsMarked() map[string]bool { return c.hasMarkedInserts(markedSkip) }

// SendsMarked is like SkipsMarked, for marked-inserts: send.
func (c Config) SendsMarked() map[string]bool { return c.hasMarkedInserts(markedSend) }

func (c Config) hasMarkedInserts(value string) map[string]bool {
	has := map[string]bool{}
	for _, o := range c.Outbox {
		if o.Table != "" {
			has[o.Table] = o.MarkedInserts == value
		}
	}
	return has
}

// UnlistedTables returns the test for a table that deserves a warning if it is not selected. It is nil with
// source.unlisted: ignore.
func (s Source) UnlistedTables() func(schema, table string) bool {
	if s.Unlisted != unlistedWarn {
		return nil
	}
	return s.Tables.Indexed(func(g Globs, schema, table string) bool {
		return !g.Explicit(schema, table) && !isWorkingCopy(schema, table)
	})
}

// contextPrefix validates source.context-prefix.
func (v *validator) contextPrefix(c Config) {
	prefix := c.Source.ContextPrefix
	if prefix != "" && slices.ContainsFunc(c.Outbox, func(o Outbox) bool { return o.Prefix == prefix }) {
		v.report("source.context-prefix", prefix, "is also the message-prefix of an outbox", "write another prefix")
	}
}

// overrideColumns validates the keys of an override that name columns.
func (v *validator) overrideColumns(c Config, path, table string, o Override) {
	if v.outboxes.Any(table) && len(o.Headers)+len(o.PartitionBy) > 0 {
		v.report(path, "", "is an outbox table, whose entry has the headers and partitions of its events",
			"set headers, key or partition in its outbox entry")
	}
	v.distinct(path+".partition-by", o.PartitionBy, "column")
	switch at := path + ".partition-hash"; {
	case o.PartitionHash == "":
	case o.PartitionHash != hashMurmur2 && o.PartitionHash != hashJava:
		v.report(at, o.PartitionHash, "is not a known hash", "write murmur2 or java")
	case len(o.PartitionBy) == 0:
		v.report(at, o.PartitionHash, "has no effect without partition-by", "write partition-by, or remove it")
	case o.PartitionHash == hashJava && o.Partitions == 0:
		v.report(at, o.PartitionHash, "needs partitions beside it", "write Debezium's partition.topic.num as partitions")
	}
	added := func(name string) bool {
		return slices.ContainsFunc(c.Format.AddHeaders, func(entry string) bool {
			_, added := AddedField(entry, c.Format.AddHeadersPrefix)
			return added == name
		})
	}
	for _, name := range slices.Sorted(maps.Keys(o.Headers)) {
		if at := join(path+".headers", name); name == "" || c.Format.reservesHeader(name) || added(name) {
			v.report(at, "", "is empty, or a header that walrelay writes itself", "write another name")
		} else if o.Headers[name] == "" {
			v.report(at, `""`, "is empty", "write the column's name")
		}
	}
}

// tableHeaders lists the headers that walrelay writes to the records of tables. topics.overrides may use none of them.
// format.add-headers is refused only those that are true here, because a file that loads must keep loading.
func (f Format) tableHeaders() map[string]bool {
	return map[string]bool{
		"position": true, "replay": true, "previous-key": true, "toast-read": true, "toast-missing": true,
		"repair": false, "overflow": false, "source-table": false,

		extras.HeaderVersion: f.Version, extras.HeaderChanged: f.ChangedColumns,
		extras.HeaderTrimmed: f.Oversize == OversizeTrim,
	}
}

// reservesHeader reports whether a header of topics.overrides could collide with one that walrelay writes.
func (f Format) reservesHeader(name string) bool {
	_, listed := f.tableHeaders()[name]
	return listed || strings.HasPrefix(name, extras.HeaderContext) || strings.HasPrefix(name, "__debezium.")
}
