package survey

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/base/naming"
	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
)

// This file reads columns from the catalog, and writes entries of source.columns for them.

// Column is a column of a table.
type Column struct {
	Name, Type string
	Category   string // see naming.CategorySQL
	Secret     bool   // by its name, its type and its table's name
	// Key means that it is part of the primary key or the replica identity, so it cannot be excluded.
	Key bool

	joinsKey             bool // it references a secret key; see ReadSecrets
	number               int16
	generated, inherited bool
}

// NeedsMask reports whether a secret must be hashed instead of excluded, because rows are identified or joined by it.
func (c Column) NeedsMask() bool { return c.Key || c.joinsKey }

// ReadColumns returns the columns of tables. It reads no rows.
func ReadColumns(ctx context.Context, conn *replication.Conn, oids []uint32) (map[uint32][]Column, error) {
	const query = `
SELECT a.attrelid, a.attname::text, pg_catalog.format_type(a.atttypid, a.atttypmod), ` + naming.CategorySQL + `,
       EXISTS (SELECT FROM pg_catalog.pg_index i
                WHERE i.indrelid = a.attrelid AND (i.indisprimary OR i.indisreplident)
                  AND array_position(i.indkey, a.attnum) < i.indnkeyatts),
       a.attnum, a.attgenerated <> '' AS generated, a.attinhcount > 0 AS inherited, c.relname::text
  FROM pg_catalog.pg_attribute a JOIN pg_catalog.pg_type t ON t.oid = a.atttypid
  JOIN pg_catalog.pg_class c ON c.oid = a.attrelid
 WHERE a.attrelid = ANY ($1) AND a.attnum > 0 AND NOT a.attisdropped`
	var (
		oid   uint32
		table string
		c     Column
	)
	columns := map[uint32][]Column{}
	fields := []any{&oid, &c.Name, &c.Type, &c.Category, &c.Key, &c.number, &c.generated, &c.inherited, &table}
	err := postgres.RelistEach(ctx, conn, fields, func() {
		c.Secret = naming.LooksSecret(table, c.Name, c.Category)
		columns[oid] = append(columns[oid], c)
	}, query, oids)
	if err != nil {
		return nil, fmt.Errorf("list columns: %w", err)
	}
	for _, list := range columns {
		slices.SortFunc(list, func(a, b Column) int { return int(a.number - b.number) })
	}
	return columns, nil
}

// withSecretNames returns the tables that may have a secret. It judges a name once for all tenants.
func withSecretNames(ctx context.Context, conn *replication.Conn) ([]uint32, error) {
	const columns = ` FROM pg_catalog.pg_attribute a JOIN pg_catalog.pg_class c ON c.oid = a.attrelid
 WHERE c.oid >= 16384 AND c.relkind IN ('r', 'p') AND a.attnum > 0 AND NOT a.attisdropped`
	names, err := postgres.Relist(ctx, conn, pgx.RowTo[string], "SELECT DISTINCT a.attname::text"+columns)
	if err != nil {
		return nil, fmt.Errorf("list column names: %w", err)
	}
	if names = slices.DeleteFunc(names, func(name string) bool { return !naming.MayBeSecret(name) }); len(names) == 0 {
		return nil, nil
	}
	var (
		oids          []uint32
		oid           uint32
		table, column string
	)
	err = postgres.RelistEach(ctx, conn, []any{&oid, &table, &column}, func() {
		if naming.LooksSecret(table, column, "S") {
			oids = append(oids, oid)
		}
	}, "SELECT c.oid, c.relname::text, a.attname::text"+columns+" AND a.attname::text = ANY ($1::text[])", names)
	if err != nil {
		return nil, fmt.Errorf("list the tables with secrets: %w", err)
	}
	return oids, nil
}

// GuessableHash is the caution that goes with the mask of a key column.
const GuessableHash = `a short value can be guessed from its sha256, so prefer {hmac-sha256: "${file:/run/salt}"}`

// TablePattern returns the element of source.tables for one schema.table. The file cannot have a quote in a name.
func TablePattern(table string) string { return strings.ReplaceAll(quoting.Glob(table), `"`, "?") }

// EntryKey returns the key of a table's entry in source.columns.
func EntryKey(table string) string {
	if strings.ContainsAny(table, `"*?`) {
		return TablePattern(table)
	}
	return table
}

// FirstEntry returns the entry of source.columns that hides a table's secrets, or "". With exact, it lists all columns.
// key is from EntryKey, or a pattern.
func FirstEntry(key string, columns []Column, exact bool) string {
	var sent, secrets []Column
	for _, c := range columns {
		if c.Secret {
			secrets = append(secrets, c)
		}
		if !c.Secret || c.NeedsMask() {
			sent = append(sent, c)
		}
	}
	rules := hidingRules(secrets)
	switch {
	case exact && sent == nil: // an include list cannot be empty
		rules = []string{`exclude: ["*"]`}
	case exact:
		rules = append([]string{"include: [" + columnList(sent) + "]"}, rules...)
	case rules == nil:
		return ""
	}
	return formatEntry(key, rules...)
}

// hidingRules returns the parts of an entry that hide the columns.
func hidingRules(columns []Column) (rules []string) {
	var excluded []Column
	var masked []string
	for _, c := range columns {
		if c.NeedsMask() {
			masked = append(masked, quoting.YAMLKey(glob.ColumnEntry(c.Name))+": sha256")
		} else {
			excluded = append(excluded, c)
		}
	}
	if excluded != nil {
		rules = append(rules, "exclude: ["+columnList(excluded)+"]")
	}
	if masked != nil {
		rules = append(rules, "mask: {"+strings.Join(masked, ", ")+"}")
	}
	return rules
}

func columnList(columns []Column) string {
	names := make([]string, len(columns))
	for i, c := range columns {
		names[i] = quoting.YAML(glob.ColumnEntry(c.Name))
	}
	return strings.Join(names, ", ")
}

func formatEntry(key string, rules ...string) string {
	return quoting.YAMLKey(key) + ": {" + strings.Join(rules, ", ") + "}"
}
