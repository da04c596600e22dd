name: shop
source:
  dsn: "host=db user=u password='s3cr3t-pg' dbname=shop"
  slot: s
  publication: p
  publication-mode: existing
  tables: ["public.*", "!public.audit_*"]
  columns:
    public.users: {exclude: [password_hash], mask: {email: sha256, phone: {hmac-sha256: "${PEPPER}"}, note: {truncate: 8}, city: null, name: {fixed: "-"}}}
    public.old: {exclude: [a], gone: [a]}
  messages: [a*]
  keyless: inserts
  children: follow
  secrets: withhold
  unlisted: warn
  keys: {public.events: [tenant, id]}
  skip: [truncate]
  skip-unchanged: {public.users: {ignore: [last_seen_at]}}
  dropped-partitions: {public.users: keep}
  max-retained-wal: 50GiB
  hold: 1h
  on-lost-slot: recover
  spool-limit: 1GiB
  catch-up: {readers: 4}
  mode: wal
  poll-interval: 250ms
  primary-dsn: postgres://u:s3cr3t-primary@primary/shop
snapshot: {dsn: "postgres://u:s3cr3t-replica@replica/shop", mode: only, exclude: ["public.log_*", "!public.log_new"], chunk-rows: 500, chunk-bytes: 1MiB, readers: 4, max-rate: 700, priority: snapshot, order: key, reread-limit: 9, delete-limit: 8}
outbox:
  - table: public.outbox
    partition: part
    cloudevents: structured
    headers-from: meta
    envelope: [ver]
    json-strings: true
    json-key: true
    binary-key: true
    event-router: true
    route: {by: kind, regex: "(a)(?P<b>.*)", replacement: "x.$1.$${b}"}
    key: '{a}/{b|replace:\::-|default:x}'
    columns: {id: event_uuid}
    headers: [tenant]
    null-payload: null
    format: envelope
    after: keep
    snapshot: pending
topics:
  prefix: eu
  table: "{prefix}.{table}"
  message: m
  partitions: 12
  replication-factor: 3
  config: {min.insync.replicas: 2, retention.ms: -1}
  create: false
  max-outbox-topics: 50
  routes: [{match: 'tenant_(\d+)\.(.*)', topic: '{prefix}.$2', shared: unique-keys}]
  shared: refuse
  source-field: shard
  source: "{name}"
  overrides: {public.orders: {topic: orders, partitions: 24, config: {cleanup.policy: compact}}}
format:
  {value: json, types: plain, envelope: false, deletes: field, tombstones: false, toast: marker, toast-marker: "?",
   key: string, kafka-connect: never, schema-registry: {url: "http://r", subject: record},
   debezium: {decimal-handling: string, time-precision: connect, interval-handling: string, binary-handling: hex, hstore-handling: map,
              unavailable-value-placeholder: gone, schemas-enable: true, context-headers: false, truncates: per-partition}}
kafka:
  brokers:
    - a:9092
    - "[::1]:9093"
  tls: {ca: /ca.pem, cert: /c.pem, key: /k.pem}
  sasl:
    mechanism: scram-sha-512
    username: ${file:/run/user}
    password: ${PW}
  compression: zstd
  transactional-id: t
  transaction-timeout: 90s
  checkpoint-topic: c
batch: {max-bytes: 1MB, max-records: 10, max-delay: 0}
replay: {retain-wal: 0, retain-time: 1d}
audit: {enabled: true, budget: 0.5%, repair: true, repair-limit: 7, interval: 1h}
dead-letter: {topic: dl, on: [encode], on-error: stop, events: wait}
on-fenced: exit
stop-timeout: 1d12h
admin: {listen: "", token: 007}
log: {level: debug, format: console}
