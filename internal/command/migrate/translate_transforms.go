package migrate

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/walrelay/walrelay/internal/config"
)

// transforms translates the chain of transformations, in its order.
func (t *translator) transforms() {
	for _, name := range t.plugins("transforms") {
		option := "transforms." + name
		applies := t.predicate(option)
		switch class := t.class(option + ".type"); class {
		case "ExtractNewRecordState":
			t.unwrap(option, applies)
		case "EventRouter":
			t.eventRouter(option, applies)
		case "RegexRouter", "ByLogicalTableRouter", "ToLogicalTopicRouter":
			t.addRouter(option, class != "RegexRouter", applies)
		case "PartitionRouting", "ExtractChangedRecordState":
			t.addRowTransform(option, class, applies)
		case "ExtractField$Key":
			t.keyExtractions = append(t.keyExtractions, t.newRowTransform(option, class, applies))
		default:
			t.ignore(option + ".")
			effect := "to hide data, set source.columns or filter the publication"
			if strings.HasSuffix(class, "Key") { // such as ValueToKey and Cast$Key
				effect = keysChange + "; see source.keys and source.columns"
			}
			t.unsafe(option, class+" is NOT applied; "+effect)
		}
	}
	t.ignore("predicates") // they have no effect without a transformation
	for _, side := range []string{"key", "value"} {
		extracted := side == "key" && t.keyExtractions != nil
		if t.converter(side) == rawBytes && len(t.captured) > 0 && !extracted {
			t.unsafe(side+".converter", "table rows are written as JSON; for keys, see format.key: string")
		}
	}
}

// predicate returns a test for the topics that a transformation applies to.
func (t *translator) predicate(option string) func(topic string) bool {
	name, negate := t.get(option+".predicate"), t.enabled(option+".negate", false)
	if name != "" && !slices.Contains(splitList(t.get("predicates"), ","), name) {
		t.fail("predicates", "add "+name+" to it; Kafka Connect would reject the connector too")
	}
	if prefix := "predicates." + name; t.class(prefix+".type") == "TopicNameMatches" {
		re := t.compile(prefix+".pattern", t.get(prefix+".pattern"))
		return func(topic string) bool { return re.MatchString(topic) != negate }
	}
	if name != "" {
		t.unsafe(option, "its predicate is ignored; only TopicNameMatches is translated")
	}
	return func(string) bool { return true }
}

func (t *translator) unwrap(option string, applies func(string) bool) {
	if slices.ContainsFunc(t.captured, func(table Table) bool { return !applies(t.tableTopic(table)) }) {
		t.unsafe(option, "the rows of all tables are unwrapped, not only those that its predicate selects")
	}
	t.set("format.envelope", false)
	t.unwrapDeletes(option)
	if t.rewritesDeletes() { // adding __deleted copies the row
		t.verifyDefaults(option+".replace.null.with.default", true)
	}
	t.ignore(option + ".replace.null.with.default")
	addable := config.Format{Types: config.TypesDebezium}.AddableMembers()
	for _, kind := range []string{"fields", "headers"} {
		add := option + ".add." + kind
		for _, entry := range splitList(t.get(add), ",") {
			if member, _ := config.AddedField(entry, ""); slices.Contains(addable, member) {
				appendTo(t.at("format"), "add-"+kind, entry)
			} else {
				t.unsafe(add, member+" is not added")
			}
		}
		if _, ok := t.Connector[add+".prefix"]; ok {
			t.set("format.add-"+kind+"-prefix", t.get(add+".prefix"))
		}
	}
}

func (t *translator) unwrapped() bool       { return t.at("format")["envelope"] != nil }
func (t *translator) rewritesDeletes() bool { return t.at("format")["deletes"] != nil }

func (t *translator) unwrapDeletes(option string) {
	mode := strings.ToLower(t.get(option + ".delete.tombstone.handling.mode"))
	deletes, drop := t.get(option+".delete.handling.mode"), t.get(option+".drop.tombstones")
	switch {
	case mode != "":
	case deletes+drop == "":
		mode = "tombstone"
		t.unsafe(option, "a delete becomes a tombstone, as in Debezium 3.7; older releases dropped it by default")
	default:
		mode = cmp.Or(map[string]string{
			"drop true": "drop", "rewrite true": "rewrite", "rewrite false": "rewrite-with-tombstone",
		}[strings.ToLower(cmp.Or(deletes, "drop")+" "+cmp.Or(drop, "true"))], "tombstone")
		t.unsafe(option, "delete.handling.mode and drop.tombstones are applied, although Debezium 3.7 ignores them")
	}
	switch mode {
	case "drop":
		appendTo(t.at("source"), "skip", "delete")
		t.unsafe(option, "deletes are skipped, but a key change still sends a tombstone for the old key")
		fallthrough
	case "tombstone", "delete-to-tombstone":
		delete(t.at("format"), "tombstones")
		t.reportTables(option, "tables without a key get the field __deleted", func(table Table) bool {
			return table.DebeziumKey == nil
		})
	case "rewrite":
		t.set("format.tombstones", false)
		fallthrough
	case "rewrite-with-tombstone":
		t.set("format.deletes", "rewrite")
	default:
		t.unsafe(option, "its mode for deletes is unknown; a delete becomes a tombstone")
	}
}

func (t *translator) topics() {
	prefix := t.get("topic.prefix")
	t.tableTopics(prefix)
	if topic := t.topic(prefix + ".message"); topic != prefix+".message" {
		t.set("topics.message", topic)
	}
	heartbeat := t.getOr("topic.heartbeat.prefix", t.get("heartbeat.topics.prefix"))
	if ms := t.number("heartbeat.interval.ms"); ms > 0 {
		t.set("topics.heartbeat", t.topic(heartbeat, prefix))
		if t.converter("key") == rawBytes || t.converter("value") == rawBytes {
			t.unsafe("heartbeat.interval.ms", "heartbeats are written as JSON, not by the converters")
		}
		t.set("topics.heartbeat-interval", config.Duration(time.Duration(max(ms, 100))*time.Millisecond).String())
	}
	const creation = "topic.creation.default."
	for _, option := range t.options(creation) {
		if name := option[len(creation):]; name != "partitions" && name != "replication.factor" {
			t.at("topics", "config")[name] = t.get(option)
		} else if n := t.number(option); n > 0 {
			t.set("topics."+strings.ReplaceAll(name, ".", "-"), n)
		}
	}
}
