#!/usr/bin/env bash
# After a rolled-back subtransaction, a streamed transaction is decoded without another session's ADD COLUMN.
#
# A catalog lookup finds that the subtransaction has aborted. ReorderBufferResetTXN then discards every queued change of
# the top-level transaction, including the snapshot that the other session's commit has added.
#
# Needs psql, and PG* variables that lead a superuser to an empty database with wal_level = logical.
# The last line is "present" or "fixed".
set -euo pipefail
psql -XqAt -v ON_ERROR_STOP=1 -v slot="stale_snapshot_$$" <<'SQL'
CREATE TABLE staging (id int);
CREATE TABLE orders (id int);
CREATE PUBLICATION p FOR TABLE orders;
SELECT FROM pg_create_logical_replication_slot(:'slot', 'pgoutput', true);

BEGIN;
SAVEPOINT s;
INSERT INTO staging SELECT generate_series(1, 100);
\! psql -Xq -c 'ALTER TABLE orders ADD amount numeric'
INSERT INTO staging SELECT generate_series(101, 20000);
ROLLBACK TO s;
INSERT INTO orders VALUES (1, 99.50);
COMMIT;

SET logical_decoding_work_mem = '1MB';
CREATE TEMP TABLE result AS
SELECT streaming, (SELECT bool_or(position('99.50' IN data) > 0)
                     FROM pg_logical_slot_peek_binary_changes(:'slot', NULL, NULL, 'proto_version', '2',
                            'streaming', streaming, 'publication_names', 'p')) AS has_amount
  FROM unnest(ARRAY['off', 'on']) streaming;
SELECT format('streaming %s: the row has its amount: %s', streaming, has_amount) FROM result;
SELECT CASE count(*) FILTER (WHERE has_amount) WHEN 2 THEN 'fixed' WHEN 1 THEN 'present' END FROM result;
SQL
