# walrelay dev takes the outbox from this file. It needs neither the servers nor the secrets.
name: bank
source:
  dsn: postgres://walrelay:${file:/etc/walrelay/db-password}@db/bank?sslmode=verify-full
  tables: []
outbox:
  - {table: public.outbox, topic: bookings, after: delete}
kafka:
  brokers: [kafka:9093]
  tls: {enabled: true}
  sasl: {mechanism: scram-sha-512, username: walrelay, password: "${KAFKA_PASSWORD}"}
