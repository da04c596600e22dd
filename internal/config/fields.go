package config

import "time"

// spec declares one key. In paths, [] denotes any list element, as in outbox[].table.
type spec struct {
	path string
	doc  string   // for the schema; a summary of deploy/walrelay.yaml
	enum []string // the choices, if any
	// planned lists choices that the documentation mentions but this version does not support. They get a more
	// specific message.
	planned   []string
	min, max  string // bounds, in the syntax of the key's type
	required  bool   // has no default
	omitEmpty bool   // Print omits the key if it is empty
	ifMissing string // the remedy for a required key

	def    any // of the field's type; nil for the zero value. fitDefaults has the exceptions.
	tables tableRule
	// portable lets walrelay dev take the key from production's file. It is for keys that decide what is sent, and in
	// which form: never for an address, a login, a command, a file, or a value that depends on the size of a cluster.
	portable bool

	// On a mapping, these two apply to all keys in it.
	reload  reloadClass
	walOnly string // why source.mode polling refuses the key; empty if polling accepts it
}

// specs lists all keys in file order. A test checks that it matches the struct tags exactly.
func specs() []spec {
	return []spec{
		{
			path: "name", portable: true, required: true, ifMissing: "write for example name: shop",
			doc: "Name of this connector. The default slot, publication, transactional id, checkpoint topic and " +
				"topic prefix are derived from it.",
		},

		{path: "source", portable: true, doc: "The source database."},
		{
			path: "source.dsn", required: true, ifMissing: "write postgres://user:${PGPASSWORD}@host:5432/database",
			reload: credential,
			doc:    "Connection string: postgres://user:password@host:5432/database or key=value pairs.",
		},
		{
			path: "source.slot", walOnly: noSlot,
			doc: "Logical replication slot, created on the first start. Default walrelay_<name>.",
		},
		{path: "source.publication", walOnly: noSlot, doc: "Publication that is read. Default walrelay_<name>."},
		{
			path: "source.publication-mode", enum: []string{PublicationManaged, PublicationExisting},
			def: PublicationManaged, walOnly: noSlot,
			doc: "managed: walrelay creates its publications, and keeps them in sync with tables. existing: the " +
				"publication is used unchanged.",
		},
		{
			path: "source.tables", portable: true, def: Globs{"*.*"}, reload: selection, walOnly: outboxOnly,
			doc:    "Tables to capture: globs over schema.table with * and ?; a leading ! excludes.",
			tables: tableRule{syntax: TableGlobs, rank: 1},
		},
		{
			path: "source.columns", portable: true, reload: selection, walOnly: outboxOnly,
			doc: "Columns, by schema.table, to send alone (include), omit (exclude) or mask (mask: sha256, null, " +
				"{hmac-sha256: SALT}, {truncate: N} or {fixed: TEXT}) in all output. " +
				"gone lists those that the table does not have.",
			tables: tableRule{syntax: TableNames, rank: 3, check: (*validator).columns},
		},
		{
			path: "source.secrets", portable: true, enum: []string{SecretsSend, SecretsWithhold}, def: SecretsWithhold,
			reload: selection, walOnly: outboxOnly,
			doc: "Secrets, and new columns of a table that hides one, until source.columns names them. withhold: " +
				"leave them out, with a warning. send: send them, and warn of secrets.",
		},
		{
			path: "source.unlisted", portable: true, enum: []string{unlistedIgnore, unlistedWarn}, def: unlistedIgnore,
			reload: selection, walOnly: outboxOnly,
			doc: "warn: name each table and column that is not sent, unless the file excludes it. " +
				"ignore: name only the columns that are newer than their include list.",
		},
		{
			path: "source.messages", portable: true, reload: selection, walOnly: outboxOnly,
			doc: "Prefixes of logical messages to capture, as globs; a leading ! excludes.",
		},
		{
			path: "source.keyless", portable: true, enum: []string{KeylessRefuse, KeylessInserts}, def: KeylessRefuse,
			reload: selection, walOnly: outboxOnly,
			doc: "Tables without a replica identity. refuse: set them aside; a first start is refused if source.tables " +
				"names one without a pattern. inserts: publish only their inserts.",
		},
		{
			path: "source.children", portable: true, enum: []string{ChildrenSeparate, ChildrenFollow}, def: ChildrenSeparate,
			walOnly: outboxOnly,
			doc: "Tables that inherit from a selected one, such as TimescaleDB's chunks. separate: each is selected by " +
				"its own name, and has its own topic. follow: they are selected with their parent, and use its topic.",
		},
		{
			path: "source.keys", portable: true, reload: selection, walOnly: outboxOnly,
			doc:    "Record key columns by schema.table, for tables that have no key or need a different one.",
			tables: tableRule{syntax: TableNames, rank: 4},
		},
		{
			path: "source.rows", portable: true, reload: selection, walOnly: outboxOnly,
			doc: "Row filters by schema.table: SQL conditions for the stream and snapshots. Needs PostgreSQL 15.",
			tables: tableRule{
				syntax: TableNames, rank: 5, check: (*validator).rows,
				ifOutbox: "remove the entry; every row of an outbox is an event",
			},
		},
		{
			path: "source.skip", portable: true, enum: []string{"insert", "update", "delete", "truncate"}, walOnly: outboxOnly,
			doc: "Operations that produce no record. Outbox events and snapshots are not affected.",
		},
		{
			path: "source.skip-unchanged", portable: true, reload: selection, walOnly: outboxOnly,
			doc: "Tables, by schema.table, whose updates produce no record if they change nothing, or only excluded " +
				"columns and those listed under ignore. Needs REPLICA IDENTITY FULL.",
			tables: tableRule{
				syntax: TableNames, rank: 12, check: (*validator).skipUnchanged,
				ifOutbox: "remove the entry; updates of an outbox produce no record",
			},
		},
		{
			path: "source.dropped-partitions", portable: true, reload: selection, walOnly: outboxOnly,
			doc: "By schema.table or pattern, what happens to the rows of a dropped, detached or truncated " +
				"partition in the topic: keep or delete. Without an entry, only a truncated partition loses its rows.",
			tables: tableRule{
				syntax: TableNames, rank: 7, check: (*validator).droppedPartitions,
				ifOutbox: "remove the entry; the partitions of an outbox are dropped without a warning",
			},
		},
		{
			path: "source.context-prefix", portable: true, walOnly: "messages exist only in the WAL",
			doc: "Prefix of a logical message whose JSON object becomes headers of its transaction's later records.",
		},
		{
			path: "source.signal-table", portable: true, reload: selection, walOnly: noSnapshot,
			doc: "Table with Debezium's columns id, type and data. Its new rows start, stop, pause and resume " +
				"snapshots. It is always captured. Empty: none.",
			tables: tableRule{syntax: TableNames, rank: 9, check: (*validator).signalTable},
		},
		{
			path: "source.heartbeat-query", reload: tuning, walOnly: noSlot,
			doc: "SQL that the active instance runs on the primary once per topics.heartbeat-interval. Empty: none.",
		},
		{
			path: "source.replica-identity", portable: true, reload: selection, walOnly: noSlot,
			doc: "Replica identities that walrelay sets on captured tables, by schema.table or pattern: full, default " +
				"or index NAME.",
			tables: tableRule{syntax: TableGlobs, rank: 8, check: (*validator).replicaIdentity},
		},
		{
			path: "source.toast", portable: true, enum: []string{TOASTOmit, TOASTMarker, TOASTLookup}, def: TOASTLookup,
			walOnly: outboxOnly,
			doc: "Unchanged TOAST values. lookup: fill them in from memory or from the table. " +
				"omit: as format.toast says. marker: write format.toast-marker.",
		},
		{
			path: "source.toast-memory", min: "0", max: "1GiB", def: Size(32 << 20), walOnly: outboxOnly,
			doc: "Memory for the values of toast: lookup.",
		},
		{
			path: "source.max-retained-wal", min: "0", max: "1000TiB", reload: tuning, walOnly: noSlot,
			doc: "If the slots retain more WAL than this, a warning is logged and the anchor slot releases its " +
				"WAL. 0: no limit.",
		},
		{
			path: "source.hold", min: "0s", max: "8760h", def: Duration(24 * time.Hour),
			reload: tuning, walOnly: outboxOnly,
			doc: "How long the stream waits if a captured table cannot use its topic or the schema registry. Then " +
				"the table is set aside, its changes are dropped, and the other tables continue.",
		},
		{
			path: "source.on-lost-slot", enum: []string{OnLostSlotStop, OnLostSlotRecover}, def: OnLostSlotStop,
			reload: tuning, walOnly: "it has no slot",
			doc: "After a failover has lost the slot, or PostgreSQL has invalidated it: stop, or recover if that loses " +
				"no event.",
		},
		{
			path: "source.spool-limit", min: "0", max: "1000TiB", def: Size(2 << 30), reload: tuning, walOnly: noSlot,
			doc: "Temporary files for large transactions, which the server sends while they run. 0: it keeps them " +
				"until their commit.",
		},
		{path: "source.catch-up", walOnly: noSlot, doc: "Reading a large backlog faster than the stream can."},
		{
			path: "source.catch-up.readers", min: "0", max: "16", def: 2, reload: tuning,
			doc: "Temporary copies of the slot that read a backlog. 0: only the stream.",
		},
		{
			path: "source.mode", portable: true, enum: []string{ModeWAL, ModePolling}, def: ModeWAL,
			doc: "wal: logical replication, exactly once. polling: poll the outbox tables, at least once; use it if " +
				"logical replication is not available.",
		},
		{
			path: "source.poll-interval", min: "10ms", max: "1h", def: Duration(500 * time.Millisecond), reload: tuning,
			doc: "In polling mode, the wait after a poll that found no rows.",
		},
		{
			path:   "source.primary-dsn",
			reload: credential, walOnly: "rows are read and marked at source.dsn, which must be the primary",
			doc: "Connection string of the primary, used for snapshots if dsn is a standby.",
		},
		{
			path: "source.host", omitEmpty: true,
			doc: "Address of the server, not URL-encoded. Use it with user, password and database instead of dsn.",
		},
		{path: "source.port", omitEmpty: true, min: "0", max: "65535", doc: "Port of the server. Default 5432."},
		{path: "source.user", omitEmpty: true, doc: "Role that walrelay logs in as."},
		{path: "source.password", omitEmpty: true, doc: "Password of the role, not URL-encoded."},
		{path: "source.database", omitEmpty: true, doc: "Database that is read."},
		{
			path: "source.sslmode", omitEmpty: true,
			enum: []string{"disable", "allow", "prefer", "require", "verify-ca", "verify-full"},
			doc:  "TLS mode, as in libpq. Default prefer.",
		},
		{
			path: "source.password-command", omitEmpty: true, reload: credential,
			doc: "Program and arguments that print the password. Runs for every new connection.",
		},
		{
			path: "source.iam", omitEmpty: true, enum: []string{IAMAWSRDS, IAMAzure, IAMGCP}, reload: credential,
			doc: "Cloud provider whose tokens replace the password. Empty: none.",
		},

		{path: "snapshot", portable: true, walOnly: noSnapshot, doc: "How existing rows are read while streaming."},
		{
			path: "snapshot.dsn", reload: credential,
			doc: "Connection string of a physical replica on which tables are read. If it is away, reads wait.",
		},
		{
			path: "snapshot.mode", portable: true,
			enum: []string{SnapshotInitial, SnapshotNever, SnapshotOnly}, def: SnapshotInitial,
			doc: "initial: read every captured table once, while streaming. never: only stream, from the slot's " +
				"position. only: like initial, then exit 0 when all tables are read.",
		},
		{
			path: "snapshot.exclude", portable: true, reload: selection,
			doc:    "Tables that are streamed but not read at the start: globs as in source.tables.",
			tables: tableRule{syntax: TableGlobs, rank: 2},
		},
		{
			path: "snapshot.chunk-rows", min: "1", max: "10000000", def: 20000, reload: tuning,
			doc: "Maximum rows per chunk.",
		},
		{
			path: "snapshot.chunk-bytes", min: "64KiB", max: "1GiB", def: Size(16 << 20), reload: tuning,
			doc: "Maximum bytes per chunk. Up to 2 × readers + 1 chunks are in memory.",
		},
		{
			path: "snapshot.readers", min: "1", max: "64", def: 2, reload: tuning,
			doc: "Number of connections that read concurrently.",
		},
		{
			path: "snapshot.max-rate", min: "0", max: "100000000", reload: tuning,
			doc: "Maximum snapshot rows per second, of all tables together. 0: no limit.",
		},
		{
			path: "snapshot.priority", enum: []string{PriorityStream, PrioritySnapshot}, def: PriorityStream,
			reload: tuning,
			doc: "Beside a busy stream. stream: the snapshot slows down to keep the latency low. snapshot: it " +
				"keeps its rate, and changes wait for full batches.",
		},
		{
			path: "snapshot.order", enum: []string{"auto", "key", "physical"}, def: "auto", reload: tuning,
			doc: "key: read by the key's index. physical: read page by page, where that is exact. auto: physical for " +
				"a table above half of shared_buffers whose key does not follow its pages.",
		},
		{
			path: "snapshot.reread-limit", portable: true, min: "0", max: "2000000000", def: 100_000_000, reload: tuning,
			doc: "Estimated rows above which an automatic re-read waits for walrelay snapshot --approve, and the audit " +
				"leaves a table out. 0: no limit.",
		},
		{
			path: "snapshot.delete-limit", portable: true, min: "0", max: "2000000000", def: 100_000, reload: tuning,
			doc: "Keys above which the deletes of an automatic repair wait for walrelay snapshot --approve. 0: never wait.",
		},
		{
			path: "snapshot.rows", portable: true, reload: selection,
			doc: "SQL conditions by schema.table that limit a table's first snapshot. The stream is not filtered.",
			tables: tableRule{
				syntax: TableNames, rank: 6, check: (*validator).snapshotRows,
				ifOutbox: "remove the entry; outbox[].snapshot selects the rows that become events",
			},
		},

		{path: "outbox", portable: true, doc: "Outbox tables: their rows become events on topics of their own."},
		{
			path: "outbox[].table", portable: true, omitEmpty: true,
			doc: "The outbox table as schema.table, spelled as in the catalog, or a pattern with * and ?. " +
				"Set either this or message-prefix.",
		},
		{
			path: "outbox[].message-prefix", portable: true, omitEmpty: true,
			doc: "Instead of a table: the prefix of logical messages (pg_logical_emit_message) whose content is a " +
				"JSON object with an event's fields.",
		},
		{
			path: "outbox[].topic", portable: true,
			doc: "Topic template over the row's fields, such as orders.{event_type|lower}. Empty: " +
				"outbox.event.{aggregate_type}, or outbox.event.{event_type} if there is no aggregate type.",
		},
		{
			path: "outbox[].key", portable: true,
			doc: "Key template over the row's fields. Empty: partition_key, else aggregate_id, else the event id.",
		},
		{
			path: "outbox[].partition", portable: true,
			doc: "Column that holds the number of the event's partition. Empty, or NULL in a row: murmur2 of the key.",
		},
		{
			path: "outbox[].format", portable: true, enum: []string{FormatPayload, FormatEnvelope, FormatCloudEvents},
			def: FormatPayload,
			doc: "payload: the payload bytes, unchanged. envelope: a JSON object with the event's fields. " +
				"cloudevents: CloudEvents 1.0.",
		},
		{
			path: "outbox[].cloudevents", portable: true, enum: []string{CloudEventsStructured, CloudEventsBinary},
			def: CloudEventsStructured,
			doc: "With format cloudevents. structured: the whole event as JSON. binary: the payload as value and " +
				"the attributes as headers.",
		},
		{
			path: "outbox[].null-payload", portable: true, enum: []string{NullPayloadTombstone, NullPayloadNull},
			def: NullPayloadTombstone,
			doc: "What a NULL payload becomes: a tombstone, or the JSON value null.",
		},
		{
			path: "outbox[].columns", portable: true,
			doc: "Columns by role, such as {id: event_id}. Needed only if the column names are not recognized.",
		},
		{
			path: "outbox[].headers", portable: true,
			doc: "Additional columns to send as headers. Use column:name to rename one.",
		},
		{path: "outbox[].headers-from", portable: true, doc: "Column with a JSON object whose members become headers."},
		{
			path: "outbox[].header-names", portable: true,
			omitEmpty: true, doc: "Array column with the names of further headers.",
		},
		{
			path: "outbox[].header-values", portable: true,
			omitEmpty: true, doc: "Array column with the values for header-names.",
		},
		{
			path: "outbox[].decode", portable: true, omitEmpty: true, enum: []string{"base64", "zlib", "gzip"},
			doc: "Steps that decode the payload, in order. Each may decompress to at most 16 MiB.",
		},
		{
			path: "outbox[].where", portable: true, omitEmpty: true,
			doc: "Patterns by column, such as {queue: \"orders.*\"}. A row is an event only if every listed column " +
				"matches.",
		},
		{
			path: "outbox[].envelope", portable: true,
			doc: "Additional columns to include in the value. Use column:name to rename one. With format payload " +
				"the value becomes {\"payload\":…, …}.",
		},
		{
			path: "outbox[].json-strings", portable: true,
			doc: "Encode keys and payloads as JSON values, with text, json and jsonb quoted, like Debezium's " +
				"JsonConverter.",
		},
		{path: "outbox[].json-key", portable: true, doc: "Like json-strings, but only for keys."},
		{
			path: "outbox[].binary-key", portable: true, def: true,
			doc: "A key that is one bytea column has its bytes, instead of hexadecimal text. It does not apply to JSON " +
				"keys, to event-router, or to keys that a schema registry's format encodes.",
		},
		{
			path: "outbox[].event-router", portable: true,
			doc: "Write keys, headers and envelope fields exactly as Debezium's EventRouter does. json-strings then " +
				"applies only to payloads.",
		},
		{
			path: "outbox[].raw", portable: true,
			doc: "Send keys and values as they are, whatever format.key and format.value say.",
		},
		{
			path: "outbox[].route", portable: true, omitEmpty: true,
			doc: "Choose the topic from a field's value, like Debezium's EventRouter. An alternative to topic.",
		},
		{path: "outbox[].route.by", portable: true, doc: "Column or field to route by. Empty: aggregate_type."},
		{path: "outbox[].route.regex", portable: true, doc: "Pattern (RE2) that has to match the whole value. Empty: (.*)."},
		{
			path: "outbox[].route.replacement", portable: true,
			doc: "The topic, with $1 or ${name} for the pattern's groups. Empty: outbox.event.$1.",
		},
		{
			path: "outbox[].published", portable: true, omitEmpty: true,
			doc: "How a row shows that its event was sent. Default: published_at, or status in a documented layout.",
		},
		{
			path: "outbox[].published.column", portable: true,
			doc: "The mark: a timestamp, boolean, text, enum or integer column.",
		},
		{
			path: "outbox[].published.value", portable: true,
			doc: "The value of a published row, which after: mark writes. Empty: any timestamp, or true.",
		},
		{path: "outbox[].published.also", portable: true, doc: "Further values that count as published."},
		{
			path: "outbox[].after", portable: true, enum: []string{AfterKeep, AfterMark, AfterDelete}, def: AfterKeep,
			doc: "What happens to a row once its event is in Kafka. keep: nothing. mark: set the column of " +
				"published. delete: delete it. Polling needs mark or delete.",
		},
		{
			path: "outbox[].marked-inserts", portable: true, omitEmpty: true, enum: []string{markedSend, markedSkip},
			doc: "A row that is inserted already marked as published, such as a copy. send: it is an event. " +
				"skip: it is no event, and the status warns. Without this key, it waits for your answer. " +
				"Polling never sends such a row.",
		},
		{
			path: "outbox[].snapshot", portable: true, omitEmpty: true, enum: []string{OutboxPending, OutboxAll, OutboxNone},
			doc: "Which existing rows become events at the first start. pending (default): those not marked as " +
				"published. all: every row. none: no row. Required if the table has rows and no mark. " +
				"With snapshot.mode: never, no existing row is sent.",
		},

		{path: "topics", portable: true, doc: "Where records go, and how a missing topic is created."},
		{path: "topics.prefix", portable: true, doc: "Value of {prefix}. Default: the name."},
		{
			path: "topics.table", portable: true, def: "{prefix}.{schema}.{table}", walOnly: outboxOnly,
			doc: "Template of a table's topic; {prefix}, {schema}, {table}.",
		},
		{
			path: "topics.message", portable: true, def: "{prefix}.message", walOnly: outboxOnly,
			doc: "Template of the logical messages' topic; {prefix}.",
		},
		{
			path: "topics.schema-changes", portable: true, walOnly: outboxOnly,
			doc: "Topic for changes of the tables' columns; {prefix}. Empty: none.",
		},
		{
			path: "topics.transactions", portable: true, walOnly: noSlot,
			doc: "Topic for one record per source transaction; {prefix}. Empty: none.",
		},
		{
			path: "topics.heartbeat", portable: true,
			walOnly: noTransaction, doc: "Topic for heartbeats; {prefix}. Empty: none.",
		},
		{
			path: "topics.heartbeat-interval", portable: true, min: "100ms", max: "24h", def: Duration(10 * time.Second),
			walOnly: noTransaction,
			doc:     "Time between heartbeats.",
		},
		{
			path: "topics.partitions", portable: true, min: "1", max: "100000", def: 6, reload: tuning,
			doc: "Partitions of a topic that is created.",
		},
		{
			path: "topics.replication-factor", min: "-1", max: "32767", def: -1, reload: tuning,
			doc: "Replicas of a topic that is created. -1: the broker's default, raised to 3 if there are enough brokers.",
		},
		{
			path: "topics.config", portable: true, reload: tuning,
			doc: "Settings of a topic that is created, such as {min.insync.replicas: \"2\"}. Compaction does not " +
				"apply to events, messages and dead letters.",
		},
		{
			path: "topics.compact-after", portable: true, min: "0s", max: "87600h", def: Duration(7 * 24 * time.Hour),
			reload: tuning, walOnly: outboxOnly,
			doc: "New topics of tables with a key are compacted, and keep every change for at least this long. " +
				"Entries of topics.config take precedence. 0s: off, which is the default unless source.toast is lookup.",
		},
		{path: "topics.create", def: true, reload: tuning, doc: "Whether missing topics are created."},
		{
			path: "topics.max-outbox-topics", portable: true, min: "1", max: "10000000", def: 10000, reload: tuning,
			doc: "Topics that outbox templates and routes may create. An event for a further one cannot be " +
				"delivered; see dead-letter.events.",
		},
		{
			path: "topics.routes", portable: true, reload: selection, walOnly: outboxOnly,
			doc: "Topics for the tables that match a pattern, also future ones. " +
				"The first match replaces topics.table.",
			tables: tableRule{syntax: TableRegexps, rank: 11},
		},
		{
			path: "topics.routes[].match", portable: true,
			required: true, doc: "Regular expression (RE2) over the whole of schema.table.",
		},
		{
			path: "topics.routes[].topic", portable: true,
			required: true, doc: "Template like topics.table; $1 is the first group of match.",
		},
		{
			path: "topics.routes[].shared", portable: true, enum: []string{SharedRefuse, SharedSourceInKey, SharedUniqueKeys},
			omitEmpty: true, doc: "Replaces topics.shared for these tables.",
		},
		{
			path: "topics.routes[].source", portable: true,
			omitEmpty: true, doc: "Replaces topics.source for these tables; may use $1.",
		},
		{
			path: "topics.shared", portable: true,
			enum: []string{SharedRefuse, SharedSourceInKey, SharedUniqueKeys}, def: SharedRefuse,
			reload: selection,
			doc: "If tables of this or other connectors have the same topic and key columns: refuse the later table, " +
				"add the source to every key, or trust that no two tables ever have the same key.",
		},
		{
			path: "topics.source-field", portable: true, def: "__source", reload: selection, walOnly: outboxOnly,
			doc: "Name of the field that source-in-key adds to keys.",
		},
		{
			path: "topics.source", portable: true, def: "{name}.{schema}.{table}", reload: selection, walOnly: outboxOnly,
			doc: "Template of that field's value; {name}, {prefix}, {schema}, {table}.",
		},
		{
			path: "topics.overrides", portable: true, reload: selection, walOnly: outboxOnly,
			doc: "By schema.table: its own topic, partitions, replication-factor and config; partition-by (key " +
				"columns), partition-hash (murmur2 or java) and headers (header: column).",
			tables: tableRule{syntax: TableNames, rank: 10},
		},

		{path: "format", portable: true, doc: "What a record's value looks like."},
		{
			path: "format.value", portable: true, enum: []string{"json", "avro", "json-schema", "protobuf"},
			planned: []string{"cloudevents"}, def: "json",
			doc: "Encoding of values. All but json need schema-registry.",
		},
		{
			path: "format.key", portable: true, enum: []string{"json", "avro", "json-schema", "protobuf", "string"}, def: "json",
			doc: "Encoding of keys. string: the text of a single key column.",
		},
		{path: "format.schema-registry", portable: true, doc: "The schema registry for avro, json-schema and protobuf."},
		{
			path: "format.schema-registry.kind", portable: true, omitEmpty: true, enum: []string{"confluent", RegistryGlue},
			doc: "Its API and wire format: Confluent's (the default), or those of AWS Glue, for avro only.",
		},
		{path: "format.schema-registry.region", omitEmpty: true, doc: "Glue: the AWS region, if not that of the login."},
		{path: "format.schema-registry.registry", omitEmpty: true, doc: "Glue: its name, if not default-registry."},
		{
			path: "format.schema-registry.url", omitEmpty: true, reload: address,
			doc: "URL of its API. Separate several with commas. Optional for Glue.",
		},
		{
			path: "format.schema-registry.username", omitEmpty: true, reload: credential,
			doc: "User or API key for basic authentication.",
		},
		{path: "format.schema-registry.password", omitEmpty: true, reload: credential, doc: "Password or API secret."},
		{
			path: "format.schema-registry.token", omitEmpty: true, reload: credential,
			doc: "Bearer token, instead of a password.",
		},
		{
			path: "format.schema-registry.token-url", omitEmpty: true, reload: credential,
			doc: "OAuth token endpoint, for client credentials.",
		},
		{
			path: "format.schema-registry.client-id", omitEmpty: true, reload: credential,
			doc: "Client id for token-url.",
		},
		{
			path: "format.schema-registry.client-secret", omitEmpty: true, reload: credential,
			doc: "Client secret for token-url.",
		},
		{path: "format.schema-registry.scope", omitEmpty: true, reload: credential, doc: "Scopes for token-url."},
		{path: "format.schema-registry.audience", omitEmpty: true, reload: credential, doc: "Audience for token-url."},
		{
			path: "format.schema-registry.logical-cluster", omitEmpty: true, reload: credential,
			doc: "Confluent Cloud: the registry's id.",
		},
		{
			path: "format.schema-registry.identity-pool", omitEmpty: true, reload: credential,
			doc: "Confluent Cloud: the identity pool's id.",
		},
		{
			path: "format.schema-registry.tls", omitEmpty: true, reload: credential,
			doc: "Certificates for an https URL.",
		},
		{path: "format.schema-registry.tls.ca", omitEmpty: true, doc: "PEM file of the authorities to trust."},
		{path: "format.schema-registry.tls.cert", omitEmpty: true, doc: "PEM file of the client certificate."},
		{path: "format.schema-registry.tls.key", omitEmpty: true, doc: "PEM file of the client certificate's key."},
		{
			path: "format.schema-registry.tls.verify", omitEmpty: true, enum: []string{"full", VerifyCA},
			doc: "What is checked in the registry's certificate. full, the default: authority and name. " +
				"ca: only the authority.",
		},
		{
			path: "format.schema-registry.subject", portable: true,
			enum: []string{"topic", "record", "topic-record"}, def: "topic",
			doc: "How subjects are named: TOPIC-key and TOPIC-value, the record's name, or TOPIC-RECORD.",
		},
		{
			path: "format.schema-registry.compatibility", portable: true, omitEmpty: true,
			doc: "Level, such as BACKWARD, that is set on a subject before a version is added. Empty: unchanged.",
		},
		{
			path: "format.schema-registry.on-incompatible", portable: true,
			enum: []string{OnErrorStop, OnErrorDeadLetter, OnIncompatibleSetAside}, def: OnErrorStop,
			doc: "If the registry rejects a schema: stop the connector, dead-letter the changes that need it, or " +
				"set its table aside after source.hold.",
		},
		{
			path: "format.kafka-connect", portable: true,
			enum: []string{ConnectAuto, ConnectAlways, ConnectNever}, def: ConnectAuto,
			doc: "Whether json columns and truncates are written so that Kafka Connect's converters can read them. " +
				"auto: for tables, unless the connector has stored another form (docs/reference/formats.md).",
		},
		{
			path: "format.types", portable: true,
			enum: []string{TypesPlain, TypesDebezium}, def: TypesPlain, walOnly: tableFormat,
			doc: "How PostgreSQL's types appear in JSON. debezium: envelope, keys and values as Debezium's " +
				"JsonConverter writes them.",
		},
		{
			path: "format.envelope", portable: true, def: true, walOnly: tableFormat,
			doc: "true: before, after, op and source around the row. false: the row itself.",
		},
		{
			path: "format.deletes", portable: true, enum: []string{DeletesTombstone, DeletesField, DeletesRewrite},
			def: DeletesTombstone, walOnly: tableFormat,
			doc: "How a delete is written if envelope is false: as a tombstone, or as a last value with " +
				"\"__deleted\":true followed by the tombstone. rewrite: like field, but every row has " +
				"\"__deleted\", as the string \"true\" or \"false\".",
		},
		{
			path: "format.tombstones", portable: true, def: true, walOnly: tableFormat,
			doc: "Whether a delete is followed by a tombstone, which lets compaction remove the key.",
		},
		{
			path: "format.toast", portable: true, enum: []string{TOASTOmit, TOASTMarker}, def: TOASTOmit, walOnly: tableFormat,
			doc: "Unchanged TOAST values that are not looked up: leave the column out, or write toast-marker.",
		},
		{
			path: "format.toast-marker", portable: true, def: "__walrelay_unchanged", walOnly: tableFormat,
			doc: "Placeholder for an unchanged TOAST value.",
		},
		{
			path: "format.add-fields", portable: true, walOnly: tableFormat,
			doc: "Fields of the envelope to add to each row if envelope is false, such as op or source.ts_ms. " +
				"context.NAME adds that entry of the transaction's context. Use field:name to rename one.",
		},
		{
			path: "format.add-fields-prefix", portable: true, def: "__", walOnly: tableFormat,
			doc: "Prefix of the names of added fields.",
		},
		{
			path: "format.add-headers", portable: true, walOnly: tableFormat,
			doc: "Fields of the envelope to add as headers, written like add-fields.",
		},
		{
			path: "format.add-headers-prefix", portable: true, def: "__", walOnly: tableFormat,
			doc: "Prefix of the names of added headers.",
		},
		{
			path: "format.version", portable: true, walOnly: tableFormat,
			doc: "Whether the records of tables have a version that grows with each record of a key.",
		},
		{
			path: "format.changed-columns", portable: true, walOnly: tableFormat,
			doc: "Whether the header changed lists the columns that an update changed. Needs REPLICA IDENTITY FULL.",
		},
		{
			path: "format.oversize", portable: true, enum: []string{OversizeDeadLetter, OversizeTrim},
			def: OversizeTrim, walOnly: tableFormat,
			doc: "A row that is too large for its topic. trim: send it without its largest values. dead-letter: apply " +
				"dead-letter.on-error, which is the default if the file says to stop at such a row.",
		},
		{
			path: "format.debezium", portable: true, walOnly: tableFormat,
			doc: "Options for types debezium. The defaults are Debezium's.",
		},
		{
			path: "format.debezium.decimal-handling", portable: true,
			enum: []string{"precise", "string", "double"}, def: "precise",
			doc: "numeric and money. precise: base64 of the unscaled value.",
		},
		{
			path: "format.debezium.time-precision", portable: true,
			enum: []string{"adaptive", "adaptive_time_microseconds", "connect", "isostring"}, def: "adaptive",
			doc: "Dates and times without zone. adaptive: milliseconds up to a precision of 3, else microseconds; " +
				"connect: milliseconds.",
		},
		{
			path: "format.debezium.interval-handling", portable: true, enum: []string{"numeric", "string"}, def: "numeric",
			doc: "Intervals. numeric: microseconds, a month having 30.4375 days; string: ISO 8601.",
		},
		{
			path: "format.debezium.binary-handling", portable: true, enum: []string{"bytes", "base64", "base64-url-safe", "hex"},
			def: "bytes",
			doc: "bytea. bytes: base64, as in Kafka Connect's JSON.",
		},
		{
			path: "format.debezium.hstore-handling", portable: true, enum: []string{"json", "map"}, def: "json",
			doc: "hstore. json: a string that holds a JSON object; map: the object.",
		},
		{
			path: "format.debezium.unavailable-value-placeholder", portable: true, def: "__debezium_unavailable_value",
			doc: "Placeholder for an unchanged TOAST value.",
		},
		{
			path: "format.debezium.schemas-enable", portable: true,
			doc: "Whether each key and value includes its Kafka Connect schema.",
		},
		{
			path: "format.debezium.context-headers", portable: true, def: true,
			doc: "Whether records have the four __debezium.context headers.",
		},
		{
			path: "format.debezium.truncates", portable: true,
			enum: []string{TruncatesNone, TruncatesOrdered, TruncatesPerPartition},
			def:  TruncatesNone,
			doc: "Truncate records. none: deletes instead; ordered: in topics with one partition; " +
				"per-partition: in every partition, for its rows only.",
		},
		{
			path: "format.debezium.transaction-metadata", portable: true,
			doc: "Send Debezium's BEGIN and END records to topics.transactions, and fill the transaction block of changes.",
		},
		{
			path: "format.debezium.propagate-columns", portable: true,
			doc: "Columns whose schemas get their type, length and scale: regular expressions over schema.table.column.",
		},
		{
			path: "format.debezium.propagate-types", portable: true,
			doc: "Like propagate-columns, but the expressions match schema.table.type.",
		},

		{path: "kafka", portable: true, doc: "Kafka connection and producer identity."},
		{
			path: "kafka.brokers", required: true, ifMissing: "write at least one, such as [127.0.0.1:9092]",
			reload: address,
			doc:    "Bootstrap brokers, host:port.",
		},
		{
			path: "kafka.tls", omitEmpty: true, reload: credential,
			doc: "TLS for broker connections. To enable it, set one of the files, or enabled: true to use the " +
				"system's root certificates.",
		},
		{path: "kafka.tls.enabled", doc: "Whether TLS is used. Default: true if another key of tls is set, else false."},
		{
			path: "kafka.tls.ca", omitEmpty: true,
			doc: "PEM file of the certificate authorities to trust, or a directory of such files. Empty: the system's.",
		},
		{path: "kafka.tls.cert", omitEmpty: true, doc: "PEM file of the client certificate."},
		{path: "kafka.tls.key", omitEmpty: true, doc: "PEM file of the client certificate's key."},
		{
			path: "kafka.tls.verify", omitEmpty: true, enum: []string{"full", VerifyCA},
			doc: "What is checked in the broker's certificate. full, the default: authority and name. " +
				"ca: only the authority.",
		},
		{path: "kafka.sasl", omitEmpty: true, reload: credential, doc: "SASL authentication with the brokers."},
		{
			path: "kafka.sasl.mechanism", omitEmpty: true,
			enum: []string{SASLPlain, SASLSCRAM256, SASLSCRAM512, SASLOAuthBearer, SASLAWSMSKIAM},
			doc:  "SASL mechanism. Empty: no SASL.",
		},
		{path: "kafka.sasl.username", omitEmpty: true, doc: "User of plain and scram-*; account of iam gcp."},
		{path: "kafka.sasl.password", omitEmpty: true, doc: "Password of plain and scram-*."},
		{path: "kafka.sasl.token", omitEmpty: true, doc: "Bearer token of oauthbearer."},
		{path: "kafka.sasl.access-key", omitEmpty: true, doc: "AWS access key id of aws-msk-iam."},
		{path: "kafka.sasl.secret-key", omitEmpty: true, doc: "AWS secret access key of aws-msk-iam."},
		{
			path: "kafka.sasl.session-token", omitEmpty: true,
			doc: "AWS session token of aws-msk-iam, for temporary credentials.",
		},
		{path: "kafka.sasl.role-arn", omitEmpty: true, doc: "IAM role that aws-msk-iam assumes."},
		{path: "kafka.sasl.external-id", omitEmpty: true, doc: "External id that role-arn requires."},
		{path: "kafka.sasl.token-url", omitEmpty: true, doc: "OAuth token endpoint, for client credentials."},
		{path: "kafka.sasl.client-id", omitEmpty: true, doc: "Client id for token-url."},
		{path: "kafka.sasl.client-secret", omitEmpty: true, doc: "Client secret for token-url."},
		{path: "kafka.sasl.scope", omitEmpty: true, doc: "Scopes for token-url, or the scope for iam azure."},
		{path: "kafka.sasl.audience", omitEmpty: true, doc: "Audience for token-url."},
		{path: "kafka.sasl.token-command", omitEmpty: true, doc: "Program and arguments that print a bearer token."},
		{
			path: "kafka.sasl.iam", omitEmpty: true, enum: []string{IAMAzure, IAMGCP},
			doc: "Cloud provider that issues the tokens of oauthbearer.",
		},
		{path: "kafka.sasl.extensions", omitEmpty: true, doc: "SASL extensions of oauthbearer."},
		{
			path: "kafka.compression", portable: true, enum: []string{"none", "gzip", "snappy", "lz4", "zstd"}, def: "lz4",
			reload: tuning,
			doc:    "Compression of record batches.",
		},
		{
			path: "kafka.client-id", def: "kgo", reload: tuning,
			doc: "Client id of all connections to Kafka, by which a quota can name this connector.",
		},
		{
			path: "kafka.transactional-id", walOnly: noTransaction,
			doc: "Transactional id, the identity that fences an older instance. Default walrelay-<name>.",
		},
		{
			path: "kafka.transaction-timeout", min: "1s", max: "24d", def: Duration(60 * time.Second),
			reload: tuning, walOnly: noTransaction,
			doc: "Time after which the broker aborts a dead instance's open transaction. At most the broker's " +
				"transaction.max.timeout.ms (15m by default).",
		},
		{
			path: "kafka.checkpoint-topic", walOnly: noTransaction,
			doc: "Compacted topic of the stored position. Default _walrelay.<name>.",
		},

		{path: "batch", doc: "Bounds of one Kafka transaction."},
		{
			path: "batch.max-bytes", min: "1KiB", max: "1GiB", def: Size(8 << 20), reload: tuning,
			doc: "Bytes of records in a batch. Two batches are in memory at a time. Without this key and max-records, " +
				"a backlog over 200 or more partitions gets batches of up to four times the size, which fill for up to 1s.",
		},
		{path: "batch.max-records", min: "1", max: "10000000", def: 20000, reload: tuning, doc: "Records in a batch."},
		{
			path: "batch.max-delay", min: "0s", max: "1m", def: Duration(5 * time.Millisecond),
			reload: tuning, walOnly: "each poll forms one batch, and source.poll-interval sets the timing",
			doc: "How long a batch fills on a busy stream; during a backlog, up to 20 times as long, but not beyond " +
				"1s unless it is longer itself. At most 10ms while tables are read. On an idle stream it is sent immediately.",
		},

		{
			path: "replay", walOnly: noSlot,
			doc: "How far back walrelay replay can go. A second slot, the anchor slot, trails the stream by " +
				"whichever limit is reached first.",
		},
		{
			path: "replay.retain-wal", min: "0", max: "1000TiB", def: Size(1 << 30), reload: tuning,
			doc: "Amount of WAL that the anchor slot retains, up to half of max_slot_wal_keep_size and half of " +
				"source.max-retained-wal. 0: no anchor slot.",
		},
		{
			path: "replay.retain-time", min: "0s", max: "3650d", def: Duration(6 * time.Hour), reload: tuning,
			doc: "How long the anchor slot retains WAL. 0: no anchor slot.",
		},

		{
			path: "audit", portable: true, walOnly: "it delivers at least once, so topics and tables cannot be compared exactly",
			doc: "Comparison of topics with tables, beside the stream.",
		},
		{
			path: "audit.enabled", portable: true, def: true, reload: tuning,
			doc: "Whether the connector regularly compares tables with their topics.",
		},
		{
			path: "audit.budget", min: "0.1%", max: "100%", def: Percent(5 * 100), reload: tuning,
			doc: "Share of the time in which the audit works. It pauses for the rest.",
		},
		{
			path: "audit.repair", portable: true, def: true, reload: tuning,
			doc: "Send the rows and deletes that the audit finds wrong. Never outbox events.",
		},
		{
			path: "audit.repair-limit", portable: true, min: "1", max: "2000000000", def: 10000, reload: tuning,
			doc: "A table with more differing rows is not repaired, by the audit or by walrelay verify --repair.",
		},
		{
			path: "audit.interval", portable: true, min: "0", max: "8760h", def: Duration(24 * time.Hour), reload: tuning,
			doc: "Time between two comparisons of a table, also across restarts. 0: round after round.",
		},

		{path: "dead-letter", portable: true, doc: "Handling of changes that cannot be converted to records."},
		{
			path: "dead-letter.topic", portable: true,
			def: "{prefix}.dead-letter", doc: "Template of the dead-letter topic; {prefix}.",
		},
		{
			path: "dead-letter.on", portable: true, enum: []string{"oversize", "route", "encode", "malformed"},
			def: []string{"oversize", "route", "encode", "malformed"},
			doc: "Kinds of failure that may be dead-lettered; any other one stops the connector.",
		},
		{
			path: "dead-letter.on-error", portable: true, enum: []string{OnErrorDeadLetter, OnErrorStop}, def: OnErrorDeadLetter,
			doc: "dead-letter: write the failed change to the topic and continue. stop: stop the connector.",
		},
		{
			path: "dead-letter.events", portable: true,
			enum: []string{EventsOnError, EventsWait}, def: EventsWait, reload: tuning,
			doc: "An outbox event that cannot be delivered. wait: it waits with all that follows, until its " +
				"cause is fixed or walrelay outbox skip makes it a dead letter. on-error: it is treated like any change.",
		},

		{
			path: "accept", portable: true, omitEmpty: true, reload: tuning,
			doc: "Risks that are notes in the status instead of tickets, each as ID or ID:schema.table. No wildcards.",
		},
		{
			path: "on-fenced", enum: []string{OnFencedStandby, OnFencedExit}, def: OnFencedStandby,
			reload: tuning, walOnly: "several instances share the work, and none is fenced",
			doc: "When another instance took over: stand by and retry, or exit 1.",
		},
		{
			path: "stop-timeout", min: "1ms", max: "7d", def: Duration(10 * time.Second), reload: tuning,
			doc: "Time allowed after the first signal to finish, commit and confirm the current batch.",
		},

		{path: "admin", doc: "HTTP server with /metrics, /status, /healthz and /readyz."},
		{
			path: "admin.listen", def: "127.0.0.1:8642", reload: local,
			doc: "host:port to listen on; empty turns the server off.",
		},
		{
			path: "admin.token", reload: local,
			doc: "Bearer token required by /metrics, /status and the status page's data.",
		},
		{
			path: "admin.profiles", reload: local,
			doc: "Serve Go's profiles under /debug/pprof/, behind admin.token.",
		},

		{path: "log", doc: "Logs, on stderr."},
		{
			path: "log.level", enum: []string{"trace", "debug", "info", "warn", "error"}, def: "info", reload: tuning,
			doc: "The least severe level that is logged.",
		},
		{
			path: "log.format", enum: []string{LogAuto, LogJSON, LogConsole}, def: LogAuto, reload: local,
			doc: "json, or console for human-readable output. auto is console on a terminal, otherwise json.",
		},
	}
}
