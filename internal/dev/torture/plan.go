package main

import (
	"fmt"
	"math/rand/v2"
	"strings"

	"github.com/walrelay/walrelay/internal/dev/torture/oracle"
)

// dice draws the choices of a world or an action.
type dice struct{ *rand.Rand }

func newDice(seed, stream uint64) dice { return dice{rand.New(rand.NewPCG(seed, stream))} }

func (d dice) chance(percent int) bool { return d.IntN(100) < percent }

// between includes both limits.
func (d dice) between(low, high int) int { return low + d.IntN(high-low+1) }

func pick[T any](d dice, choices ...T) T { return choices[d.IntN(len(choices))] }

// section is a mapping of the configuration file.
type section = map[string]any

// plan is a world before it exists. The same spec gives the same plan.
type plan struct {
	dice
	name   string // of the connector
	major  int
	config section
	format oracle.Format
	fake   fakeSpec

	restricted *restrictions // nil in a world without limits

	server    map[string]string // PostgreSQL's settings
	role      []string          // those of walrelay's role
	instances int
	speedup   int  // of walrelay's polls
	catchesUp bool // walrelay takes a few KiB of unread WAL for a backlog
	declines  bool // the file turns off what the defaults turn on; see drawDefaults

	tables []*table
	outbox *outbox
	later  []*outbox // those that faults have added
	tags   int64     // handed out so far

	layout string // as in spec

	changedRows bool      // as in spec
	tenancy     tenancy   // zero unless that is tenantLayout
	tenants     []*outbox // those that are in use

	polling, messages, signals bool
	// publication is "" for a managed one, otherwise what it is FOR: "ALL TABLES" or "TABLE".
	publication string
	byLeaf      bool
	fromStandby bool
	onReplica   bool // tables are read on a standby: that of the stream, if it has one
}

// set writes a key of the configuration. nil removes it.
func (p *plan) set(key string, value any) {
	parts := strings.Split(key, ".")
	at := p.section(parts[:len(parts)-1]...)
	if at[parts[len(parts)-1]] = value; value == nil {
		delete(at, parts[len(parts)-1])
	}
}

func (p *plan) section(path ...string) section {
	at := p.config
	for _, name := range path {
		if at[name] == nil {
			at[name] = section{}
		}
		at = at[name].(section)
	}
	return at
}

// get returns a key of the configuration as text, or standard if it is not set.
func (p *plan) get(key, standard string) string {
	var at any = p.config
	for name := range strings.SplitSeq(key, ".") {
		parent, _ := at.(section)
		if at = parent[name]; at == nil {
			return standard
		}
	}
	return fmt.Sprint(at)
}

// maybe sets a key to one of the choices, with this chance.
func (p *plan) maybe(percent int, key string, choices ...any) bool {
	drawn := p.chance(percent)
	if drawn {
		p.set(key, pick(p.dice, choices...))
	}
	return drawn
}

func (p *plan) add(key, entry string) {
	parent, name, _ := strings.Cut(key, ".")
	list, _ := p.section(parent)[name].([]string)
	p.set(key, append(list, entry))
}

func (p *plan) debezium() bool { return p.get("format.types", "") == "debezium" }

// topic fills in the prefix of a topic's template.
func (p *plan) topic(key, standard string) string {
	return strings.ReplaceAll(p.get(key, standard), "{prefix}", p.get("topics.prefix", p.name))
}

func (p *plan) deadLetterTopic() string { return p.topic("dead-letter.topic", "{prefix}.dead-letter") }
func (p *plan) checkpointTopic() string { return p.get("kafka.checkpoint-topic", "_walrelay."+p.name) }
func (p *plan) transactionalID() string { return p.get("kafka.transactional-id", "walrelay-"+p.name) }
func (p *plan) slot() string            { return p.get("source.slot", "walrelay_"+p.name) }
func (p *plan) publicationName() string { return p.get("source.publication", "walrelay_"+p.name) }

// drawPlan draws everything but the addresses of the servers.
func drawPlan(s spec, name string) *plan {
	p := &plan{dice: newDice(s.Seed, 1), name: name, major: s.Postgres, instances: 1, config: section{"name": name}}
	p.changedRows = s.ChangedRows
	p.fake = fakeSpec{nodes: pick(p.dice, 1, 1, 3), old: p.chance(50), acls: p.chance(40) && s.Kafka == fakeKafka}
	if p.chance(20) {
		p.instances = 2
	}
	p.polling, p.speedup = p.chance(6), pick(p.dice, 1, 2, 2, 3)
	limits := newDice(s.Seed, 21)
	if s.Restricted {
		p.fake.acls = s.Kafka == fakeKafka
		p.polling = p.polling || limits.chance(12)
		p.set("kafka.client-id", "walrelay-"+name)
	}
	if p.layout = s.Layout; p.layout != "" {
		p.polling = false // it has no slot to lose
	}
	p.drawSettings()
	p.drawCommon()
	p.drawFormat()
	if p.polling {
		p.set("source.mode", "polling")
		p.set("source.poll-interval", pick(p.dice, "100ms", "300ms"))
	} else {
		p.drawStream()
		p.drawTopics()
	}
	p.drawTables()
	if p.polling || p.layout != "" || p.chance(75) {
		p.drawOutbox()
	}
	if p.layout == tenantLayout {
		p.drawTenancy()
	}
	if !p.polling {
		p.drawValues(newDice(s.Seed, 5))
		p.onReplica = newDice(s.Seed, 6).chance(25)
		if p.format.Versions = newDice(s.Seed, 9).chance(60); p.format.Versions {
			p.set("format.version", true)
		}
		if newDice(s.Seed, 23).chance(60) {
			p.set("source.on-lost-slot", "recover")
		}
	}
	p.drawDefaults(newDice(s.Seed, 22))
	if s.Restricted {
		p.drawRestrictions(limits)
	}
	return p
}

// drawDefaults leaves the defaults to half of the worlds. The others have no lookups, compaction, audit or waiting
// events, unless they have drawn them.
func (p *plan) drawDefaults(d dice) {
	if d.chance(15) {
		p.set("dead-letter.events", pick(d, "wait", "on-error"))
	}
	p.declines = d.chance(50)
	if p.declines {
		p.setUnlessDrawn("dead-letter.events", "on-error")
	}
	if p.polling {
		return
	}
	if p.declines || p.get("format.toast", "") != "" {
		p.setUnlessDrawn("source.toast", "omit")
	}
	if p.declines && p.get("source.skip", "") == "" {
		p.set("source.dropped-partitions", section{"*.*": "delete"})
	}
	if p.declines {
		p.setUnlessDrawn("audit.enabled", false)
	}
	if p.declines || p.get("format.key", "") == p.format.Value { // a table that loses its key would wait for an operator
		p.set("topics.compact-after", "0s")
	}
}

func (p *plan) setUnlessDrawn(key string, value any) {
	if p.get(key, "") == "" {
		p.set(key, value)
	}
}

// waits reports whether an event that cannot be delivered waits.
func (p *plan) waits() bool { return p.get("dead-letter.events", "wait") == "wait" }

// drawValues draws settings that change only what a record holds.
func (p *plan) drawValues(d dice) {
	if d.chance(15) && p.get("source.toast", "") == "" && !p.debezium() {
		p.set("source.toast", "marker")
	}
	for _, t := range p.tables {
		if t.shape == composite && t.secret == "" && d.chance(60) {
			p.maskKey(t)
		}
	}
}

// connect adds the addresses of the servers.
func (p *plan) connect(source, primary string, brokers []string, registry string) {
	p.set("source.dsn", dsn("walrelay", source))
	if p.fromStandby {
		p.set("source.primary-dsn", dsn("walrelay", primary))
	}
	if p.onReplica {
		p.set("snapshot.dsn", dsn("walrelay", source)) // readOnReplica changes it if the source is the primary
	}
	p.set("kafka.brokers", brokers)
	if p.format.Value != "json" {
		p.set("format.schema-registry.url", registry)
	}
}

// roleSettings must make no difference to walrelay.
func roleSettings() []string {
	return []string{
		"DateStyle = 'German'", "DateStyle = 'SQL, DMY'", "TimeZone = 'Asia/Kathmandu'", "IntervalStyle = 'iso_8601'",
		"bytea_output = 'escape'", "extra_float_digits = -3", "search_path = ''", "quote_all_identifiers = on",
		"array_nulls = off", "transform_null_equals = on", "default_transaction_isolation = 'serializable'",
		"client_encoding = 'LATIN1'", "client_min_messages = 'log'", "row_security = off", "enable_indexscan = off",
		"idle_session_timeout = '3s'", "backslash_quote = off", "synchronous_commit = off",
	}
}

func (p *plan) drawSettings() {
	p.server = map[string]string{}
	for _, s := range [][2]string{
		{"wal_sender_timeout", "10s"}, {"track_commit_timestamp", "on"},
		{"wal_compression", "on"}, {"full_page_writes", "on"}, {"max_slot_wal_keep_size", "1GB"},
	} {
		if p.chance(20) {
			p.server[s[0]] = s[1]
		}
	}
	if p.chance(50) {
		p.server["logical_decoding_work_mem"] = "64kB"
	}
	for _, s := range roleSettings() {
		if p.chance(15) {
			p.role = append(p.role, s)
		}
	}
	if p.chance(20) && p.major < 19 { // which has it always on
		p.role = append(p.role, "standard_conforming_strings = off")
	}
}

func (p *plan) drawCommon() {
	p.set("admin.listen", "127.0.0.1:0")
	p.maybe(30, "topics.prefix", p.name+"-x", p.name+".eu")
	p.set("topics.partitions", pick(p.dice, 1, 2, 3))
	p.maybe(20, "topics.config", section{"cleanup.policy": "compact"}, section{"compression.type": "gzip"},
		section{"max.message.bytes": "200000"})
	p.maybe(10, "topics.max-outbox-topics", 100)
	p.maybe(20, "dead-letter.topic", "{prefix}.rejected")
	p.maybe(10, "dead-letter.on", []string{"oversize"})
	p.maybe(10, "dead-letter.on-error", "stop")
	p.maybe(20, "stop-timeout", "2s", "30s")
	p.drawPacing(p.dice)
	if p.fake.acls {
		p.set("kafka.sasl", section{"mechanism": "plain", "username": kafkaUser, "password": kafkaPassword})
	}
}

// drawPacing draws keys that a reload may change.
func (p *plan) drawPacing(d dice) {
	p.set("kafka.compression", pick(d, "none", "gzip", "snappy", "lz4", "zstd"))
	p.set("batch.max-records", pick(d, 7, 30, 20000, 20000))
	p.set("batch.max-bytes", pick(d, "64KiB", "1MiB", "8MiB"))
	if !p.polling {
		p.set("batch.max-delay", pick(d, "1ms", "5ms", "50ms"))
		rowsAndRate := pick(d, [2]int{5, 0}, [2]int{20, 500}, [2]int{20000, 0})
		p.set("snapshot.chunk-rows", rowsAndRate[0])
		p.set("snapshot.max-rate", rowsAndRate[1])
		p.set("snapshot.chunk-bytes", pick(d, "64KiB", "16MiB"))
		p.set("snapshot.readers", d.between(1, 3))
		p.set("snapshot.order", pick(d, "auto", "key", "physical", "physical"))
		p.set("snapshot.priority", pick(d, "stream", "snapshot"))
	}
}

func (p *plan) drawFormat() {
	f := &p.format
	f.Value, f.Envelope = "json", true
	if p.maybe(30, "format.value", "avro", "avro", "protobuf", "json-schema") {
		f.Value = p.get("format.value", "")
		p.maybe(60, "format.key", f.Value)
		p.maybe(30, "format.kafka-connect", "always", "never")
		p.maybe(40, "format.schema-registry.subject", "record", "topic-record")
		p.maybe(20, "format.schema-registry.compatibility", "NONE")
		p.maybe(20, "format.schema-registry.on-incompatible", "set-aside", "dead-letter")
		if p.get("dead-letter.on-error", "") == "stop" && p.get("format.schema-registry.on-incompatible", "") == "dead-letter" {
			p.set("format.schema-registry.on-incompatible", nil) // they contradict each other
		}
	}
	if p.polling {
		return
	}
	if p.get("format.key", "") == "" {
		p.maybe(10, "format.key", "string")
	}
	f.Placeholder = "__walrelay_unchanged"
	if p.maybe(25, "format.types", "debezium") {
		p.drawDebezium()
	} else if p.maybe(20, "format.toast", "marker") && p.maybe(50, "format.toast-marker", "(same)") {
		f.Placeholder = "(same)"
	}
	p.maybe(20, "format.add-headers", []string{"op", "source.table"})
	p.maybe(10, "format.add-headers-prefix", "x-")
	if p.maybe(20, "format.envelope", false) {
		f.Envelope = false
		p.maybe(30, "format.add-fields", []string{"op", "table:from"})
		p.maybe(20, "format.add-fields-prefix", "_x_")
		if !p.maybe(50, "format.deletes", "field", "rewrite") {
			return // a delete is only its tombstone
		}
	}
	p.maybe(20, "format.tombstones", false)
}

func (p *plan) drawDebezium() {
	p.format.Placeholder = "__debezium_unavailable_value"
	if p.maybe(20, "format.debezium.unavailable-value-placeholder", "(same)") {
		p.format.Placeholder = "(same)"
	}
	p.format.Wrapped = p.format.Value == "json" && p.get("format.key", "") == "" &&
		p.maybe(25, "format.debezium.schemas-enable", true)
	p.maybe(30, "format.debezium.decimal-handling", "string", "double")
	p.maybe(30, "format.debezium.time-precision", "connect", "isostring", "adaptive_time_microseconds")
	p.maybe(30, "format.debezium.interval-handling", "string")
	p.maybe(30, "format.debezium.binary-handling", "hex", "base64")
	p.maybe(30, "format.debezium.context-headers", false)
	p.maybe(50, "format.debezium.truncates", "ordered", "per-partition", "per-partition")
	if p.get("format.debezium.truncates", "") == "ordered" {
		p.set("topics.partitions", 1)
	}
}

func (p *plan) drawStream() {
	p.set("source.tables", pick(p.dice, []string{"app.*", "!app.salaries"}, []string{"*.*", "!oracle.*", "!app.salaries"}))
	if p.maybe(35, "source.publication-mode", "existing") {
		p.publication, p.byLeaf = pick(p.dice, "ALL TABLES", "TABLE"), p.chance(30)
		p.fromStandby = p.chance(30) && p.major >= 16
	}
	p.maybe(20, "source.slot", "feed")
	p.maybe(20, "source.publication", "changes")
	p.maybe(20, "kafka.transactional-id", p.name+"-producer")
	p.maybe(20, "kafka.checkpoint-topic", "position-of-"+p.name)
	p.maybe(50, "kafka.transaction-timeout", "10s", "20s")
	p.maybe(15, "on-fenced", "exit")
	p.maybe(15, "snapshot.mode", "never")
	p.maybe(10, "snapshot.reread-limit", 10)
	p.maybe(20, "source.hold", "0s", "1s")
	p.maybe(10, "source.skip", []string{"delete", "truncate"}, []string{"truncate"})
	p.maybe(10, "source.max-retained-wal", "1MiB", "1GiB")
	p.maybe(20, "replay.retain-wal", "0", "16MiB")
	p.maybe(20, "replay.retain-time", "1m")
	if p.maybe(25, "source.toast", "lookup") {
		p.maybe(40, "source.toast-memory", "0", "16KiB")
	}
	p.maybe(40, "source.spool-limit", "0", "16KiB")
	p.catchesUp = p.chance(25)
	p.maybe(40, "source.catch-up.readers", 0, 3)
	p.signals = p.maybe(20, "source.signal-table", "app.signals")
	p.maybe(10, "source.heartbeat-query", "INSERT INTO oracle.padding VALUES ('beat')")
	if p.maybe(22, "audit.enabled", true) {
		p.maybe(50, "audit.budget", "10%")
		if !p.maybe(60, "audit.repair", true) {
			p.set("audit.repair", false)
		}
		p.set("audit.interval", "0") // round after round
		p.maybe(20, "audit.repair-limit", 5)
	}
	if p.messages = p.maybe(30, "source.messages", []string{"audit.*"}); p.messages {
		p.maybe(30, "topics.message", "{prefix}.log")
	}
}

func (p *plan) drawTopics() {
	p.maybe(20, "topics.table", "{prefix}.cdc.{table}")
	p.maybe(20, "topics.schema-changes", "{prefix}.ddl")
	if p.maybe(20, "topics.transactions", "{prefix}.transactions") && p.debezium() {
		p.maybe(60, "format.debezium.transaction-metadata", true)
	}
	if p.maybe(15, "topics.heartbeat", "{prefix}.heartbeat") {
		p.set("topics.heartbeat-interval", "2s")
	}
	p.maybe(10, "topics.create", false)
}

// topicsToCreate returns the topics that an administrator creates with topics.create: false.
func (p *plan) topicsToCreate() []string {
	topics := []string{p.deadLetterTopic(), p.topic("topics.message", "{prefix}.message")}
	for _, key := range []string{"topics.schema-changes", "topics.transactions", "topics.heartbeat"} {
		if topic := p.topic(key, ""); topic != "" {
			topics = append(topics, topic)
		}
	}
	for _, t := range p.tables {
		topics = append(topics, t.Topics...)
	}
	if p.signals {
		topics = append(topics, p.tableTopic("signals"))
	}
	for _, o := range p.outboxes() {
		topics = append(topics, o.topics...)
	}
	return topics
}
