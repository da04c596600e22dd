package scaffold

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/config"
	"github.com/walrelay/walrelay/internal/tables/survey"
	"github.com/walrelay/walrelay/replication"
)

// ChooseColumns finds the columns to hide in the chosen tables. Call it after SetOutbox.
func (d *Draft) ChooseColumns(ctx context.Context, conn *replication.Conn) error {
	tables := slices.DeleteFunc(slices.Clone(d.tables), func(t *Table) bool { return !d.captures(t) })
	if d.Exact {
		tables = d.listTables(tables)
	}
	var oids []uint32
	for _, t := range tables {
		oids = append(oids, t.oid)
	}
	columns, err := survey.ReadSecrets(ctx, conn, oids)
	if err != nil {
		return err
	}
	for _, t := range tables {
		for i, c := range columns[t.oid] {
			columns[t.oid][i].Key = c.Key || slices.Contains(t.Key, c.Name) // see keysYAML
		}
	}
	d.hide(tables, columns)
	return nil
}

// hide writes an entry for each table that has a secret. It lists the columns that are sent, so that a later column
// stays hidden even if the checkpoint is lost.
func (d *Draft) hide(captured []*Table, columns map[uint32][]survey.Column) {
	rules := func(t *Table) string { return survey.FirstEntry("", columns[t.oid], d.Exact) }
	list := func(key string, t *Table) string { return survey.FirstEntry(key, columns[t.oid], true) }
	tables := slices.DeleteFunc(slices.Clone(captured), func(t *Table) bool { return rules(t) == "" })
	for _, g := range d.groupTenants(tables, rules) {
		own, caution := columns[g.tables[0].oid], ""
		for _, c := range own {
			if name := g.name + "." + c.Name; c.Secret && c.NeedsMask() {
				d.secretKeys, caution = append(d.secretKeys, name), "  # "+survey.GuessableHash
			} else if c.Secret {
				d.secrets = append(d.secrets, name)
			}
		}
		common := list("", g.tables[0])
		differs := func(t *Table) bool { return glob.Covers(g.name, t.String()) && list("", t) != common }
		if !g.isPattern || !slices.ContainsFunc(captured, differs) {
			d.hiding = append(d.hiding, list(g.key(), g.tables[0])+caution)
			continue
		}
		// A list applies to every table of its pattern, so it would hide the columns that only some have.
		d.hiding = append(d.hiding, survey.FirstEntry(g.key(), own, false)+caution)
		for _, t := range g.tables {
			d.hiding = append(d.hiding, list(survey.EntryKey(t.String()), t))
		}
	}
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
	return "  # These tables have secrets, guessed by name. They send only what is under include, so add new columns there.\n" +
		"  columns:  # other tables are sent whole, as \"walrelay check --columns\" shows\n    " +
		strings.Join(d.hiding, "\n    ") + "\n"
}
