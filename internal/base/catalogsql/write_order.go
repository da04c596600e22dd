package catalogsql

// WriteOrder sorts rows by the transaction, the statement and the place that wrote them. It allows for the wraparound
// of transaction ids. An update or a dump changes this order.
const WriteOrder = "pg_catalog.age(xmin) DESC, cmin::text::int8, ctid"
