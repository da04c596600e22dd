package catalogsql

// OtherDatabasesXIDs is an array of the running and prepared transactions that are shown to belong to another database.
// A service may hide sessions, or deny the two views.
const OtherDatabasesXIDs = `ARRAY(
           SELECT backend_xid FROM pg_catalog.pg_stat_activity
            WHERE backend_xid IS NOT NULL AND datname <> pg_catalog.current_database()
           UNION ALL
           SELECT transaction FROM pg_catalog.pg_prepared_xacts WHERE database <> pg_catalog.current_database())`

// WriteOrder sorts rows by the transaction, the statement and the place that wrote them. It allows for the wraparound
// of transaction ids. An update or a dump changes this order.
const WriteOrder = "pg_catalog.age(xmin) DESC, cmin::text::int8, ctid"
