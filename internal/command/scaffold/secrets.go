package scaffold

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/internal/base/catalogsql"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/base/secretname"
	"github.com/walrelay/walrelay/internal/config"
	"github.com/walrelay/walrelay/internal/survey"
	"github.com/walrelay/walrelay/replication"
)

// ChooseColumns finds the columns to hide in the chosen tables. With exact, the file lists all tables and columns. Call
// it after SetOutbox.
func (d *Draft) ChooseColumns(ctx context.Context, conn *replication.Conn, exact bool) error {
	tables := slices.DeleteFunc(slices.Clone(d.tables), func(t *Table) bool { return !d.captures(t) })
	if exact {
		tables = d.listTables(tables)
	}
	var oids []uint32
	for _, t := range d.tables { // a chosen table can reference the secret of another
		oids = append(oids, t.oid)
	}
	columns, err := survey.ReadColumns(ctx, conn, oids)
	if err != nil {
		return err
	}
	for _, t := range d.tables {
		for i, c := range columns[t.oid] {
			columns[t.oid][i].Secret = c.Secret || secretname.MatchesInTable(t.Name, c.Name, c.Category)
		}
	}
	if err := followForeignKeys(ctx, conn, columns); err != nil {
		return err
	}
	for _, t := range tables {
		entry, caution := survey.FirstEntry(t.String(), columns[t.oid], exact), ""
		for _, c := range columns[t.oid] {
			if name := t.String() + "." + c.Name; c.Secret && c.Key {
				d.secretKeys, caution = append(d.secretKeys, name), "  # "+survey.GuessableHash
			} else if c.Secret {
				d.secrets = append(d.secrets, name)
			}
		}
		if entry != "" {
			d.hiding = append(d.hiding, entry+caution)
		}
	}
	return nil
}

const foreignKeysSQL = `
SELECT a.attrelid, a.attname, r.attrelid, r.attname
  FROM pg_catalog.pg_constraint c, unnest(c.conkey, c.confkey) k (own, referenced),
       pg_catalog.pg_attribute a, pg_catalog.pg_attribute r
 WHERE c.contype = 'f' AND (a.attrelid, a.attnum, r.attrelid, r.attnum) = (c.conrelid, k.own, c.confrelid, k.referenced)`

type foreignKeyColumn struct {
	Table        uint32
	Column       string
	TargetTable  uint32
	TargetColumn string
}

// followForeignKeys marks each column that references a secret, because it has the same values. One that references a
// key is masked like that key, so the topics can still be joined.
func followForeignKeys(ctx context.Context, conn *replication.Conn, columns map[uint32][]survey.Column) error {
	links, err := pgx.CollectRows(catalogsql.Query(ctx, conn, foreignKeysSQL), pgx.RowToStructByPos[foreignKeyColumn])
	if err != nil {
		return fmt.Errorf("read foreign keys: %w", err)
	}
	find := func(table uint32, name string) *survey.Column {
		if i := slices.IndexFunc(columns[table], func(c survey.Column) bool { return c.Name == name }); i >= 0 {
			return &columns[table][i]
		}
		return nil
	}
	for changed := true; changed; {
		changed = false
		for _, link := range links {
			own, target := find(link.Table, link.Column), find(link.TargetTable, link.TargetColumn)
			if own == nil || target == nil || !target.Secret {
				continue
			}
			if masked := own.Key || target.Key; !own.Secret || own.Key != masked {
				own.Secret, own.Key, changed = true, masked, true
			}
		}
	}
	return nil
}

// captures reports whether the rows of a table become ordinary records.
func (d Draft) captures(t *Table) bool {
	return config.Globs(d.Tables).Capture(t.Schema, t.Name) && !glob.Any(d.Outbox, t.String())
}

// SecretRemarks names the columns that the file hides or hashes.
func (d *Draft) SecretRemarks() (lines []string) {
	const shown = 30
	for _, name := range d.secretKeys {
		lines = append(lines, "key column "+name+" looks like a secret, and is only hashed: "+survey.GuessableHash)
	}
	for _, name := range d.secrets {
		lines = append(lines, "column "+name+" looks like a secret, so source.columns hides it")
	}
	if more := len(lines) - shown; more > 0 {
		lines = append(lines[:shown], fmt.Sprintf("and it hides %d more columns", more))
	}
	if len(d.Tables) > 0 {
		lines = append(lines, "the list of secrets is a guess from names; "+
			"before the first run, review what is sent with walrelay check --columns")
	}
	return lines
}

func (d Draft) columnsYAML() string {
	if len(d.Tables) == 0 {
		return ""
	}
	if len(d.hiding) == 0 {
		return "  # Every column is sent unless it is named like a password or a token, or you hide it:\n" +
			"  # columns: {public.users: {exclude: [password_hash], mask: {email: sha256}}}\n"
	}
	if d.listed != nil {
		return "  columns:  # only what is under include is sent; what is under exclude looks like a secret\n    " +
			strings.Join(d.hiding, "\n    ") + "\n"
	}
	return "  columns:  # secrets, guessed by name; all others are sent, as \"walrelay check --columns\" shows\n    " +
		strings.Join(d.hiding, "\n    ") + "\n"
}
