name: shop
defaults: 2
source:
  dsn: postgres://db/shop
  slot: walrelay_shop
  publication: walrelay_shop
  publication-mode: managed
  tables: ["*.*"]
  columns: {}
  secrets: withhold
  unlisted: ignore
  messages: []
  keyless: refuse
  children: separate
  keys: {}
  rows: {}
  skip: []
  toast: lookup
  toast-memory: 32MiB
  max-retained-wal: 0
  mode: wal
  skip-unchanged: {}
  dropped-partitions:
    "*.*": keep
  detached-partitions: ignore
  context-prefix: ""
  signal-table: ""
  heartbeat-query: ""
  replica-identity: {}
  hold: 1d
  on-lost-slot: stop
  spool-limit: 2GiB
  catch-up:
    readers: 2
  poll-interval: 500ms
  primary-dsn: ""
snapshot:
  dsn: ""
  mode: initial
  exclude: []
  chunk-rows: 20000
  chunk-bytes: 16MiB
  readers: 2
  max-rate: 0
  priority: stream
  order: auto
  reread-limit: 1000000
  delete-limit: 0
  old-records: repair
  rows: {}
outbox:
  - table: public.outbox
    topic: ""
    key: ""
    partition: ""
    format: payload
    cloudevents: structured
    null-payload: tombstone
    columns: {}
    headers: []
    headers-from: ""
    envelope: []
    json-strings: false
    json-key: false
    binary-key: true
    event-router: false
    raw: false
    after: keep
topics:
  prefix: shop
  table: "{prefix}.{schema}.{table}"
  message: "{prefix}.message"
  schema-changes: ""
  transactions: ""
  heartbeat: ""
  added-values: true
  heartbeat-interval: 10s
  partitions: 6
  replication-factor: -1
  config: {}
  compact-after: 7d
  create: true
  max-outbox-topics: 10000
  routes: []
  shared: refuse
  source-field: __source
  source: "{name}.{schema}.{table}"
  overrides: {}
format:
  value: json
  key: json
  schema-registry:
    subject: topic
    on-incompatible: stop
  kafka-connect: auto
  types: plain
  envelope: true
  deletes: tombstone
  tombstones: true
  toast: omit
  toast-marker: __walrelay_unchanged
  add-fields: []
  add-fields-prefix: __
  add-headers: []
  add-headers-prefix: __
  version: false
  changed-columns: false
  oversize: dead-letter
  debezium:
    decimal-handling: precise
    time-precision: adaptive
    interval-handling: numeric
    binary-handling: bytes
    hstore-handling: json
    unavailable-value-placeholder: __debezium_unavailable_value
    schemas-enable: false
    context-headers: true
    truncates: none
    transaction-metadata: false
    propagate-columns: []
    propagate-types: []
kafka:
  brokers: [k:9092]
  compression: lz4
  client-id: kgo
  transactional-id: walrelay-shop
  transaction-timeout: 1m
  checkpoint-topic: _walrelay.shop
batch:
  max-bytes: 8MiB
  max-records: 20000
  max-delay: 5ms
replay:
  retain-wal: 1GiB
  retain-time: 6h
audit:
  enabled: true
  budget: 5%
  repair: false
  repair-limit: 10000
  interval: 1d
  limited: true
dead-letter:
  topic: "{prefix}.dead-letter"
  on: [oversize, route, encode, malformed]
  on-error: dead-letter
  events: wait
on-fenced: standby
stop-timeout: 10s
admin:
  listen: "127.0.0.1:8642"
  token: ""
  profiles: false
log:
  level: info
  format: auto
