package catalogsql

import (
	"crypto/md5"
	"encoding/base64"
)

// GeneratedFrom is the int2[] of the columns from which attribute a is generated. From PostgreSQL 15 on, the
// dependencies belong to the expression instead of the column.
const GeneratedFrom = `CASE WHEN a.attgenerated <> '' THEN ARRAY(
  SELECT d.refobjsubid::int2 FROM pg_catalog.pg_depend d
   WHERE d.refclassid = 'pg_catalog.pg_class'::regclass AND d.refobjid = a.attrelid
     AND d.refobjsubid NOT IN (0, a.attnum)
     AND (d.classid = d.refclassid AND d.objid = a.attrelid AND d.objsubid = a.attnum
       OR d.classid = 'pg_catalog.pg_attrdef'::regclass AND d.objid IN (
            SELECT oid FROM pg_catalog.pg_attrdef WHERE adrelid = a.attrelid AND adnum = a.attnum))) END`

// HashColumn returns a name as the query for checkpoint.Member.Columns has it.
func HashColumn(name string) string {
	sum := md5.Sum([]byte(name))
	return base64.StdEncoding.EncodeToString(sum[:3])
}
