package config

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/internal/base/glob"
)

// Capture reports whether a table is captured. The signal table always is, because signals arrive in the stream.
func (s Source) Capture(schema, table string) bool {
	return s.isSignalTable(schema, table) || s.Tables.Capture(schema, table)
}

// Explicit is Globs.Explicit for Capture.
func (s Source) Explicit(schema, table string) bool {
	return s.isSignalTable(schema, table) || s.Tables.Explicit(schema, table)
}

// Indexed returns a method such as Capture as a function whose time does not grow with the names in Tables.
func (s Source) Indexed(method func(s Source, schema, table string) bool) func(schema, table string) bool {
	return s.Tables.Indexed(func(few Globs, schema, table string) bool {
		return method(Source{SignalTable: s.SignalTable, Tables: few}, schema, table)
	})
}

func (s Source) isSignalTable(schema, table string) bool {
	signalSchema, signalTable, _ := strings.Cut(s.SignalTable, ".")
	return schema == signalSchema && table == signalTable
}

// signalTable validates source.signal-table.
func (v *validator) signalTable(c Config, path, table string) {
	if v.tableName(path, table); v.reported(path) {
		return
	}
	v.plainTable(c, path, table, "name a table with the columns id, type and data")
	hides := func(c Columns) bool { return slices.ContainsFunc([]string{"id", "type", "data"}, c.Hides) }
	if slices.ContainsFunc(glob.All(c.Source.Columns, table), hides) {
		v.report(path, table, "has id, type or data hidden by source.columns, but signals are logged and stored in Kafka",
			"remove these columns from its entry")
	}
}

// replicaIdentity validates an entry of source.replica-identity.
func (v *validator) replicaIdentity(c Config, path, entry string) {
	identity := c.Source.ReplicaIdentity[entry]
	if schema, table, _ := strings.Cut(entry, "."); schema == "" || table == "" ||
		strings.Contains(entry, `"`) || entry[0] == '!' {
		v.report(path, "", "is not a table or a pattern", "write schema.table with * and ?, without SQL quotes")
	}
	switch index, isIndex := strings.CutPrefix(identity, "index "); {
	case identity == "full", identity == "default", isIndex && strings.TrimSpace(index) != "":
	case identity == "nothing":
		v.report(path, identity, "would make UPDATE and DELETE fail on a published table",
			"remove the entry; to send only inserts, set source.skip")
	default:
		v.report(path, quoteEmpty(identity), "is not a replica identity", "write full, default or index NAME")
	}
}

// snapshotRows validates an entry of snapshot.rows. PostgreSQL checks the conditions themselves.
func (v *validator) snapshotRows(c Config, path, table string) {
	if strings.TrimSpace(c.Snapshot.Rows[table]) == "" {
		v.report(path, `""`, "is empty", `write a SQL condition, such as "placed >= '2026-01-01'"`)
	}
}

// debeziumMetadata validates the options that add Debezium's metadata to records.
func (v *validator) debeziumMetadata(c Config) {
	const needsTypes, setTypes = "needs format.types: debezium", "write that, or remove this key"
	f := c.Format
	if path := "format.debezium.transaction-metadata"; f.Debezium.TransactionMetadata && f.Types != TypesDebezium {
		v.report(path, "true", needsTypes, setTypes)
	} else if f.Debezium.TransactionMetadata && c.Topics.Transactions == "" {
		v.report(path, "true", "needs a topic for BEGIN and END", `write topics.transactions: "{prefix}.transaction"`)
	}
	propagate := func(path string, expressions []string) {
		for i, expression := range expressions {
			_, alone := regexp.Compile(expression)
			_, grouped := regexp.Compile("(?:" + expression + ")") // as it is used
			if err := cmp.Or(alone, grouped); err != nil {
				v.report(fmt.Sprintf("%s[%d]", path, i), expression, "is not a regular expression: "+err.Error(),
					"write it in RE2 syntax")
			}
		}
		switch {
		case len(expressions) == 0:
		case f.Types != TypesDebezium:
			v.report(path, "", needsTypes, setTypes)
		case !f.Debezium.SchemasEnable && !f.UsesRegistry():
			v.report(path, "", "has no effect, because the records have no schema",
				"write format.debezium.schemas-enable: true, use a schema registry, or remove this key")
		}
	}
	propagate("format.debezium.propagate-columns", f.Debezium.PropagateColumns)
	propagate("format.debezium.propagate-types", f.Debezium.PropagateTypes)
}
