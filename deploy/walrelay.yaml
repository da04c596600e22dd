# walrelay's configuration: every key, with its default.
#
# Three values are required: name, source.dsn and kafka.brokers. All other keys show their defaults.
# A commented-out key (#key) has no default, is derived from the name, or is an example.
#
# One file describes one connector, and one connector reads one database. Unknown keys are errors.
# Any value can contain:
#   ${VAR}            an environment variable; an error if it is unset
#   ${VAR:-default}   the same, with a default if it is unset or empty
#   ${file:/path}     the content of a file, without its last line break
#   $${               a literal ${
# Quote references inside [ ] and { }. Durations look like 500ms, 10s or 7d. Sizes look like 64MiB
# (powers of 1024), 8MB (powers of 1000) or a number of bytes.

# The connector's identity. Never change it: the slot, publication, transactional id, checkpoint
# topic and topic prefix are named after it. Up to 47 lower-case letters, digits, - and _.
name: shop

source:
  # The connection string: a URL or key=value pairs, as in libpq. The role needs LOGIN and
  # REPLICATION. Only polling works through a pooler such as PgBouncer. The value of a
  # ${reference} is escaped automatically. If you write a password into the URL itself,
  # percent-encode its special characters.
  dsn: postgres://walrelay:${PGPASSWORD}@db:5432/shop

  # An alternative to dsn. port defaults to 5432 and sslmode to prefer. The other modes are disable,
  # allow, require, verify-ca and verify-full.
  #host: db
  #port: 5432
  #user: walrelay
  #password: ${PGPASSWORD}
  #database: shop
  #sslmode: prefer

  # Instead of a password, use one of these (docs/reference/rights.md). password-command runs for every
  # new connection and prints the password. iam is aws-rds, azure or gcp.
  #password-command: [vault, kv, get, -field=password, secret/walrelay]
  #iam: aws-rds

  # The logical replication slot, created on the first start. Default:
  # walrelay_<name>, with _ for -.
  #slot: walrelay_shop

  # The publication. Default: walrelay_<name>, with _ for -.
  #publication: walrelay_shop

  # managed:  walrelay creates the publication and keeps it in sync with tables. Outbox tables and
  #           tables without a key go into an insert-only one, walrelay_shop_insert, so that the
  #           application's updates never fail. Partitioned outbox tables with a primary key stay in
  #           the first.
  # existing: walrelay uses the named publication and never changes it.
  publication-mode: managed

  # The tables to capture, as patterns over schema.table. * matches any text, ? one character, and \
  # escapes them. A leading ! excludes, anywhere in the list. Spell names as the catalog does,
  # without SQL quotes.
  # Example: ["public.*", "!public.audit_*"].
  # Patterns skip the working copies of these tools; only an exact name captures them:
  #   pg_repack   repack.log_N, repack.table_N
  #   pg_squeeze  tmp_N
  #   pg-osc      pgosc_st_…, pgosc_at_…, pgosc_op_table_…
  #   pgroll      _pgroll_new_…, _pgroll_del_…
  #   gh-ost      _…_gho, _…_ghc, _…_del
  #   pg_partman  partman.template_…
  tables: ["*.*"]

  # Columns to include, exclude or mask, by table.
  # See docs/how-to/hide-data.md. Tables and columns may be
  # patterns; all matching entries apply. The other mappings by table take patterns too.
  #   include: send only these columns, also after the table is altered.
  #   exclude: leave the column out of every record.
  #   mask:    replace its value. NULL stays NULL.
  #     sha256                 the SHA-256 of its text, in hex
  #     {hmac-sha256: SALT}    its HMAC under a secret, which prevents guessing
  #     {truncate: N}          the first N characters
  #     {fixed: TEXT}          this text
  #     null                   NULL
  #   gone:    listed columns that no longer exist. Otherwise a column that walrelay has never seen
  #            is refused as a misspelling.
  # Columns of the record key accept only sha256 and hmac-sha256. Example:
  #   public.users:
  #     exclude: [password_hash]
  #     mask: {email: sha256, city: null, phone: {hmac-sha256: "${file:/run/salt}"}}
  columns: {}

  # What to do with a column that is named like a secret, such as totp_secret, or that is new in a table
  # which hides a column, until the table's entry under columns names it.
  # withhold: leave it out, with a warning.
  # send:     send it. The status warns of a secret.
  secrets: withhold

  # Which of the tables and columns that are not sent get a warning. "walrelay init --exact" writes warn.
  # ignore: only the columns that are newer than their include list.
  # warn:   all that this file does not exclude.
  unlisted: ignore

  # The logical messages (pg_logical_emit_message) to capture, as patterns over their prefix.
  # Example: ["audit.*"].
  messages: []

  # The prefix of a logical message that says who runs its transaction, such as app.context. The members
  # of its JSON object become headers of the records that follow. See docs/reference/records.md.
  context-prefix: ""

  # What to do with tables without a replica identity, whose updates and deletes PostgreSQL cannot
  # replicate.
  # refuse:  set them aside until they have one. A first start is refused if tables names one
  #          without a pattern.
  # inserts: capture only their inserts.
  keyless: refuse

  # What to do with tables that inherit from a selected one, such as TimescaleDB's chunks.
  # separate: each is selected by its own name, and has its own topic.
  # follow:   they are selected with their parent, and use its topic. No two may have the same key.
  children: separate

  # Record key columns by table, if a table has no key or you want another one. Example:
  # {public.events: [event_id]}.
  keys: {}

  # Row filters by table, for the stream and snapshots. They need PostgreSQL 15, and their columns
  # must be in the replica identity.
  # See docs/how-to/hide-data.md. Example: {public.orders: "tenant_id = 7"}.
  rows: {}

  # Operations that produce no record: insert, update, delete, truncate. Outbox events and snapshots
  # are not affected. See docs/how-to/hide-data.md.
  skip: []

  # Tables whose updates produce no record if they change nothing, or only excluded columns and those
  # under ignore. Needs REPLICA IDENTITY FULL. Example: {public.users: {ignore: [last_seen_at]}}
  skip-unchanged: {}

  # What happens to the rows of a dropped, detached or truncated partition in the topic: keep or
  # delete. Without an entry, only a truncated partition loses its rows. See docs/how-to/partitions.md.
  # Example: {public.logs: keep, "audit.*": delete}
  dropped-partitions: {}

  # A table with Debezium's columns id, type and data, such as public.debezium_signal. Its new rows
  # start, stop, pause and resume snapshots. It is always captured. See docs/debezium.md.
  signal-table: ""

  # SQL that the active instance runs on the primary once per topics.heartbeat-interval, for monitors
  # that read a heartbeat table. The slot advances without it.
  heartbeat-query: ""

  # Replica identities that walrelay sets on captured tables, also on new ones: full, default or
  # index NAME. The role must own the tables. Example: {"public.*": full, public.log: default}
  replica-identity: {}

  # Large values that an update left unchanged, which PostgreSQL does not send.
  # See docs/reference/records.md.
  # omit:   as format.toast says.
  # marker: the column holds format.toast-marker.
  # lookup: they are filled in from up to toast-memory of recent rows, or else read from the table.
  toast: lookup
  toast-memory: 32MiB

  # If the slots retain more WAL than this, walrelay logs a warning and the anchor slot (see replay)
  # releases its WAL. 0 means no limit.
  max-retained-wal: 0

  # If a captured table cannot use its topic or the schema registry, the stream waits this long, and
  # the changes stay in the WAL. Then the table is set aside: its changes are dropped, the other
  # tables continue, and it is read again when it returns. 0s sets it aside at once. The wait ends
  # early if the slot retains three quarters of max_slot_wal_keep_size.
  hold: 1d

  # After a failover has lost the slot, or PostgreSQL has invalidated it: stop (until somebody runs
  # walrelay recover), or recover (if that loses no event and keeps their order; docs/how-to/high-availability.md).
  on-lost-slot: stop

  # The server sends a large transaction while it runs, so a bulk job does not hold back the others.
  # Its published changes wait for the commit in $TMPDIR, up to this size. 0: the server keeps them.
  # If $TMPDIR is in memory, the limit is 32MiB.
  spool-limit: 2GiB

  # A large backlog is read through temporary copies of the slot, which is faster than the stream.
  # Each takes a connection and one of max_replication_slots. With 2, one decodes while the other
  # sends. With more, the server reads the WAL several times. 0: only the stream.
  # The role must be allowed to limit the server's temporary file; see docs/performance.md.
  catch-up:
    readers: 2

  # wal:     logical replication, exactly once.
  # polling: for databases without logical replication. Outbox rows are polled, published, and then
  #          marked or deleted (outbox[].after). At least once, and only outbox tables. Any number
  #          of instances share the work. See docs/reference/polling.md.
  mode: wal

  # With mode polling: the pause after a poll that found nothing. An event can be delayed by this
  # long.
  poll-interval: 500ms

  # The connection string of the primary, if dsn is a standby. Snapshots are read there, because a
  # standby does not report which transactions are in progress.
  # Example: postgres://walrelay:${PGPASSWORD}@primary:5432/shop.
  primary-dsn: ""

# Existing rows are read in chunks and merged into the running stream.
# See docs/how-to/add-a-table.md#backfill-a-large-table.
snapshot:
  # A physical replica on which tables are read, with the database of source.dsn and a role that has
  # REPLICATION. If it is away, reads wait. verify and the audit still read the primary.
  dsn: ""

  # initial: read each captured table once, at the first start or when it is added.
  # never:   stream from the slot's creation and do not read older rows.
  # only:    like initial, but exit with code 0 when every table is read.
  mode: initial

  # Tables to stream without reading their existing rows. Patterns as in source.tables. Example:
  # ["public.audit_*"].
  exclude: []

  # A chunk ends at whichever limit is reached first. It stays in memory until the stream catches up
  # with it; there are at most 2 × readers + 1 chunks. After a kill, unfinished chunks are read again.
  chunk-rows: 20000
  chunk-bytes: 16MiB

  # The number of connections that read in parallel.
  readers: 2

  # The most rows per second, of all tables together. 0: no limit.
  max-rate: 0

  # stream:   beside a busy stream the snapshot slows down, so that the latency stays low.
  # snapshot: it keeps its rate, and changes wait for full batches.
  priority: stream

  # key:      read by the key's index.
  # physical: read page by page, where that is exact.
  # auto:     physical for a table above half of shared_buffers whose key does not follow its pages.
  order: auto

  # An automatic comparison or re-read waits if the table has more estimated rows,
  # until walrelay snapshot --approve, or walrelay dismiss.
  # The table is streamed meanwhile. The audit leaves such a table out. 0: no limit.
  reread-limit: 100000000

  # If an automatic repair finds more keys to delete, it deletes none until walrelay snapshot
  # --approve. 0: never wait.
  delete-limit: 100000

  # SQL conditions that limit a table's first snapshot. The stream is not filtered.
  # Example: {public.orders: "placed >= '2026-01-01'"}
  rows: {}

# Outbox tables. Each inserted row becomes an event, and the table is not captured as a plain table.
# Default: none. See docs/how-to/outbox.md.
#outbox:
  # schema.table, as the catalog spells it, or a pattern such as "tenant_*.outbox". Templates can
  # use {schema} and {table}.
  #- table: public.outbox

    # Instead of table: each logical message with this prefix is an event.
    #   SELECT pg_logical_emit_message(true, 'outbox', '{"event_id": …}')
    # The content is a JSON object whose members are named like outbox columns. If source.messages
    # also matches the prefix, only the event is sent.
    #message-prefix: ""

    # A template over the row's fields, with the functions {x|lower}, {x|replace:a:b} and
    # {x|default:y}. Default: outbox.event.{aggregate_type}, or outbox.event.{event_type} if there
    # is no aggregate type.
    #topic: ""

    # A template, such as "{aggregate_id}". Default: partition_key, else aggregate_id, else the
    # event id.
    #key: ""

    # A column that holds the partition number. If this is empty or the value is NULL, the partition
    # is the murmur2 hash of the key, as in the Java client.
    #partition: ""

    # payload:     the payload's bytes, unchanged.
    # envelope:    a JSON object with the event's fields and the payload.
    # cloudevents: CloudEvents 1.0.
    #format: payload

    # With format cloudevents:
    # structured: the value is the whole event as JSON.
    # binary:     the value is the payload, and the attributes are ce_… headers.
    #cloudevents: structured

    # What a NULL payload becomes: tombstone (a record without a value) or null (the JSON value).
    #null-payload: tombstone

    # Maps fields to columns whose names are not recognized. Example: {id: event_uuid, type: kind}.
    # Wherever an entry names a column, column->member reads inside its JSON: {id: "payload->uuid"}.
    #columns: {}

    # Extra columns to send as headers, as column or column:header. Example: [tenant,
    # "type:eventType"].
    #headers: []

    # A jsonb column with an object whose members become headers.
    #headers-from: ""

    # Two array columns of equal length, whose pairs become headers.
    #header-names: ""
    #header-values: ""

    # Steps that decode the payload, in order: base64, zlib, gzip. Example: [base64, gzip].
    # A payload that decompresses to more than 16 MiB cannot be delivered (see dead-letter.events).
    #decode: []

    # Patterns by column. A row is an event only if every listed column matches; other rows are
    # never sent, marked, deleted or counted. Example: {queue: ["orders.*", "!orders.test"]}.
    #where: {}

    # Extra columns to put in the value. Example: [ver] gives {"payload":…,"ver":1}.
    #envelope: []

    # If true, keys and payloads are encoded as Debezium's JsonConverter does it: text, json and
    # jsonb become quoted strings.
    #json-strings: false

    # The same for keys only, as with Debezium's table.expand.json.payload=true.
    #json-key: false

    # If true, a key that is one bytea column has its bytes. Otherwise it is text such as \x6f31.
    #binary-key: true

    # If true, keys, headers and envelope fields are exactly those of Debezium's EventRouter, and
    # json-strings applies only to payloads. walrelay migrate debezium sets it.
    #event-router: false

    # If true, keys and values are sent as they are, whatever format.key and format.value say.
    #raw: false

    # Instead of topic: derive the topic from a field. The regex must match the whole value. The
    # defaults are aggregate_type, (.*) and outbox.event.$1.
    #route:
      #by: ""
      #regex: ""
      #replacement: ""

    # How a row shows that its event was sent, such as {column: status, value: SENT, also: [SKIPPED]}.
    # column: a timestamp, boolean, text, enum or integer.
    # value:  what marking writes. Leave it out for a timestamp, or a boolean that is true.
    # also:   further values that count as published.
    # Default: published_at, or status in a documented layout. See docs/how-to/outbox.md.
    #published:
      #column: ""
      #value: ""
      #also: []

    # What happens to a row once its event is in Kafka. This runs in batches, alongside the stream.
    # See docs/how-to/outbox.md.
    # keep:   nothing.
    # mark:   set the column of published. The role needs SELECT, and UPDATE on that column.
    # delete: delete the row. The role needs SELECT and DELETE.
    # An undelivered row, such as a dead letter, is never touched. The slot retains WAL from the
    # oldest row that awaits its mark. source.mode polling requires mark or delete.
    #after: keep

    # A row that is inserted already marked as published, such as a copy in a migration, waits
    # for your answer, unless you give it here:
    # send: it is an event.
    # skip: it is no event. The status warns until that is dismissed. Set it only during a copy.
    #marked-inserts: send

    # Which existing rows become events at the first start:
    # pending: those not marked as published, in order.
    # all:     every row.
    # none:    no row.
    # Required if the table has rows and no column that marks published ones.
    #snapshot: pending

topics:
  # The value of {prefix} below. Default: the name.
  #prefix: shop

  # The topic of a table. A name with characters that Kafka rejects is transliterated and gets a
  # hash: "Order Items" becomes Order_Items-dbc868c6.
  table: "{prefix}.{schema}.{table}"

  # Topic of logical messages.
  message: "{prefix}.message"

  # Topic with a record for each change of a table's columns, such as "{prefix}.schema-changes".
  # Empty means none. See docs/reference/records.md.
  schema-changes: ""

  # Topic with a record for each source transaction, such as "{prefix}.transactions".
  transactions: ""

  # Topic with a record per interval, such as "{prefix}.heartbeat". The slot advances without it.
  heartbeat: ""
  heartbeat-interval: 10s

  # The number of partitions of a new topic.
  partitions: 6

  # The number of replicas of a new topic. -1 means the broker's default, raised to 3 if there are
  # enough brokers. With 3, at least 2 must be in sync.
  replication-factor: -1

  # The settings of a new topic, such as {min.insync.replicas: "2"}. An existing topic is never
  # altered. cleanup.policy: compact does not apply to events, messages and dead letters.
  config: {}

  # New topics of tables with a key are compacted, and keep every change for at least this long.
  # Entries of config take precedence. 0s turns it off.
  compact-after: 7d

  # If false, missing topics are not created, and the start reports them.
  create: true

  # How many topics the templates and routes of outboxes may create. An event for a further one
  # cannot be delivered (see dead-letter.events). A warning appears from a tenth of this number.
  max-outbox-topics: 10000

  # Topics for the tables that match a pattern, also future ones. The first match replaces table.
  # Default: none.
  #routes:
    # A regular expression (RE2) over the whole of schema.table.
    #- match: 'tenant_(\d+)\.(.*)'

      # A template like table. $1 is the text of the first group.
      #topic: "{prefix}.$2"

      # For these tables, instead of the keys below.
      #shared: source-in-key
      #source: "{name}.$1"

  # What happens if tables of this or other connectors have the same topic and key columns.
  # refuse: the later table is not captured. source-in-key: the keys of all tables get one more
  # field. unique-keys: you guarantee that no two tables ever have the same key.
  shared: refuse

  # The name of that field, and a template of its value.
  source-field: __source
  source: "{name}.{schema}.{table}"

  # Settings for single tables: topic (a template like table), partitions, replication-factor, and
  # config, which is merged over the one above. Example:
  # {public.orders: {topic: orders, partitions: 24, config: {cleanup.policy: compact}}}.
  # partition-by lists the key columns that choose the partition, and headers maps headers to columns:
  # {public.orders: {partition-by: [tenant_id], headers: {tenant: tenant_id}}}.
  # See docs/reference/records.md.
  # For an outbox table or pattern the first four apply to the topics of its events, except topic.
  overrides: {}

format:
  # How values are encoded: json, avro, json-schema or protobuf. All but json need
  # schema-registry (docs/reference/formats.md).
  value: json

  # How keys are encoded: json, avro, json-schema, protobuf, or string for the text of a single
  # key column.
  key: json

  schema-registry:
    # confluent: a registry with Confluent's API, the default.
    # glue:      AWS Glue, for avro only. It uses the AWS login of kafka.sasl or of the environment,
    #            and needs url only for another endpoint.
    #kind: confluent
    #region: eu-west-1
    #registry: default-registry

    # Separate several URLs with commas.
    #url: https://registry:8081

    # Basic authentication.
    #username: walrelay
    #password: change-me

    # Or a bearer token, or OAuth client credentials.
    #token: ${file:/run/secrets/registry-token}
    #token-url: https://login.example.com/token
    #client-id: walrelay
    #client-secret: ${file:/run/secrets/registry-client-secret}
    #scope: registry
    #audience: https://registry.example.com

    # Confluent Cloud needs these with a token.
    #logical-cluster: lsrc-123456
    #identity-pool: pool-abcd

    # PEM files for an https URL. Without ca, the system's authorities are trusted.
    #tls:
      #ca: /etc/walrelay/registry-ca.pem
      #cert: /etc/walrelay/registry.pem
      #key: /etc/walrelay/registry.key
      # As kafka.tls.verify.
      #verify: full

    # How subjects are named.
    # topic: TOPIC-key and TOPIC-value; record: the record's name; topic-record: TOPIC-RECORD.
    subject: topic

    # The level that is set on a subject before a version is added. By default it is not changed.
    #compatibility: BACKWARD

    # If the registry rejects a schema: stop, dead-letter the changes that need it, or set-aside
    # its table after source.hold.
    on-incompatible: stop

  # Records that Kafka Connect's converters can read: in JSON Schema, json columns are strings, and a
  # truncate that has no schema becomes deletes. See docs/reference/formats.md.
  # auto:   for tables, unless the connector has stored another form (docs/reference/formats.md).
  # always: also then, and for outbox events.
  # never:  json columns are embedded, and truncates have subjects of their own.
  kafka-connect: auto

  # How PostgreSQL's types appear in JSON.
  # plain:    as close to PostgreSQL's text as JSON allows.
  # debezium: envelope, keys and values as Debezium's JsonConverter writes them,
  #           for consumers that read Debezium's topics (docs/reference/debezium-differences.md).
  types: plain

  # true: wrap the row with op, before, after and source. false: send only the row.
  envelope: true

  # How a delete is sent with envelope: false.
  # tombstone: only a tombstone.
  # field:     a last value with "__deleted": true, then the tombstone.
  # rewrite:   like field, but every row has "__deleted": "true" or "false", as in Debezium.
  deletes: tombstone

  # Whether a delete is followed by a tombstone, so that compaction can remove
  # the key.
  tombstones: true

  # PostgreSQL does not send large values that an update left unchanged.
  # omit:   the column is left out. With source.toast: lookup, the header toast-missing names it.
  # marker: the column holds toast-marker.
  toast: omit
  toast-marker: __walrelay_unchanged

  # Fields of the envelope to add to each row, with envelope: false. [op, source.ts_ms, "table:from"]
  # adds __op, __source_ts_ms and __from. context.NAME adds that entry of the transaction's context
  # (source.context-prefix). See docs/reference/records.md.
  add-fields: []
  add-fields-prefix: __

  # The same as headers, with or without an envelope.
  add-headers: []
  add-headers-prefix: __

  # Gives each record of a table a version that is higher than that of the key's earlier records, for
  # sinks that keep the highest. With types: debezium it replaces source.lsn.
  # See docs/reference/records.md.
  version: false

  # Lists the columns that an update changed in the header changed. Needs REPLICA IDENTITY FULL.
  changed-columns: false

  # What happens to a row that is too large for its topic.
  # trim:        it is sent without its largest values, which the header trimmed names.
  # dead-letter: as dead-letter below says. This is the default if that section says to stop.
  oversize: trim

  # Options for types: debezium, with Debezium's values and defaults.
  debezium:
    # numeric and money.
    # precise: base64 of the unscaled value; string; double.
    decimal-handling: precise

    # Dates and times without a time zone.
    # adaptive:                   milliseconds up to precision 3, otherwise microseconds.
    # adaptive_time_microseconds: the same, but times of day are always microseconds.
    # connect:                    milliseconds.
    # isostring:                  text.
    time-precision: adaptive

    # numeric: microseconds, a month having 30.4375 days; string: ISO 8601.
    interval-handling: numeric

    # bytea. bytes and base64: base64; base64-url-safe; hex.
    binary-handling: bytes

    # json: a string that holds a JSON object; map: the object.
    hstore-handling: json

    # The placeholder for an unchanged TOAST value.
    unavailable-value-placeholder: __debezium_unavailable_value

    # If true, each key and value includes its Connect schema.
    schemas-enable: false

    # If true, records have the four __debezium.context headers.
    context-headers: true

    # The records for a TRUNCATE, and for snapshot --replace (docs/debezium.md#truncates).
    # none:          a delete for each key in the topic; a warning if the table has no key.
    # ordered:       one record if the topic has one partition; otherwise like none.
    # per-partition: one in each partition; consumers must remove only that partition's rows.
    truncates: none

    # Send Debezium's BEGIN and END records to topics.transactions, and fill the transaction block of
    # each change (provide.transaction.metadata).
    transaction-metadata: false

    # Columns whose schemas get their type, length and scale, as regular expressions over
    # schema.table.column and schema.table.type (column. and datatype.propagate.source.type).
    propagate-columns: []
    propagate-types: []

kafka:
  # Bootstrap brokers, as host:port. Required.
  brokers: [127.0.0.1:9092]

  # ca, cert and key are paths of PEM files, and setting any of them turns TLS on. With only
  # enabled: true, the system's root certificates are used.
  #tls:
    #enabled: true
    # A file, or a directory of files *.crt and *.pem.
    #ca: /etc/walrelay/ca.pem
    #cert: /etc/walrelay/client.pem
    #key: /etc/walrelay/client.key
    # full checks the authority and the name of a broker's certificate. ca accepts any name, and needs the key ca.
    #verify: full

  # Authentication. plain, scram-sha-256 and scram-sha-512 take username and
  # password. aws-msk-iam uses AWS's default credential chain, or access-key, secret-key and
  # session-token; it can assume role-arn. oauthbearer takes one of token, token-command, iam (azure
  # or gcp), or token-url with client-id, client-secret and scope. See docs/reference/rights.md.
  #sasl:
    #mechanism: scram-sha-512
    #username: walrelay
    #password: ${KAFKA_PASSWORD}
    #token: ${file:/run/secrets/kafka-token}
    #access-key: ${AWS_ACCESS_KEY_ID}
    #secret-key: ${AWS_SECRET_ACCESS_KEY}
    #session-token: ${AWS_SESSION_TOKEN:-}
    #role-arn: arn:aws:iam::123456789012:role/walrelay
    #external-id: shop
    #token-url: https://login.example.com/oauth2/token
    #client-id: walrelay
    #client-secret: ${file:/run/secrets/client-secret}
    #scope: kafka
    #audience: https://kafka.example.com
    #token-command: [/usr/local/bin/kafka-token]
    #iam: azure
    #extensions: {logicalCluster: lkc-abc123, identityPoolId: pool-abcd}

  # none, gzip, snappy, lz4 or zstd.
  compression: lz4

  # The brokers' logs and quotas know the connector by this id. "walrelay init" writes
  # walrelay-<name>.
  client-id: kgo

  # A new instance fences an older one by this id. Default: walrelay-<name>.
  #transactional-id: walrelay-shop

  # After this time the broker aborts the open transaction of a dead instance. read_committed
  # consumers wait until then. Must not exceed the broker's transaction.max.timeout.ms (15m by
  # default).
  transaction-timeout: 60s

  # The compacted topic that holds the position. Default: _walrelay.<name>.
  #checkpoint-topic: _walrelay.shop

# The limits of one Kafka transaction. A larger source transaction is split. Two batches are in
# memory, because the next one fills while one commits. While neither size is set, batches
# grow up to four times as large for a backlog over many partitions.
batch:
  #max-bytes: 8MiB
  #max-records: 20000
  # How long a batch may keep filling while changes arrive. On an idle stream it is sent at once.
  # During a backlog it fills up to 20 times as long, within a second. While tables are read, it
  # counts as 10ms or less. At most half of kafka.transaction-timeout.
  #max-delay: 5ms

# How far back a replay or rewind can reach. The anchor slot, <slot>_anchor, trails the stream by
# this much WAL or time, whichever is reached first. It retains that WAL and dead catalog rows.
# Setting either to 0 drops the anchor slot.
replay:
  retain-wal: 1GiB
  retain-time: 6h

# The leader compares topics with tables beside the stream, and shows the result in the status and
# the metrics. It needs the ACL Read on the topics. See docs/how-to/find-missing-data.md.
audit:
  enabled: true
  # The share of the time in which it works, or waits for PostgreSQL. Waits for Kafka count a quarter.
  # An outage counts as at most 12 seconds.
  budget: 5%
  # Send the rows and deletes that are wrong. A missing outbox event is only reported.
  repair: true
  # A table with more differing rows is not repaired, also by walrelay verify --repair.
  repair-limit: 10000
  # The time between two comparisons of a table, also across restarts. 0: round after round.
  interval: 24h

# Changes that cannot become records go to this topic, with the reason.
dead-letter:
  topic: "{prefix}.dead-letter"
  # The failures that may be dead-lettered. Any other failure stops the connector.
  # oversize:  larger than the broker accepts.
  # route:     no valid topic, or a missing one with topics.create: false.
  # encode:    a value has no JSON form.
  # malformed: not a valid outbox row.
  on: [oversize, route, encode, malformed]
  # dead-letter: write the change to the topic and continue. stop: exit at the change.
  on-error: dead-letter
  # An outbox event that cannot be delivered. wait: it waits with all that follows, until you fix the
  # cause or run "walrelay outbox skip". on-error: the keys above decide.
  events: wait

# Risks that you have decided to live with. Each is then a note in the status, and raises no ticket.
# Write the id that "walrelay status" shows, or "ID:schema.table" for one table, as in
# [patroni-drops-slots, "outbox-children-not-sent:public.outbox"].
accept: []

# What to do when another instance takes over: standby (wait to take over again) or exit (with code
# 1).
on-fenced: standby

# The time allowed to commit and confirm the current batch after SIGTERM or SIGINT. A second signal
# aborts at once.
stop-timeout: 10s

# HTTP server: the status page at /, /metrics, /status, /healthz and /readyz.
admin:
  # host:port; "" turns it off.
  listen: 127.0.0.1:8642
  # The bearer token required for /metrics, /status and the status page's data. "" means none.
  # The status page asks for it, and shows records only if it is set.
  token: ""
  # Serve Go's profiles under /debug/pprof/, behind the token.
  profiles: false

# Logs go to stderr. --log-level and --log-format override these.
log:
  # trace, debug, info, warn or error.
  level: info
  # json, or console for human-readable output. auto is console on a terminal, otherwise json.
  format: auto
