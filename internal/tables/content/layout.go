package content

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/internal/base/catalogsql"
	"github.com/walrelay/walrelay/internal/base/naming"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
)

// Layout is what the catalog contributes to the Content of a table.
type Layout struct {
	Table string // without its schema
	// Files changes with each rewrite, which makes PostgreSQL forget the values of added columns.
	Files   int64
	Columns []Column // by attnum - 1
}

// Column is one column of a Layout. It has no name if it is dropped or generated.
type Column struct {
	Name     string
	Type     uint32
	Category string // see naming.CategorySQL
	// Filled means that it is NOT NULL or has a default.
	Filled bool
	// HasValue means that the rows which predate the column have Value, and not NULL.
	HasValue bool
	Value    string
}

// Equal reports whether two layouts are the same.
func (l Layout) Equal(other Layout) bool {
	return l.Files == other.Files && slices.Equal(l.Columns, other.Columns)
}

// Names returns Content.Names.
func (l Layout) Names() string {
	hashes := make([]string, len(l.Columns))
	for i, c := range l.Columns {
		if c.Name != "" {
			hashes[i] = catalogsql.HashColumn(c.Name)
		}
	}
	return strings.Join(hashes, ",")
}

// layoutsSQL locks no table. Of a partitioned table, only the leaves have the values of added columns.
func layoutsSQL() string {
	return `
SELECT r.oid, r.relname::text, p.files, a.names, a.types, a.categories, a.filled, a.missing
  FROM pg_catalog.pg_class r, LATERAL (
       SELECT array_agg(c.oid) AS parts,
              coalesce(sum(c.relfilenode::int8) FILTER (WHERE c.relfilenode <> c.oid), 0)::int8 AS files
         FROM pg_catalog.pg_class c WHERE c.oid = ANY (CASE WHEN r.relkind <> 'p' THEN ARRAY[r.oid]
              ELSE ARRAY(SELECT relid FROM ` + replication.PartitionTreeSQL("r.oid") + ` t) END)) p, LATERAL (
       SELECT array_agg(CASE WHEN a.attisdropped OR a.attgenerated <> '' THEN '' ELSE a.attname::text END
                        ORDER BY a.attnum) AS names,
              array_agg(a.atttypid ORDER BY a.attnum) AS types,
              array_agg(coalesce((SELECT ` + naming.CategorySQL + `
                                    FROM pg_catalog.pg_type t WHERE t.oid = a.atttypid), '')
                        ORDER BY a.attnum) AS categories,
              array_agg(` + catalogsql.RejectsNull("a") + ` OR a.atthasdef ORDER BY a.attnum) AS filled,
              array_agg(CASE WHEN a.atthasmissing OR r.relkind = 'p' THEN (
                SELECT (m.attmissingval::text::text[])[1] FROM pg_catalog.pg_attribute m
                 WHERE m.attrelid = ANY (p.parts) AND m.attname = a.attname AND m.atthasmissing AND NOT m.attisdropped
                 ORDER BY m.attrelid LIMIT 1) END ORDER BY a.attnum) AS missing
         FROM pg_catalog.pg_attribute a WHERE a.attrelid = r.oid AND a.attnum > 0) a
 WHERE r.oid = ANY ($1::oid[])`
}

// ReadLayouts returns the layouts of those tables that exist, by OID.
func ReadLayouts(ctx context.Context, conn *replication.Conn, tables []uint32) (map[uint32]Layout, error) {
	var (
		oid               uint32
		table             string
		files             int64
		names, categories []string
		types             []uint32
		filled            []bool
		values            []*string
	)
	layouts := make(map[uint32]Layout, len(tables))
	fields := []any{&oid, &table, &files, &names, &types, &categories, &filled, &values}
	err := postgres.RelistEach(ctx, conn, fields, func() {
		columns := make([]Column, len(names))
		for i, name := range names {
			columns[i] = Column{Name: name, Type: types[i], Category: categories[i], Filled: filled[i]}
			if values[i] != nil {
				columns[i].HasValue, columns[i].Value = true, *values[i]
			}
		}
		layouts[oid] = Layout{Table: table, Files: files, Columns: columns}
	}, layoutsSQL(), tables)
	if err != nil {
		return nil, fmt.Errorf("read the columns of the captured tables: %w", err)
	}
	return layouts, nil
}
