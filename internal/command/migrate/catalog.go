package migrate

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/catalogsql"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/config"
	"github.com/walrelay/walrelay/internal/tables/survey"
	"github.com/walrelay/walrelay/replication"
)

// Table is a table that Debezium's expressions are matched against.
type Table struct {
	OID          uint32
	Schema, Name string
	Published    bool // under its own name
	Columns      []Column
	Full         bool // REPLICA IDENTITY FULL
	// Identity is the replica identity, or with Full the primary key. Key is walrelay's key, unless source.keys has one.
	Identity, Key, DebeziumKey []string
	// Parents holds the schema and the name of each table that it inherits from.
	Parents [][2]string
}

// Column is a column of a Table.
type Column struct {
	Name          string
	Type          string // the name of its base type, or "enum"; that of an array starts with _
	Text, NotNull bool
	Unknown       bool // Debezium omits columns of this type by default
	Converted     bool // Debezium drops or changes values of this type
	Default       bool
	Secret        bool // it counts as a secret, and is published
}

// is reports whether the column's type is in a list that is separated by spaces.
func (c Column) is(types string) bool { return strings.Contains(" "+types+" ", " "+c.Type+" ") }

func (c Column) integer() bool { return c.is("int2 int4 int8") }

// plainText reports whether Debezium has PostgreSQL's text as a string.
func (c Column) plainText() bool { return c.Text || c.is("uuid enum json jsonb xml") }

func (t Table) column(name string) (c Column, found bool) {
	i := slices.IndexFunc(t.Columns, func(c Column) bool { return c.Name == name })
	if i < 0 {
		return c, false
	}
	return t.Columns[i], true
}

func (t Table) lacks(column string) bool {
	_, found := t.column(column)
	return !found
}

// String returns schema.table.
func (t Table) String() string { return t.Schema + "." + t.Name }

func (t Table) glob() string { return quoting.Glob(t.String()) }

// inheritsExclusion reports whether source.tables excludes a table above t, and does not name t itself.
func (t Table) inheritsExclusion(tables glob.Index) bool {
	excluded := func(name [2]string) bool {
		globs := config.Globs(tables.For(name[0] + "." + name[1]))
		return globs.Explicit(name[0], name[1]) && !globs.Match(name[0], name[1])
	}
	return slices.ContainsFunc(t.Parents, excluded) && !config.Globs(tables.For(t.String())).Explicit(t.Schema, t.Name)
}

// capturedBy returns the test for the tables that a file captures.
func capturedBy(s config.Source) func(Table) bool {
	captures, index := s.Indexed(config.Source.Capture), glob.NewIndex(s.Tables)
	return func(t Table) bool { return captures(t.Schema, t.Name) && !t.inheritsExclusion(index) }
}

// ReadTables returns the published tables, and the others that are not part of a published partition tree.
func ReadTables(ctx context.Context, o Relay) ([]Table, error) {
	conn, err := o.Connect(ctx)
	if err != nil {
		return nil, fmt.Errorf("%w; if the database has another address from here, pass --dsn", err)
	}
	defer func() { _ = conn.Close(ctx) }() // read-only
	name := o.Publications.Publication
	if found, err := replication.PublicationExists(ctx, conn, name); err != nil {
		return nil, err
	} else if !found {
		return nil, &checkpoint.Refusal{
			What:   fmt.Sprintf("publication %s does not exist, so the connector has not run here with pgoutput", name),
			Remedy: "check the database; or start a new connector with walrelay init",
		}
	}
	var tables []Table
	if err := conn.QueryRow(ctx, tablesSQL, name).Scan(&tables); err != nil {
		return nil, fmt.Errorf("list tables: %w", err)
	}
	var oids []uint32
	for _, t := range tables {
		oids = append(oids, t.OID)
	}
	columns, err := readColumns(ctx, conn, oids)
	if err != nil {
		return nil, err
	}
	implied, err := replication.ImpliedKeys(ctx, conn, oids)
	if err != nil {
		return nil, err
	}
	secrets, err := survey.ReadSecrets(ctx, conn, nil)
	if err != nil {
		return nil, err
	}
	for i, t := range tables {
		t.Columns, t.Key = columns[t.OID], t.Identity
		if err := t.markSecrets(ctx, conn, name, secrets[t.OID]); err != nil {
			return nil, err
		}
		outside := func(name string) bool { return t.Identity != nil && !slices.Contains(t.Identity, name) }
		if key := implied[t.OID]; key != nil && !slices.ContainsFunc(key, outside) {
			t.Key = key
		}
		tables[i] = t
	}
	return tables, nil
}

// markSecrets sets Column.Secret. judged is empty for a table without secrets.
func (t Table) markSecrets(
	ctx context.Context, conn *replication.Conn, publication string, judged []survey.Column,
) error {
	if len(judged) == 0 || !t.Published {
		return nil
	}
	unsent, err := replication.UnsentColumns(ctx, conn, t.OID, publication)
	for i, c := range t.Columns {
		isSecret := func(j survey.Column) bool { return j.Name == c.Name && j.Secret }
		t.Columns[i].Secret = slices.ContainsFunc(judged, isSecret) && !slices.Contains(unsent, c.Name)
	}
	return err
}

var tablesSQL = `
WITH published AS MATERIALIZED (SELECT relid FROM pg_catalog.pg_get_publication_tables($1::text))
SELECT json_agg(json_build_object('oid', c.oid::int8, 'schema', n.nspname, 'name', c.relname,
  'published', c.oid IN (TABLE published), 'full', c.relreplident = 'f',
  'parents', ARRAY(SELECT ARRAY[s.nspname, p.relname]
                     FROM pg_catalog.pg_class p JOIN pg_catalog.pg_namespace s ON s.oid = p.relnamespace
                    WHERE p.oid = ANY (ARRAY(` + catalogsql.SelfAndAncestors("c.oid") + `))
                      AND p.oid <> c.oid AND NOT c.relispartition),
  'debeziumkey',
       (SELECT ARRAY(SELECT a.attname FROM unnest(i.indkey::int2[]) WITH ORDINALITY k (attnum, n)
                       JOIN pg_catalog.pg_attribute a ON a.attrelid = c.oid AND a.attnum = k.attnum
                      WHERE k.n <= i.indnkeyatts OR NOT i.indisprimary ORDER BY k.n)
          FROM pg_catalog.pg_index i JOIN pg_catalog.pg_class x ON x.oid = i.indexrelid
         WHERE i.indrelid = c.oid AND i.indisunique AND i.indisvalid AND i.indexprs IS NULL
         ORDER BY i.indisprimary DESC, i.indisclustered DESC, x.relname LIMIT 1),
  'identity', (` + replication.KeySQL + `)) ORDER BY n.nspname, c.relname)
  FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
 WHERE c.oid IN (TABLE published)
    OR c.relkind IN ('r', 'p') AND NOT c.relispartition AND n.nspname !~ '^(pg_|information_schema$)'
       AND c.oid NOT IN (SELECT coalesce(pg_catalog.pg_partition_root(relid)::oid, relid) FROM published)`

// In columnsSQL, t is a column's type, and e the base of a domain, the element of an array, or else t.
var columnsSQL = `
SELECT a.attrelid, a.attname::text,
       CASE WHEN t.typcategory = 'E' THEN 'enum' WHEN e.typcategory = 'E' THEN '_enum'
            WHEN t.typtype = 'd' THEN e.typname ELSE t.typname END::text,
       t.typcategory = 'S', ` + catalogsql.HasNoNull("a") + `, a.atthasdef AND a.attgenerated = '',
       t.typname = 'name' OR e.typname IN ('name', 'tsquery') OR a.attndims > 1
         OR t.typcategory = 'A' AND e.typtype = 'd'
         OR e.typname = 'numeric' AND a.atttypmod >= 0 AND (a.atttypmod - 4) & 1024 <> 0 AS converted,
       e.typtype IN ('c', 'm') OR e.typname ~ '^(pg_|reg|xid8?$|tid$|jsonpath$)' AND e.oid < 16384
         OR e.typtype IN ('b', 'r') AND e.oid >= 16384 AND e.typname NOT IN
           ('hstore', 'citext', 'ltree', 'geometry', 'geography', 'vector', 'halfvec', 'sparsevec') AS unknown
  FROM pg_catalog.pg_attribute a JOIN pg_catalog.pg_type t ON t.oid = a.atttypid
  JOIN pg_catalog.pg_type e ON e.oid = coalesce(nullif(t.typbasetype, 0), nullif(t.typelem, 0), t.oid)
 WHERE a.attrelid = ANY ($1) AND a.attnum > 0 AND NOT a.attisdropped
 ORDER BY a.attrelid, a.attnum`

// readColumns returns the columns of tables, by OID.
func readColumns(ctx context.Context, conn *replication.Conn, oids []uint32) (map[uint32][]Column, error) {
	var (
		oid uint32
		c   Column
	)
	columns := map[uint32][]Column{}
	fields := []any{&oid, &c.Name, &c.Type, &c.Text, &c.NotNull, &c.Default, &c.Converted, &c.Unknown}
	rows, _ := conn.Query(ctx, columnsSQL, oids) // ForEachRow returns the error
	_, err := pgx.ForEachRow(rows, fields, func() error {
		columns[oid] = append(columns[oid], c)
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("list columns: %w", err)
	}
	return columns, nil
}

// VerifyFile refuses an existing configuration that is for another slot, or that selects other tables or exposes
// more columns than the translation. The file may be older than the connector's options or the tables.
func VerifyFile(file, translated config.Config, tables []Table) error {
	var errs []error
	refuse := func(what string) {
		errs = append(errs, &checkpoint.Refusal{
			What: "the existing configuration " + what, Remedy: "correct it, or remove it to have it written again",
		})
	}
	have, want := file.Source, translated.Source
	if have.Slot != want.Slot || have.Publication != want.Publication || have.PublicationMode != want.PublicationMode {
		refuse("does not use Debezium's slot and publication, with publication-mode: existing")
	}
	for _, o := range translated.Outbox {
		skips := func(f config.Outbox) bool { return f.Table == o.Table && f.Snapshot == "none" }
		if !skips(o) && slices.ContainsFunc(file.Outbox, skips) {
			refuse("has snapshot: none for " + o.Table + ", but Debezium's snapshot is unfinished")
		}
	}
	isCaptured, isWanted := capturedBy(have), capturedBy(want)
	for _, t := range tables {
		if t.Published && isCaptured(t) != isWanted(t) {
			refuse("and the connector disagree on whether " + t.String() + " is captured")
		}
		for _, c := range t.Columns {
			if want.Columns[t.String()].Hides(c.Name) && !have.Columns[t.String()].Hides(c.Name) {
				refuse(fmt.Sprintf("does not hide %s.%s", t, c.Name))
			}
			if c.Secret && decides(want, t, c.Name) && !decides(have, t, c.Name) && have.Secrets != config.SecretsSend {
				refuse(fmt.Sprintf("neither includes nor hides %s.%s, which looks like a secret", t, c.Name))
			}
		}
	}
	return errors.Join(errs...)
}

// decides reports whether source.columns hides a column, or includes it by name.
func decides(s config.Source, t Table, column string) bool {
	for entry, c := range s.Columns {
		if glob.Covers(entry, t.String()) && (c.Hides(column) || slices.Contains(c.Include, glob.ColumnEntry(column))) {
			return true
		}
	}
	return false
}
