package check

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/base/naming"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/tables/survey"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router/lookup"
	"github.com/walrelay/walrelay/snapshot"
)

// compare adds the findings that are new, and the changes that consumers would notice.
func (t *trial) compare(before, after schema) {
	for _, f := range after.found {
		// Inside the trial, the remedy for a column also works before the migration.
		same := func(old Finding) bool {
			return old.Status == Warning && f.Status == Warning && old.Message == f.Message
		}
		if !slices.ContainsFunc(before.found, f.same) && !slices.ContainsFunc(before.found, same) {
			t.found = append(t.found, f)
		}
	}
	if after.relations == nil {
		return
	}
	t.compareIdentities(before.preview.Identities, after.preview.Identities)
	for _, table := range before.preview.Tables {
		replaces := func(n replication.Table) bool { return n.String() == table.String() && n.OID != table.OID }
		switch was, is := before.relations[table.OID], after.relations[table.OID]; {
		case t.forecast != nil && glob.Any(t.o.Survey.Publications.Outbox, table.String()) &&
			slices.ContainsFunc(after.preview.Tables, replaces):
			t.reportReplacedOutbox(table.String())
		case is == nil:
			t.add("migration-removes-table", Warning, "table %s is dropped, replaced or no longer selected", table)
		case was != nil:
			t.compareTable(table.String(), was, is)
		}
	}
	formers := map[string]*replication.Relation{}
	for _, table := range before.preview.Tables {
		formers[table.String()] = before.relations[table.OID]
	}
	for _, table := range after.preview.Tables {
		was, is := cmp.Or(before.relations[table.OID], formers[table.String()]), after.relations[table.OID]
		if was != nil && is != nil {
			t.reportNewColumns(after.preview, was, is)
		}
		if before.relations[table.OID] == nil {
			t.add("migration-adds-table", OK, "table %s is new, and the configuration selects it", table)
			t.reportTokens(after.preview, after.relations[table.OID])
		}
	}
}

// compareIdentities is for a database in CI, whose tables lack the identities that the connector has set in production.
func (t *trial) compareIdentities(before, after []survey.IdentityChange) {
	for _, c := range after {
		wasPossible := func(old survey.IdentityChange) bool { return old.Table == c.Table && old.SQL != "" }
		if c.BreaksWrites && slices.ContainsFunc(before, wasPossible) {
			t.addAbout("migration-fails-writes", c.Table, Problem,
				"the migration makes UPDATE and DELETE on %s fail once source.replica-identity "+
					"is applied", c.Table).Remedy = "first give the table another identity under source.replica-identity"
		}
	}
}

// reportReplacedOutbox goes by the entry alone. The connector judges the rows that the new table has when it is found,
// and neither a trial nor a database in CI has those.
func (t *trial) reportReplacedOutbox(name string) {
	const steps = "docs/how-to/outbox.md#rename-or-replace-an-outbox-table"
	if o := t.o.Survey; glob.Value(o.Snapshot.Outbox, name) != snapshot.BacklogPending || o.After.Of(name) != connector.AfterKeep {
		t.add("migration-replaces-outbox", Warning,
			"outbox table %s is replaced, which can skip or repeat events, or stop the connector", name).
			Remedy = "follow " + steps
		return
	}
	t.add("migration-replaces-kept-outbox", Problem,
		"outbox table %s is replaced, and with after: keep the connector stops if the new table gets a row "+
			"before it is found", name).Remedy = "in its outbox entry set snapshot: all if no row is copied, or else " +
		"snapshot: none; see " + steps
}

func (t *trial) compareTable(name string, was, is *replication.Relation) {
	if now := is.Schema + "." + is.Name; now != name {
		t.add("migration-renames-table", Warning, "table %s is renamed to %s, which may change its topic", name, now)
	}
	if old, now := lookup.KeyNames(was), lookup.KeyNames(is); !slices.Equal(old, now) {
		t.add("migration-changes-key", Warning, "the key of %s changes from (%s) to (%s)", name, list(old), list(now))
	}
	for _, c := range was.Columns {
		if i := slices.IndexFunc(is.Columns, func(n replication.Column) bool { return n.Name == c.Name }); i < 0 {
			f := t.add("migration-removes-column", Warning,
				"column %s of %s is dropped or renamed; check its consumers", c.Name, name)
			if t.o.isOutbox(name) {
				f.Remedy = "if events use a renamed column, write its new name under outbox[].columns after the " +
					"migration; the connector remembers the rename, but the next check in CI does not"
			}
		} else if is.Columns[i].TypeOID != c.TypeOID {
			t.add("migration-changes-type", Warning, "column %s of %s changes its type; check its consumers", c.Name, name)
		}
	}
}

// reportNewColumns fails the migration if a table gets a column that will be withheld. Otherwise it names the new
// columns that no rule hides.
func (t *trial) reportNewColumns(after survey.Preview, was, is *replication.Relation) {
	table, old, names := is.Schema+"."+is.Name, columnNames(was), columnNames(is)
	rules := after.Columns.Of(is.OID, table, names)
	added := slices.DeleteFunc(names, func(name string) bool { return slices.Contains(old, name) })
	for i, f := range t.found {
		if f.ID == "column-undecided" && f.subject == table && len(added) > 0 && t.o.Router.WithholdSecrets {
			t.found[i].Status = Problem
		}
	}
	withheld := slices.Collect(maps.Values(after.Started.Bindings.Clone().Secrets[is.OID]))
	added = slices.DeleteFunc(added, func(name string) bool {
		return rules.Hides(name) || slices.Contains(withheld, checkpoint.SecretColumn{Name: name})
	})
	if len(added) > 0 && !t.o.isOutbox(table) {
		t.add("migration-adds-columns", OK,
			"table %s gets the columns (%s); if one is private, list it under exclude and gone in "+
				"source.columns, and reload before you migrate", table, strings.Join(added, ", "))
	}
}

// reportTokens warns about the columns of a new table that init would hide, unless source.secrets withholds them.
func (t *trial) reportTokens(after survey.Preview, rel *replication.Relation) {
	if rel == nil || t.o.Router.WithholdSecrets {
		return
	}
	const textCategory = "S" // a Relation has no categories, and a needless warning does no harm
	table, names := rel.Schema+"."+rel.Name, columnNames(rel)
	rules := after.Columns.Of(rel.OID, table, names)
	for _, name := range names {
		if naming.IsSecretInTable(rel.Name, name, textCategory) && !rules.Hides(name) {
			t.add("migration-adds-secret", Warning,
				"column %s of the new table %s looks like a secret, and will be sent in clear", name, table).
				Remedy = "exclude or mask it in source.columns, list it under gone too, and reload before you migrate"
		}
	}
}

func columnNames(rel *replication.Relation) (names []string) {
	for _, c := range rel.Columns {
		names = append(names, c.Name)
	}
	return names
}
