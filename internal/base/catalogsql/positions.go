package catalogsql

// IsAurora is a condition that holds on Amazon Aurora.
const IsAurora = `(pg_catalog.to_regproc('aurora_version') IS NOT NULL)`

// hidesWAL holds on Aurora without logical decoding, which refuses every WAL position. Such a server has no slot and no
// stream to compare a position with, so the positions below are 0/0 there.
const hidesWAL = IsAurora + ` AND pg_catalog.current_setting('wal_level') <> 'logical'`

// WALFlushed is an expression for the end of the WAL that a primary has on its disk.
const WALFlushed = `(CASE WHEN ` + hidesWAL + ` THEN '0/0' ELSE pg_catalog.pg_current_wal_flush_lsn() END)`

// WALEnd is an expression for the end of a primary's WAL, which is after every commit that a query sees.
//
// That is the insert position, because an asynchronous commit is visible before it is written. But Aurora is reported to
// return positions of another log from some functions, while its write position is that of the slots. So the insert
// position counts only if it is shortly after the write position, which is read first. PostgreSQL itself is ahead by at
// most its WAL buffers and the records that are being inserted, which stays far below 64 GiB. Aurora gets 64 MiB.
const WALEnd = `(CASE WHEN ` + hidesWAL + ` THEN '0/0' ELSE (
  SELECT CASE WHEN inserted - written BETWEEN 0 AND CASE WHEN ` + IsAurora + ` THEN 67108864 ELSE 68719476736 END
         THEN inserted ELSE written END
    FROM (SELECT written, pg_catalog.pg_current_wal_insert_lsn() AS inserted
            FROM pg_catalog.pg_current_wal_lsn() AS written OFFSET 0) AS wal) END)`

// WALEndQuery selects WALEnd or, on a standby, the replay position.
const WALEndQuery = `SELECT (CASE WHEN pg_catalog.pg_is_in_recovery()
       THEN coalesce(pg_catalog.pg_last_wal_replay_lsn(), '0/0') ELSE ` + WALEnd + ` END)::text`

// DatabaseXmin is an expression for the xmin of the statement's snapshot on a primary, without the transactions that
// are shown to belong to another database. Every lower xid of this database has ended.
const DatabaseXmin = `(SELECT coalesce(min(x::text::int8),
           pg_catalog.pg_snapshot_xmax(pg_catalog.pg_current_snapshot())::text::int8)
    FROM pg_catalog.pg_snapshot_xip(pg_catalog.pg_current_snapshot()) AS x
   WHERE x::pg_catalog.xid <> ALL (` + OtherDatabasesXIDs + `))`
