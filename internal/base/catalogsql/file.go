package catalogsql

// FileXID is the oldest xmin of table c and its indexes. Whatever gives the table a new file also writes the rows of
// the indexes, which GRANT and most kinds of ALTER TABLE do not.
const FileXID = `(SELECT x.xmin FROM pg_class x
  WHERE x.oid = ANY (c.oid || ARRAY(SELECT indexrelid FROM pg_index WHERE indrelid = c.oid))
  ORDER BY age(x.xmin) DESC LIMIT 1)`
