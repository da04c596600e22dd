package check

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/internal/tables/survey"
	"github.com/walrelay/walrelay/replication"
)

func (d *database) checkTables(ctx context.Context) {
	p, err := d.o.Start.Tables(ctx, d.conn, d.facts)
	d.preview = p
	d.failed(err)
	o, f := d.o.Survey, d.facts
	if f.Managed {
		d.failed(d.checkPublicationOwners(ctx))
	}
	if d.lacksPublications() &&
		slices.ContainsFunc(p.Tables, func(t replication.Table) bool { return !t.Owned }) {
		// The fixes of those tables add them to the publications.
		found := d.add("publications-need-owner", Problem,
			"role %s does not own all tables, so it cannot publish them", f.Database.Role.Name)
		found.Remedy = "run the script of --fix, which creates the publications before the fixes below add tables"
		found.Fix = replication.PreparePublicationsSQL(f.Database, o.Publications)
		found.purpose = purposePublications
	} else if err == nil && f.PublicationFound {
		d.add("publication-exists", OK, "publication %s exists", f.Publication)
	} else if err == nil && f.Managed && !f.SlotFound {
		d.add("publication-will-be-created", OK,
			"publication %s and slot %s are created at the first start", f.Publication, f.SlotName)
	}
	onlyRecoveryNeeds := func(u survey.Unreadable) bool { return u.Wanted && !u.Unintended }
	if slices.ContainsFunc(p.Unreadable, onlyRecoveryNeeds) && d.needsRecovery(ctx) { // the script must grant that
		for i, u := range p.Unreadable {
			p.Unreadable[i].Unintended = u.Unintended || u.Wanted
		}
	}
	d.addPreview(p)
	for _, e := range o.Entries {
		if names := p.Matches(e); len(names) > 0 {
			d.add("entry-matches", OK, "%s of %s matches %s", e, e.Path, list(names))
		}
	}
	var ready []string
	for _, t := range p.Tables {
		if !slices.ContainsFunc(p.SetAside, func(a survey.SetAside) bool { return a.Table == t.String() }) &&
			!slices.ContainsFunc(p.Unreadable, func(u survey.Unreadable) bool { return u.Table == t.String() }) {
			ready = append(ready, t.String())
		}
	}
	if err == nil && len(ready) > 0 {
		d.add("tables-ready", OK, "keys and privileges allow the capture of %s", list(ready))
	} else if surveyed := err == nil || len(p.NotSelected) > 0; surveyed && len(p.Tables) == 0 && !d.sendsMessages() {
		status := Problem
		if d.o.Migration != nil || d.o.skipRows {
			status = Warning // a migration may create the first table, and a reload may pause the capture
		}
		d.add("no-table-selected", status,
			"no table is selected, so nothing would be captured").Remedy = "check the database in " +
			"source.dsn, and source.tables: its entries are patterns such as public.*, not regular expressions"
	}
	if err == nil {
		d.failed(d.checkSkipUnchanged(ctx))
	}
	if !d.o.skipRows {
		d.failed(d.sampleRows(ctx))
	}
	d.checkLookups()
	d.checkWarehouse()
}

func (s *section) addPreview(p survey.Preview) {
	for _, a := range p.SetAside {
		f := s.add("table-set-aside", Problem, "table %s cannot be captured: %s", a.Table, a.Reason)
		f.subject, f.kind, f.table = a.Table, a.Cause(), newTableFix(p.SQL[a.Table])
		f.Fix, f.obstacles = survey.JoinSQL(p.SQL[a.Table]), p.Obstacles[a.Table]
		f.SetRemedy(a.Steps()...)
		if caution := f.table.caution; caution != "" {
			s.add("table-fix-has-risk", Warning, "after the fix of %s, %s", a.Table, caution).subject = a.Table
		}
	}
	for _, u := range p.Unreadable {
		status := Warning
		if u.Unintended {
			status = Problem
		}
		f := s.add("table-unreadable", status,
			"changes of table %s arrive, but repairs and verify cannot read it: %s", u.Table, u.Reason)
		f.subject, f.kind, f.Fix = u.Table, u.Reason, u.SQL
		f.SetRemedy("as a superuser: " + problem.Run(u.SQL))
	}
	s.addSchemas(p.Schemas)
	s.addNotForConnect(p.NotForConnect)
	for _, w := range p.Warnings {
		if !slices.ContainsFunc(s.found, func(f Finding) bool { return f.statement() == w.Text }) {
			f := s.add(cmp.Or(w.ID, "setup-warning"), Warning, "%s", w.Text)
			f.subject, f.kind, f.Remedy = w.Table(), w.Kind, w.Remedy
			if !w.Warning && s.area == areaMigration { // once it has happened, it prevents no start or reload
				f.Status = Problem
			}
		}
	}
	for _, c := range p.Identities {
		s.addIdentity(c)
	}
	s.addFailingWrites(p)
}

// addFailingWrites reports the tables whose identity FULL a publication does not allow. Their capture continues, so
// that is a problem only for the migration that causes it.
func (s *section) addFailingWrites(p survey.Preview) {
	status := Warning
	if s.area == areaMigration {
		status = Problem
	}
	for _, t := range p.Tables {
		if why := p.Trial.NotFull(t.OID); why != "" && t.Identity == replication.IdentityFull && t.Updatable {
			s.addAbout("identity-fails-writes", t.String(), status, "table %s: %s", t, why).
				Remedy = "change that publication, or write default for the table under source.replica-identity"
		}
	}
}

// addIdentity leaves a change to the script if the connector may not make it. The finding must follow those that
// publish tables: only on a published table does the trial show whether the application's writes keep working.
func (s *section) addIdentity(c survey.IdentityChange) {
	if c.Obstacle == "" {
		f := s.add("identity-will-change", Warning, "walrelay run applies source.replica-identity with: %s", c.SQL)
		f.subject, f.kind = c.Table, c.Clause
		return
	}
	f := s.add("identity-cannot-change", Warning, "%s", c.Warning())
	if c.ForOwner != "" {
		f.subject, f.Fix, f.scripted = c.Table, c.SQL, true
		f.table = newTableFix([]survey.Statement{
			{SQL: c.ForOwner, Lock: survey.AccessExclusive, Effect: survey.SetsConfiguredIdentity},
		})
	}
}

// Limits of the search for large rows, which must not burden a production database.
const (
	sampledRows = 100000 // per table
	sampleTime  = 10 * time.Second
)

// sampleRows measures the largest rows. Only a table with TOAST data can have a large one.
func (d *database) sampleRows(ctx context.Context) error {
	if err := postgres.Set(ctx, d.conn, postgres.Settings{"statement_timeout": "3s"}); err != nil {
		return fmt.Errorf("sample row sizes: %w", err)
	}
	defer postgres.ReadTogether(d.conn, replication.OIDs(d.preview.Tables)).End()
	d.rowSizes = map[uint32]int{}
	var skipped []string
	deadline := time.Now().Add(sampleTime)
	for i, t := range d.preview.Tables {
		d.o.OnProgress("sampling row sizes", i, len(d.preview.Tables))
		if time.Now().After(deadline) || postgres.Do(ctx, d.conn, func() error { return d.sampleTable(ctx, t) }) != nil {
			skipped = append(skipped, t.String())
		}
	}
	if len(skipped) > 0 {
		d.add("rows-not-sampled", Warning, "row sizes could not be sampled in time: %s", list(skipped))
	}
	return nil
}

func (d *database) sampleTable(ctx context.Context, t replication.Table) error {
	var columns, stored, sent []string
	err := postgres.QueryTable(ctx, d.conn, `
SELECT array_agg(a.attname::text) FROM pg_catalog.pg_class c JOIN pg_catalog.pg_attribute a ON a.attrelid = c.oid
 WHERE c.oid = $1 AND a.attlen = -1 AND NOT a.attisdropped
   AND has_table_privilege(c.oid, 'SELECT') AND has_schema_privilege(c.relnamespace, 'USAGE')
   AND (c.relkind = 'p' OR pg_relation_size(c.reltoastrelid) > 0)`, t.OID).Scan(&columns)
	hidden := d.preview.Columns.Of(t.OID, t.String(), nil)
	for _, name := range columns {
		if !hidden.Hides(name) {
			column := replication.SQLName(name)
			stored = append(stored, "coalesce(pg_column_size("+column+"), 0)::int8")
			sent = append(sent, "coalesce(octet_length("+column+"::text), 0)::int8")
		}
	}
	if len(sent) == 0 {
		return err
	}
	var size int // pg_column_size does not fetch TOAST values, so only five rows are read in full
	err = d.conn.QueryRow(ctx, fmt.Sprintf(
		"SELECT coalesce(max(%s), 0) FROM (SELECT * FROM (SELECT * FROM %s LIMIT %d) t ORDER BY %s DESC LIMIT 5) t",
		strings.Join(sent, "+"), replication.SQLName(t.Schema, t.Name), sampledRows, strings.Join(stored, "+"),
	)).Scan(&size)
	d.rowSizes[t.OID] = size
	return err
}

// sendsMessages reports whether logical messages become records or events, which needs no table.
func (d *database) sendsMessages() bool {
	for _, o := range d.o.Survey.Router.Outbox {
		if o.Prefix != "" {
			return true
		}
	}
	return d.o.Messages
}
