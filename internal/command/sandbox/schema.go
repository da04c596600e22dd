package sandbox

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/config"
	"github.com/walrelay/walrelay/internal/postgres"
)

// schema lists the application's tables, in a stable order.
type schema []table

type table struct {
	ID      string // the OIDs of database and table; CREATE DATABASE … TEMPLATE repeats the latter
	Name    string // schema.table
	Keyed   bool
	Version string // changes with the columns and the replica identity
}

const schemaSQL = `
SELECT d.oid || '/' || c.oid, n.nspname || '.' || c.relname,
       EXISTS (SELECT FROM pg_catalog.pg_index WHERE indrelid = c.oid AND indisprimary),
       concat(c.relreplident, ARRAY(
         SELECT (attname, atttypid) FROM pg_catalog.pg_attribute WHERE attrelid = c.oid AND attnum > 0 ORDER BY attnum))
  FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
  JOIN pg_catalog.pg_database d ON d.datname = current_database()
 WHERE c.relkind IN ('r', 'p') AND c.relpersistence = 'p' AND NOT c.relispartition
   AND n.nspname NOT IN ('pg_catalog', 'information_schema')
 ORDER BY c.oid`

func (s *servers) readSchema(ctx context.Context) (tables schema, err error) {
	err = s.withDatabase(ctx, func(ctx context.Context, conn *pgx.Conn) error {
		tables, err = pgx.CollectRows(postgres.Query(ctx, conn, schemaSQL), pgx.RowToStructByPos[table])
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("list tables: %w", err)
	}
	return tables, nil
}

func (s schema) has(t table) bool {
	return slices.ContainsFunc(s, func(own table) bool { return own.ID == t.ID })
}

// replaces reports whether one of the outboxes in old is gone, or all its tables are.
func (s schema) replaces(old schema, c config.Config) bool {
	outboxes := outboxTables(c)
	if slices.ContainsFunc(old, func(t table) bool { return glob.Any(outboxes, t.Name) && !s.has(t) }) {
		return true
	}
	return len(old) > 0 && !slices.ContainsFunc(old, s.has)
}

// adds reports whether c selects a table that is not in old, or was created again since.
func (s schema) adds(old schema, c config.Config) bool {
	return slices.ContainsFunc(s, func(t table) bool {
		namespace, name, _ := strings.Cut(t.Name, ".")
		return c.Source.Capture(namespace, name) && !old.has(t)
	})
}

// hasOnlyNewKeyedTables reports whether an outbox entry has tables, each with a primary key and none of them in old.
// A named table that is missing counts as new, because the connector starts only if a migration has just created it.
func (s schema) hasOnlyNewKeyedTables(entry string, old schema) bool {
	covered := slices.DeleteFunc(slices.Clone(s), func(t table) bool { return !glob.Covers(entry, t.Name) })
	if len(covered) == 0 {
		return entry != "" && !glob.IsPattern(entry)
	}
	return !slices.ContainsFunc(covered, func(t table) bool { return !t.Keyed || old.has(t) })
}

// lacksTableOf reports whether s is empty, or lacks a table that c selects, hides or filters.
func (s schema) lacksTableOf(c config.Config) bool {
	entries := slices.Concat(outboxTables(c), c.Source.Tables,
		slices.Collect(maps.Keys(c.Source.Columns)), slices.Collect(maps.Keys(c.Source.Rows)))
	for _, entry := range entries {
		needed := entry != "" && !strings.HasPrefix(entry, "!")
		if needed && !slices.ContainsFunc(s, func(t table) bool { return glob.Covers(entry, t.Name) }) {
			return true
		}
	}
	return len(s) == 0
}

func outboxTables(c config.Config) (names []string) {
	for _, o := range c.Outbox {
		names = append(names, o.Table)
	}
	return names
}
