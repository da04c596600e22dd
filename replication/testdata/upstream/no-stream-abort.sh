#!/usr/bin/env bash
# Logical decoding streams the changes of a subtransaction, and does not report its rollback.
#
# ReorderBufferTruncateTXN marks a subtransaction as streamed only if nentries_mem is not 0. If the subtransaction was
# spilled with more than 4,096 changes, its last ReorderBufferRestoreChanges has reset nentries_mem to 0. So
# ReorderBufferAbort sends nothing, and the consumer commits the rolled-back changes.
#
# Needs psql, pg_recvlogical, and PG* variables that lead a superuser to an empty database with wal_level = logical.
# The last line is "present" or "fixed".
set -euo pipefail
out=$(mktemp)
export OUT=$out SLOT=no_stream_abort_$$
psql -Xq -v ON_ERROR_STOP=1 -c 'CREATE TABLE t (v text)' -c 'ALTER TABLE t ALTER v SET STORAGE EXTERNAL'
pg_recvlogical -d "$PGDATABASE" -S "$SLOT" --create-slot -P test_decoding
PGOPTIONS='-c logical_decoding_work_mem=1MB' pg_recvlogical -d "$PGDATABASE" -S "$SLOT" --start --no-loop \
  -o stream-changes=1 -f "$out" &
trap 'kill $!; wait $! || true; pg_recvlogical -d "$PGDATABASE" -S "$SLOT" --drop-slot; rm "$out"' EXIT
export AWAIT='for _ in $(seq 600); do grep -q "$0" "$OUT" && exit; sleep 0.1; done; echo "timed out: $0" >&2; exit 1'

# The server cannot stream in the middle of a TOASTed row, so it spills there. This row has 5,000 chunks.
psql -Xq -v ON_ERROR_STOP=1 <<'SQL'
BEGIN;
SAVEPOINT s;
INSERT INTO t VALUES (repeat('x', 10000000));
\! psql -Xq -c 'SELECT pg_current_xact_id(), pg_switch_wal()' -o /dev/null; sh -c "$AWAIT" 'streaming change'
ROLLBACK TO s;
COMMIT;
SQL
sh -c "$AWAIT" 'committing streamed transaction'
grep stream "$out" | uniq -c
grep -q 'streaming change' "$out"
if grep -q 'aborting streamed' "$out"; then echo fixed; else echo present; fi
