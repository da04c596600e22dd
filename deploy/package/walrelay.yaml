# Set the three required values below, or replace this file with one that "walrelay init" writes for your database.
# Add only the keys that you choose, so that a corrected default reaches you with an upgrade.
# /usr/share/doc/walrelay/walrelay.yaml explains every key, and "walrelay config print -c FILE" shows their values.

# Never change the name: the slot, the publication and the topics are named after it.
name: shop
source:
  dsn: postgres://walrelay:${PGPASSWORD}@db:5432/shop
kafka:
  brokers: [127.0.0.1:9092]
