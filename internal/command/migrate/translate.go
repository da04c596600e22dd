package migrate

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/config"
)

// Input is what Translate works from.
type Input struct {
	Connector Connector
	Tables    []Table
	Cluster   Cluster
	// Offset is zero if it is not known. If its snapshot is unfinished, the configuration reads the tables.
	Offset Offset
	// DSN and Brokers, if set, replace the connector's addresses.
	DSN     string
	Brokers []string
	// File is the absolute path of the configuration. Secrets are stored beside it.
	File string

	// All translations of a connector share these.
	lists       map[listKey]*patterns
	columnNames map[string]bool // see normalizedColumns
}

// Difference describes an option that has no exact counterpart. It contains no secrets.
type Difference struct {
	Option, Effect string
	// Unsafe means that data could be exposed, omitted or changed. The user must accept it by the option's name.
	Unsafe bool
}

// Translation is a configuration that is not written yet.
type Translation struct {
	YAML        []byte
	Secrets     map[string]string // contents by file name
	Differences []Difference

	compressedUpTo int // bytes of the largest record that Debezium would compress; 0 without compression
}

// Config loads the translation as if its files were written.
func (t Translation) Config(env func(string) (string, bool)) (config.Config, error) {
	return config.Parse(t.YAML, env, func(file string) ([]byte, error) {
		if secret, ok := t.Secrets[file]; ok {
			return []byte(secret), nil
		}
		return config.ReadReference(file)
	})
}

// Connection translates only what is needed to reach the slot and Kafka.
func Connection(in Input) (Translation, error) { return newTranslator(in).finish() }

// Translate returns the configuration that produces the connector's topics, keys and values. Every option that does not
// have its default either changes the result or is named in a difference.
func Translate(in Input) (Translation, error) {
	in.lists, in.columnNames = map[listKey]*patterns{}, normalizedColumns(in.Tables)
	t := newTranslator(in)
	for _, step := range t.steps() {
		step()
	}
	t.reportUnused()
	return t.finish()
}

// steps returns the parts of a translation, in their order.
func (t *translator) steps() []func() {
	return []func(){
		t.copyOptions,
		t.selectTables,
		t.selectColumns,
		t.converters,
		t.transforms,
		t.hideColumns,
		t.includeSecrets,
		t.keys,
		t.extractKeys,
		t.translateRowTransforms,
		t.verifyRows,
		t.reportQuirks,
		t.skipUnchanged,
		t.snapshot,
		t.signalTable,
		t.topics,
		t.operations,
		t.newTopics,
		t.failures,
		t.postProcessors,
		t.heartbeatQuery,
		t.snapshotStatements,
		t.replicaIdentities,
		t.transactionMetadata,
		t.sourceTypes,
		t.reportUnread,
	}
}

// maxName keeps the connector's name below walrelay's limit.
const maxName = 47

type mapping = map[string]any

type translator struct {
	Input
	out      Translation
	reported map[Difference]bool // those of out
	doc      mapping
	defaults map[string]string
	read     map[string]bool // options that have been dealt with
	ignored  map[string]bool // options that have no effect, unless they are read
	used     map[string]bool // whether an option has an effect, if that is known without another translation
	errs     []error

	captured []Table // without outbox tables, once the transformations are translated
	outboxes []Table

	rowTransforms  []rowTransform
	keyExtractions []rowTransform
	routers        []topicRouter
	visible        func(column string) bool // by schema.table.column, as in masks
	masks          mapping
}

func newTranslator(in Input) *translator {
	t := &translator{Input: in, doc: mapping{}, defaults: defaults(), read: map[string]bool{"connector.class": true}}
	t.out.Secrets, t.ignored, t.used = map[string]string{}, map[string]bool{}, map[string]bool{}
	t.reported = map[Difference]bool{}
	t.set("name", cmp.Or(connectorName(t.get("name")), connectorName(t.get("topic.prefix"))))
	t.set("source.slot", t.get("slot.name"))
	t.set("source.publication", t.get("publication.name"))
	t.set("source.publication-mode", "existing")
	t.database()
	t.kafka()
	return t
}

// connectorName returns a valid name that resembles text, or "" if text has no ASCII letter or digit.
func connectorName(text string) string {
	name := regexp.MustCompile(`[^a-z0-9_-]`).ReplaceAllString(strings.ToLower(text), "-")
	return strings.Trim(name[:min(len(name), maxName)], "-_")
}

var providerReference = regexp.MustCompile(`\$\{\w+:`)

// get returns an option or its default. The caller must translate it or report a difference.
func (t *translator) get(option string) string {
	value := strings.TrimSpace(t.Connector[option])
	if !t.read[option] && providerReference.MatchString(value) {
		t.fail(option, "its config provider cannot be resolved here; write ${env:NAME} and set that variable")
	}
	t.read[option] = true
	return cmp.Or(value, t.defaults[option])
}

func (t *translator) getOr(option, fallback string) string { return cmp.Or(t.get(option), fallback) }

func (t *translator) enabled(option string, fallback bool) bool {
	return strings.EqualFold(t.getOr(option, strconv.FormatBool(fallback)), "true")
}

// class returns the name of a Java class without its package.
func (t *translator) class(option string) string {
	name := t.get(option)
	return name[strings.LastIndex(name, ".")+1:]
}

// options returns the sorted names of the options that start with prefix.
func (t *translator) options(prefix string) (names []string) {
	for name := range t.Connector {
		if strings.HasPrefix(name, prefix) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

func (t *translator) ignore(prefix string) {
	for _, option := range t.options(prefix) {
		t.ignored[option] = true
	}
}

// plugins returns the names in a list such as transforms. The options of a name that is not listed have no effect.
func (t *translator) plugins(list string) []string {
	names := splitList(t.get(list), ",")
	for _, option := range t.options(list + ".") {
		if !slices.ContainsFunc(names, func(name string) bool { return strings.HasPrefix(option, list+"."+name+".") }) {
			t.ignored[option] = true
		}
	}
	return names
}

// at returns the mapping at a path of the configuration, creating it if needed.
func (t *translator) at(path ...string) mapping {
	m := t.doc
	for _, key := range path {
		if m[key] == nil {
			m[key] = mapping{}
		}
		m = m[key].(mapping)
	}
	return m
}

func (t *translator) set(key string, value any) {
	path := strings.Split(key, ".")
	t.at(path[:len(path)-1]...)[path[len(path)-1]] = value
}

func appendTo(m mapping, key, value string) {
	if list, _ := m[key].([]string); !slices.Contains(list, value) {
		m[key] = append(list, value)
	}
}

// withReferences is text whose ${…} the configuration resolves. In all other strings, they are escaped.
type withReferences string

// literal returns a copy of a part of the document with its strings escaped.
func literal(value any) any {
	switch v := value.(type) {
	case string:
		return quoting.NoReferences(v)
	case []string:
		return literals(v)
	case []mapping:
		return literals(v)
	case mapping:
		m := mapping{}
		for key, inner := range v {
			m[key] = literal(inner)
		}
		return m
	}
	return value
}

func literals[T any](values []T) (list []any) {
	for _, v := range values {
		list = append(list, literal(v))
	}
	return list
}

// secret returns a reference to a file that will hold value.
func (t *translator) secret(name, value string) withReferences {
	t.out.Secrets[t.File+"."+name] = value
	return withReferences("${file:" + t.File + "." + name + "}")
}

func (t *translator) differ(option, effect string, unsafe bool) {
	if d := (Difference{displayName(option), effect, unsafe}); !t.reported[d] {
		t.out.Differences, t.reported[d] = append(t.out.Differences, d), true
	}
}

func (t *translator) note(option, effect string)   { t.differ(option, effect, false) }
func (t *translator) unsafe(option, effect string) { t.differ(option, effect, true) }

func (t *translator) fail(option, reason string) {
	t.errs = append(t.errs, fmt.Errorf("%s: %s", displayName(option), reason))
}

func (t *translator) number(option string) int {
	n, err := strconv.Atoi(t.getOr(option, "0"))
	if err != nil {
		t.fail(option, "write a number")
	}
	return n
}

func (t *translator) copyOptions() {
	t.set("format.types", config.TypesDebezium)
	for _, option := range t.options("") {
		r, _ := ruleFor(option)
		if r.status != statusSame {
			continue
		}
		value := t.get(option)
		if strings.HasSuffix(option, ".mode") {
			value = strings.ToLower(value)
		}
		switch _, err := strconv.Atoi(t.defaults[option]); {
		case err == nil:
			t.set(r.key, t.number(option))
		case t.defaults[option] == "true":
			t.set(r.key, t.enabled(option, true))
		case value == "microseconds" || value == "nanoseconds" || strings.HasPrefix(value, "hex:"):
			t.unsafe(option, "this value is not supported; records use the default")
		default:
			t.set(r.key, value)
		}
	}
}

func (t *translator) operations() {
	skipped := splitList(strings.ToLower(t.get("skipped.operations")), ",")
	for _, op := range skipped {
		if name, ok := map[string]string{"c": "insert", "u": "update", "d": "delete"}[op]; ok {
			appendTo(t.at("source"), "skip", name)
		} else if op != "t" && op != "none" {
			t.fail("skipped.operations", "write c, u, d, t or none")
		}
	}
	switch {
	case len(t.captured) == 0:
	case slices.Contains(skipped, "t") || t.unwrapped(): // unwrapping drops truncates
		appendTo(t.at("source"), "skip", "truncate") // otherwise they become deletes
	default:
		t.set("topics.partitions", 1)
		t.set("format.debezium.truncates", "ordered")
		t.set("format.kafka-connect", config.ConnectAlways)
		t.unsafe("skipped.operations", "truncates are sent only to topics with one partition, as new ones will have; "+
			"see format.debezium.truncates")
	}
}

// takesSnapshot reports whether Debezium is known to read the tables before it streams.
func (c Connector) takesSnapshot() bool {
	mode := strings.ToLower(strings.TrimSpace(c["snapshot.mode"]))
	return slices.Contains([]string{"", "initial", "initial_only", "when_needed", "always"}, mode)
}

func (t *translator) snapshot() {
	const only = "snapshot.include.collection.list"
	switch strings.ToLower(t.get("snapshot.mode")) {
	case "initial", "never", "no_data":
	case "when_needed", "always":
		t.note("snapshot.mode", "tables are read again only for a repair, or by walrelay snapshot")
	default:
		t.unsafe("snapshot.mode", "walrelay streams all changes, and reads tables only on request")
	}
	if !t.Connector.takesSnapshot() && !t.Offset.Unfinished() { // a repair would send rows that consumers never had
		t.set("snapshot.mode", config.SnapshotNever)
	}
	wanted := t.patterns(only)
	var excluded []string
	for _, table := range t.captured {
		if !wanted.admits(table.String()) {
			excluded = append(excluded, table.glob())
		}
	}
	if excluded != nil {
		t.set("snapshot.exclude", excluded)
	}
}

func (t *translator) postProcessors() {
	for _, name := range t.plugins("post.processors") {
		option := "post.processors." + name
		if cmp.Or(t.class(option+".type"), t.class(name+".type")) != "ReselectColumnsPostProcessor" {
			t.unsafe(option, "this post processor is not applied; it may hide or change data")
			continue
		}
		t.ignore(option + ".reselect.")
		t.ignore(name + ".reselect.")
		reselects := func(what string) bool {
			return t.enabled(option+".reselect."+what, true) && t.enabled(name+".reselect."+what, true)
		}
		if reselects("unavailable.values") {
			t.unsafe(option, "unchanged TOAST values of all columns are looked up, and such records get a header")
		}
		if reselects("null.values") {
			t.unsafe(option, "NULL stays NULL, while Debezium looks up the column's current value")
		}
	}
}

// isSet reports whether an option has another value than its default.
func (t *translator) isSet(option string) bool {
	return !strings.EqualFold(strings.TrimSpace(t.Connector[option]), t.defaults[option])
}

// reportUnread applies options.txt to the options that nothing has translated.
func (t *translator) reportUnread() {
	t.ignore(overridden)
	for _, option := range t.options("") {
		switch {
		case !t.isSet(option), t.read[option], t.needless(option):
		case t.ignoredByDebezium(option):
			t.note(option, "ignored, as by Debezium's PostgreSQL connector")
		default:
			r, _ := ruleFor(option)
			t.differ(option, "no counterpart: "+strings.ReplaceAll(r.remark, "`", ""), r.status != statusMissing)
		}
	}
}

// reportUnused names the options without which the translation is the same. Of two that replace each other, it names
// the first.
func (t *translator) reportUnused() {
	var unused []string
	needed := t.Input
	needed.Connector = maps.Clone(t.Connector)
	for _, option := range t.options("") {
		if !t.isSet(option) || option == "name" || option == "connector.class" || t.errs != nil {
			continue
		}
		delete(needed.Connector, option)
		if t.sameWithout(option, needed) {
			unused = append(unused, displayName(option))
		} else {
			needed.Connector[option] = t.Connector[option]
		}
	}
	if unused != nil {
		t.note("not used", strings.Join(unused, ", "))
	}
}

func (t *translator) sameWithout(option string, without Input) bool {
	if !t.read[option] {
		return t.needless(option)
	}
	if used, known := t.used[option]; known {
		return !used
	}
	// Most options show their effect early: in the connection, or as a difference, which no later step removes.
	other := newTranslator(without)
	if !newTranslator(t.Input).equals(other) {
		return false
	}
	isNew := func(d Difference) bool { return !t.reported[d] }
	for _, step := range other.steps() {
		step()
		if other.errs != nil || slices.ContainsFunc(other.out.Differences, isNew) {
			return false
		}
	}
	return t.equals(other)
}

func (t *translator) equals(other *translator) bool {
	return other.errs == nil && reflect.DeepEqual(other.doc, t.doc) && reflect.DeepEqual(other.out, t.out)
}

// needless reports whether an option that was not read is known to have no effect.
func (t *translator) needless(option string) bool {
	r, _ := ruleFor(option)
	return t.ignored[option] || r.status == statusNotNeeded
}

func (t *translator) finish() (Translation, error) {
	t.dropDefaults()
	text := bytes.NewBufferString("# Written by walrelay migrate debezium.\n")
	for _, d := range t.out.Differences {
		fmt.Fprintf(text, "# %s\n", quoting.Terminal(strings.Join(strings.Fields(d.Option+": "+d.Effect), " ")))
	}
	for _, key := range []string{"name", "source", "snapshot", "outbox", "topics", "format", "kafka", "dead-letter"} {
		if value, ok := t.doc[key]; ok {
			e := yaml.NewEncoder(text)
			e.SetIndent(2)
			t.errs = append(t.errs, e.Encode(mapping{key: literal(value)}), e.Close())
		}
	}
	t.out.YAML = text.Bytes()
	return t.out, errors.Join(t.errs...)
}
