package catalogsql

// OtherDatabasesXIDs is an array of the running and prepared transactions that are shown to belong to another database.
// A service may hide sessions, or deny the two views.
const OtherDatabasesXIDs = `ARRAY(
           SELECT backend_xid FROM pg_catalog.pg_stat_activity
            WHERE backend_xid IS NOT NULL AND datname <> pg_catalog.current_database()
           UNION ALL
           SELECT transaction FROM pg_catalog.pg_prepared_xacts WHERE database <> pg_catalog.current_database())`
