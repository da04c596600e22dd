#!/usr/bin/env bash
# After a rolled-back subtransaction, a streamed transaction sends nothing, although it has a published row.
#
# The cause is that of stale-snapshot.sh. Here the discarded snapshot has another session's ATTACH PARTITION, so pgoutput
# takes the partition for an unpublished table. The consumer gets the same messages as for a job on staging alone.
#
# Needs psql, and PG* variables that lead a superuser to an empty database with wal_level = logical.
# The last line is "present" or "fixed".
set -euo pipefail
psql -XqAt -v ON_ERROR_STOP=1 -v slot="silent_job_$$" <<'SQL'
CREATE TABLE staging (id int);
CREATE TABLE events (day int, payload text) PARTITION BY LIST (day);
CREATE TABLE events_1 (LIKE events);
CREATE PUBLICATION p FOR TABLE events WITH (publish = 'insert', publish_via_partition_root);
SELECT FROM pg_create_logical_replication_slot(:'slot', 'pgoutput', true);

BEGIN;
SAVEPOINT s;
INSERT INTO staging SELECT generate_series(1, 100);
\! psql -Xq -c 'ALTER TABLE events ATTACH PARTITION events_1 FOR VALUES IN (1)'
INSERT INTO staging SELECT generate_series(101, 20000);
ROLLBACK TO s;
INSERT INTO events VALUES (1, 'of the job');
DELETE FROM events;
COMMIT;
INSERT INTO events VALUES (1, 'of a later transaction');

SET logical_decoding_work_mem = '1MB';
CREATE TEMP TABLE sent AS
SELECT streaming, count(*) FILTER (WHERE position('of the job' IN data) > 0) AS own,
       count(*) FILTER (WHERE position('of a later' IN data) > 0) AS later
  FROM unnest(ARRAY['off', 'on']) streaming, pg_logical_slot_peek_binary_changes(:'slot', NULL, NULL,
         'proto_version', '2', 'streaming', streaming, 'publication_names', 'p') GROUP BY 1;
SELECT format('streaming %s: %s events of the job, %s of a later transaction', streaming, own, later) FROM sent;
SELECT CASE sum(own) WHEN 2 THEN 'fixed' WHEN 1 THEN 'present' END FROM sent;
SQL
