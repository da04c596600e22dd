package migrate

import (
	"regexp"
	"regexp/syntax"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/postgres"
)

// This file translates the options that act on the database or add metadata: signals, snapshot statements, replica
// identities, the heartbeat query, transactions and source types.

type namedTables map[string]Table

func tablesByName(tables []Table) namedTables {
	named := namedTables{}
	for _, table := range slices.Backward(tables) {
		named[table.String()] = table
	}
	return named
}

// find returns the table that Debezium means by schema.table, with or without quotes.
func (n namedTables) find(name string) (Table, bool) {
	table, found := n[strings.ReplaceAll(name, `"`, "")]
	return table, found
}

// signalTable must precede topics. Both Debezium and walrelay capture the table even if it is not listed.
func (t *translator) signalTable() {
	const option, channelsOption = "signal.data.collection", "signal.enabled.channels"
	channels := splitList(strings.ToLower(t.getOr(channelsOption, "source")), ",")
	if slices.ContainsFunc(channels, func(c string) bool { return c != "source" }) {
		t.unsafe(channelsOption, "signals are read only from the table; use it or walrelay snapshot for the others")
	}
	name := t.get(option)
	table, found := tablesByName(t.Tables).find(name)
	switch {
	case name == "":
	case !found || !table.Published:
		t.unsafe(option, "it is not one published table, so no signal is read; publish it and set source.signal-table")
	case !slices.Contains(channels, "source"):
		t.note(option, "its rows are not signals, because "+channelsOption+" lacks source")
	default:
		t.set("source.signal-table", table.String())
		if _, captured := tablesByName(t.captured).find(name); !captured {
			t.captured = append(t.captured, table)
		}
	}
}

// snapshotStatements translates the statements that only add a condition. verify needs them even if Debezium has
// finished its snapshot.
func (t *translator) snapshotStatements() {
	const list = "snapshot.select.statement.overrides"
	moreThanWhere := regexp.MustCompile(`(?i);|\b(limit|offset|fetch|union|except|intersect|for|(order|group)\s+by)\b`)
	tables, outboxes := tablesByName(t.captured), tablesByName(t.outboxes)
	for _, name := range splitList(t.get(list), ",") {
		option := list + "." + name
		statement := t.get(option)
		table, captured := tables.find(name)
		_, outbox := outboxes.find(name)
		t.used[option] = captured || outbox
		condition, ok := postgres.ConditionOfSelect(statement, table.Schema, table.Name)
		switch {
		case !captured && !outbox:
		case statement == "":
			t.unsafe(list, "there is no statement for "+name+", so a snapshot SENDS every row; check the option's name")
		case outbox:
			t.differ(option, "outbox[].snapshot selects the existing rows that become events", t.Offset.Unfinished())
		case !ok || moreThanWhere.MatchString(condition):
			t.unsafe(option, "only SELECT * FROM table WHERE … is translated, so a snapshot SENDS every row and column; "+
				"see snapshot.rows and source.columns")
		case condition != "":
			t.at("snapshot", "rows")[table.String()] = condition
			if t.Offset.Unfinished() {
				t.unsafe(option, "if the table's topic has records already, the snapshot SENDS every row")
			}
		}
	}
}

// replicaIdentities writes patterns if they have the effect of Debezium's expressions, and otherwise names.
func (t *translator) replicaIdentities() {
	const option = "replica.identity.autoset.values"
	form := regexp.MustCompile(`(?i)^([^\s:]+):(DEFAULT|FULL|NOTHING|INDEX)(?: (\S+))?$`)
	var expressions, identities []string
	byPattern, byName, exact := map[string]string{}, map[string]string{}, true
	for _, entry := range splitList(t.get(option), ",") {
		m := form.FindStringSubmatch(entry)
		if m == nil || strings.EqualFold(m[2], "INDEX") != (m[3] != "") {
			t.fail(option, "write expression:FULL, expression:DEFAULT or expression:INDEX name, separated by commas")
			continue
		}
		identity := strings.ToLower(strings.TrimSpace(m[2] + " " + m[3])) // Debezium does not quote the index
		if identity == "nothing" {
			t.unsafe(option, "NOTHING is not set on new tables, because their updates and deletes would fail")
			continue
		}
		entries := tableEntries(m[1])
		exact = exact && entries != nil
		for _, e := range entries {
			byPattern[e] = identity
		}
		expressions, identities = append(expressions, m[1]), append(identities, identity)
	}
	list := t.compileList(option, "identities", expressions, ignoreCase)
	for _, table := range slices.Concat(t.captured, t.outboxes) {
		for _, i := range list.matching(table.String()) {
			byName[table.String()] = identities[i]
		}
		identity, _ := glob.Lookup(byPattern, table.String())
		exact = exact && identity == byName[table.String()]
	}
	if !exact {
		byPattern = byName
		t.unsafe(option, "patterns cannot express it; the current tables are listed by name, so add new ones to "+
			"source.replica-identity")
	}
	for entry, identity := range byPattern {
		t.at("source", "replica-identity")[entry] = identity
	}
}

// tableEntries converts an expression over schema.table to names and patterns. It returns nil if that is impossible.
func tableEntries(expression string) []string {
	re, err := syntax.Parse(expression, syntax.Perl)
	if err != nil {
		return nil
	}
	entries := globsOf(re)
	for i, e := range entries {
		if !strings.Contains(e, ".") && strings.HasSuffix(e, "*") {
			entries[i] += ".*"
		}
		if schema, table, _ := strings.Cut(entries[i], "."); schema == "" || table == "" {
			return nil
		}
	}
	return entries
}

// heartbeatQuery translates the query, which Debezium runs only together with heartbeats.
func (t *translator) heartbeatQuery() {
	const option = "heartbeat.action.query"
	if query := t.get(option); query != "" && t.number("heartbeat.interval.ms") > 0 {
		t.set("source.heartbeat-query", query)
		t.note(option, "walrelay runs it as source.heartbeat-query, with a timeout; a failure is only logged")
	}
}

func (t *translator) transactionMetadata() {
	const option = "provide.transaction.metadata"
	if t.ignore("topic.transaction"); !t.enabled(option, false) {
		return
	}
	t.set("topics.transactions", t.topic(t.get("topic.prefix")+"."+t.getOr("topic.transaction", "transaction")))
	t.set("format.debezium.transaction-metadata", true)
	t.note(option, "END counts only the events that are sent, and a transaction without one has no BEGIN and END")
}

// sourceTypes must follow converters, because the options have no effect on records without a schema.
func (t *translator) sourceTypes() {
	debezium, _ := t.at("format")["debezium"].(mapping)
	hasSchemas := debezium["schemas-enable"] != nil || t.at("format")["schema-registry"] != nil
	for _, o := range [][2]string{{"column", "columns"}, {"datatype", "types"}} {
		if option := o[0] + ".propagate.source.type"; !t.patterns(option).isEmpty() && hasSchemas {
			t.set("format.debezium.propagate-"+o[1], t.expressions(option))
		}
	}
}
