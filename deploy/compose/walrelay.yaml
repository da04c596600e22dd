# The connector of deploy/compose.yaml. deploy/walrelay.yaml explains every key.
name: shop
source:
  dsn: postgres://postgres:${PGPASSWORD}@db:5432/shop
outbox:
  - table: public.outbox
kafka:
  brokers: [kafka:9092]
admin:
  listen: 0.0.0.0:8642 # published on the host's 127.0.0.1 only; elsewhere set a token too
