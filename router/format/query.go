package format

import (
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/walrelay/walrelay/checkpoint"
)

// TypesQuery reads the types whose OIDs are in $1 (oid[]) and, recursively, their component types. ParseTypeRow
// parses its rows. It runs on PostgreSQL 14 to 18 and needs no special privileges.
//
// An OID without a result row is a type that no longer exists.
const TypesQuery = typesHead + `SELECT unnest($1::pg_catalog.oid[])` + typesTail

// Names are schema-qualified, because we do not control the search_path. Unqualified functions still resolve to
// pg_catalog, which is searched first by default; walrelay's sessions do not change that.
//
// UNION, unlike UNION ALL, ends the recursion if types ever refer to each other.
//
// An attribute was altered if its xmin differs from the type's. This includes dropped attributes, whose rows
// remain. The 32-bit xids are widened to the latest match below the next xid. A row older than 2^32 transactions
// therefore looks newer than it is, and values of its type are encoded as text until the stream passes that xid.
//
// Arrays are recognized by their output function. typelem is also set for point, name and int2vector, which do not
// print as arrays.
const (
	typesHead = `
WITH RECURSIVE wanted(oid) AS (`
	typesTail = `
  UNION
  SELECT part.oid
    FROM wanted w
    JOIN pg_catalog.pg_type t ON t.oid = w.oid
   CROSS JOIN LATERAL (
      SELECT t.typelem AS oid WHERE t.typelem <> 0 AND t.typoutput = 'pg_catalog.array_out'::pg_catalog.regproc
      UNION ALL
      SELECT t.typbasetype WHERE t.typbasetype <> 0
      UNION ALL
      SELECT a.atttypid FROM pg_catalog.pg_attribute a
       WHERE t.typtype = 'c' AND a.attrelid = t.typrelid AND a.attnum > 0 AND NOT a.attisdropped
      UNION ALL
      SELECT r.rngsubtype FROM pg_catalog.pg_range r
        WHERE t.typtype IN ('r', 'm') AND t.oid IN (r.rngtypid, r.rngmultitypid)
   ) part
)
SELECT t.oid, n.nspname, t.typname, t.typtype, t.typdelim,
       CASE WHEN t.typoutput = 'pg_catalog.array_out'::pg_catalog.regproc THEN t.typelem ELSE 0 END,
       t.typbasetype,
       CASE WHEN t.typtype = 'c' THEN
         (SELECT pg_catalog.json_agg(pg_catalog.json_build_object('name', a.attname, 'oid', a.atttypid::pg_catalog.int8,
           'mod', a.atttypmod, 'dimensions', a.attndims) ORDER BY a.attnum)
            FROM pg_catalog.pg_attribute a
           WHERE a.attrelid = t.typrelid AND a.attnum > 0 AND NOT a.attisdropped)
       END,
       t.typtypmod,
       CASE WHEN t.typtype = 'e' THEN
         (SELECT pg_catalog.json_agg(e.enumlabel ORDER BY e.enumsortorder) FROM pg_catalog.pg_enum e
           WHERE e.enumtypid = t.oid)
       END,
       CASE WHEN t.typtype = 'c' THEN
         (SELECT max(next.xid - ((next.xid - a.xmin::pg_catalog.text::pg_catalog.int8) & 4294967295))
            FROM pg_catalog.pg_attribute a,
                 (SELECT pg_catalog.pg_snapshot_xmax(pg_catalog.pg_current_snapshot())
                     ::pg_catalog.text::pg_catalog.int8 AS xid) next
           WHERE a.attrelid = t.typrelid AND a.attnum > 0
          HAVING bool_or(a.xmin <> t.xmin))
       END,
       ` + rowColumn + `
  FROM wanted w
  JOIN pg_catalog.pg_type t ON t.oid = w.oid
  JOIN pg_catalog.pg_namespace n ON n.oid = t.typnamespace
 ORDER BY t.oid`
)

// AlteringQueryFor returns a query for those of the types that a transaction is altering. Such a transaction holds
// a lock until its effects are visible. Run the query after reading the end of WAL and before TypesQueryFor: every
// earlier commit then shows up in one of the two.
func AlteringQueryFor(oids []uint32) string {
	return `SELECT t.oid FROM pg_catalog.pg_locks l JOIN pg_catalog.pg_type t ON t.typrelid = l.relation
 WHERE l.locktype = 'relation' AND l.mode = 'AccessExclusiveLock' AND l.granted
   AND l.database = (SELECT oid FROM pg_catalog.pg_database WHERE datname = pg_catalog.current_database())
   AND t.oid = ANY ('` + oidArray(oids) + `'::pg_catalog.oid[])`
}

// TypesQueryFor returns TypesQuery with the OIDs inlined, because a replication connection supports only the simple
// query protocol.
func TypesQueryFor(oids []uint32) string {
	return strings.Replace(TypesQuery, "$1", "'"+oidArray(oids)+"'", 1)
}

func oidArray(oids []uint32) string {
	list := make([]string, len(oids))
	for i, oid := range oids {
		list[i] = strconv.FormatUint(uint64(oid), 10)
	}
	return "{" + strings.Join(list, ",") + "}"
}

// TypeRow is the catalog row of one type.
type TypeRow struct {
	OID    uint32
	Schema string
	Name   string
	Class  byte   // pg_type.typtype: b base, c composite, d domain, e enum, r range, m multirange, p pseudo
	Delim  byte   // pg_type.typdelim
	Elem   uint32 // element type of an array, else 0
	Base   uint32 // base type of a domain, else 0
	Mod    int32  // pg_type.typtypmod: a domain's modifier for Base, else NoMod
	Fields []FieldRow
	Labels []string // of an enum
	// Altered is as in Type.
	Altered checkpoint.XID
	Row     RowTypeRow
}

// FieldRow is the catalog row of one attribute of a composite type.
type FieldRow struct {
	Name string `json:"name"`
	OID  uint32 `json:"oid"`
	Mod  int32  `json:"mod"`

	Dimensions int `json:"dimensions"`
}

func (r TypeRow) equal(o TypeRow) bool {
	return r.OID == o.OID && r.Schema == o.Schema && r.Name == o.Name && r.Class == o.Class &&
		r.Delim == o.Delim && r.Elem == o.Elem && r.Base == o.Base && r.Mod == o.Mod &&
		slices.Equal(r.Fields, o.Fields) && slices.Equal(r.Labels, o.Labels) && r.Altered == o.Altered &&
		r.Row.equal(o.Row)
}

// ParseTypeRow reads a row of TypesQuery, whose values are in
// PostgreSQL's text form, nil for NULL.
func ParseTypeRow(values [][]byte) (TypeRow, error) {
	const columns = 12
	if len(values) != columns {
		return TypeRow{},
			fmt.Errorf("read type: the row has %d columns, not %d; run TypesQuery unmodified",
				len(values), columns)
	}
	row := TypeRow{Schema: string(values[1]), Name: string(values[2])}
	for _, n := range []struct {
		column int
		to     *uint32
	}{{0, &row.OID}, {5, &row.Elem}, {6, &row.Base}} {
		v, err := strconv.ParseUint(string(values[n.column]), 10, 32)
		if err != nil {
			return TypeRow{},
				fmt.Errorf("read type %s.%s, column %d as an OID: %w; ask for the results in text format", row.Schema,
					row.Name, n.column, err)
		}
		*n.to = uint32(v)
	}
	if len(values[3]) != 1 || len(values[4]) != 1 {
		return TypeRow{},
			fmt.Errorf("read type %s.%s: typtype or typdelim is not one byte; ask for the results in text format",
				row.Schema, row.Name)
	}
	row.Class, row.Delim = values[3][0], values[4][0]
	if values[7] != nil {
		if err := json.Unmarshal(values[7], &row.Fields); err != nil {
			return TypeRow{},
				fmt.Errorf("read the fields of type %s.%s: %w; ask for the results in text format", row.Schema,
					row.Name, err)
		}
	}
	mod, err := strconv.ParseInt(string(values[8]), 10, 32)
	if err != nil {
		return TypeRow{},
			fmt.Errorf("read type %s.%s, column 8 as a modifier: %w; ask for the results in text format", row.Schema,
				row.Name, err)
	}
	row.Mod = int32(mod)
	if values[9] != nil {
		if err := json.Unmarshal(values[9], &row.Labels); err != nil {
			return TypeRow{},
				fmt.Errorf("read the labels of type %s.%s: %w; ask for the results in text format", row.Schema,
					row.Name, err)
		}
	}
	if values[10] != nil {
		xid, err := strconv.ParseUint(string(values[10]), 10, 64)
		if err != nil {
			return TypeRow{},
				fmt.Errorf("read type %s.%s, column 10 as a transaction id: %w; ask for the results in text format",
					row.Schema, row.Name, err)
		}
		row.Altered = checkpoint.XID(xid)
	}
	if values[11] != nil {
		if err := json.Unmarshal(values[11], &row.Row); err != nil {
			return TypeRow{},
				fmt.Errorf("read the attributes of type %s.%s: %w; ask for the results in text format", row.Schema,
					row.Name, err)
		}
	}
	return row, nil
}
