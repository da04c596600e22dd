package survey

import (
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
)

// listing is a table's place in a managed publication. replication.Table.Publications lacks those that have a row
// filter or a column list.
type listing struct {
	table       uint32
	publication string
}

// readListings fills in v.listed, v.hasColumnList and v.listingRows from both managed publications.
func (v *Result) readListings(ctx context.Context, publication string) error {
	columnList := "r.prattrs IS NOT NULL"
	if replication.ServerMajor(v.in.Conn.PgConn()) < 15 {
		columnList = "false"
	}
	rows := postgres.Query(ctx, v.in.Conn, `SELECT r.prrelid, p.pubname, r.oid, r.xmin, `+columnList+`
  FROM pg_catalog.pg_publication_rel r JOIN pg_catalog.pg_publication p ON p.oid = r.prpubid
 WHERE p.pubname IN ($1, $2)`,
		publication, publication+replication.InsertSuffix)
	v.listed, v.hasColumnList, v.listingRows = map[uint32]bool{}, map[listing]bool{}, map[listing]listingRow{}
	var l listing
	var row listingRow
	var hasColumnList bool
	_, err := pgx.ForEachRow(rows, []any{&l.table, &l.publication, &row.oid, &row.xmin, &hasColumnList}, func() error {
		v.listed[l.table], v.hasColumnList[l], v.listingRows[l] = true, hasColumnList, row
		return nil
	})
	if err != nil {
		return fmt.Errorf("list the published tables: %w", err)
	}
	return nil
}

// lists reports whether a managed publication has a table, even with a row filter or a column list.
func (v *Result) lists(publication string, t replication.Table) bool {
	_, found := v.hasColumnList[listing{t.OID, publication}]
	return found
}

// listsOnly reports whether a table is in this publication of a plan, and not in the other.
func (v *Result) listsOnly(publication string, p replication.Plan, t replication.Table) bool {
	return v.lists(publication, t) && v.lists(p.Publication, t) != v.lists(p.InsertPublication, t)
}

// keepNarrowedOutboxes counts an outbox as published, with a warning, if somebody has given it a harmless column list
// that the role cannot undo. Its events are whole, so it need not be set aside.
func (s *Surveyor) keepNarrowedOutboxes(ctx context.Context, v *Result) error {
	// In the main publication, a column list can make the application's updates fail.
	publication := s.o.Publications.Publication + replication.InsertSuffix
	for i, t := range v.Selected {
		if t.Owned || !v.hasColumnList[listing{t.OID, publication}] || !s.isOutbox(t) || s.publicationOf(t) != publication {
			continue
		}
		if whole, err := s.sendsWholeEvents(ctx, v, t); err != nil {
			return err
		} else if !whole {
			continue
		}
		t.Publications = append(slices.Clip(t.Publications), publication)
		v.Selected[i] = t
		if at := slices.IndexFunc(v.all, func(a replication.Table) bool { return a.OID == t.OID }); at >= 0 {
			v.all[at].Publications = t.Publications
		}
		target := "ONLY " + replication.SQLName(t.Schema, t.Name)
		fix := []Statement{dropTable(publication, target), addTable(publication, target)}
		v.narrowedOutboxes = append(v.narrowedOutboxes, warnAbout("outbox-column-list", t.String(),
			"outbox table %s is published with a column list, and is set aside once its events use another column; "+
				"to resolve, as a superuser: BEGIN; %s; COMMIT", t, JoinSQL(fix)))
	}
	return nil
}

// sendsWholeEvents reports whether an outbox is published with all rows, and with all columns that its events use.
func (s *Surveyor) sendsWholeEvents(ctx context.Context, v *Result, t replication.Table) (bool, error) {
	if filter, err := s.publishedFilter(ctx, v, t); err != nil || filter != "" {
		return false, err
	}
	unsent, err := replication.UnsentColumns(ctx, v.in.Conn, t.OID, s.publicationOf(t))
	if err != nil {
		return false, err
	}
	described, err := replication.Describe(ctx, v.in.Conn, []uint32{t.OID})
	if err != nil || described[t.OID] == nil {
		return false, err
	}
	trial, _, err := s.outboxRouter(ctx, v)
	if err != nil {
		return false, err
	}
	uses, err := trial.OutboxUses(described[t.OID])
	if err != nil && !v.in.Conn.IsClosed() { // the entry does not fit the table, which verifyOutboxes reports
		return false, nil
	}
	isUsed := func(column string) bool { return uses[column] != nil }
	return err == nil && !slices.ContainsFunc(unsent, isUsed), err
}

// dropTable returns the statement that precedes addTable, to replace a row filter or a column list.
func dropTable(publication, target string) Statement {
	drop := fmt.Sprintf("ALTER PUBLICATION %s DROP TABLE %s", replication.SQLName(publication), target)
	return Statement{SQL: drop, Lock: ShareUpdateExclusive, ReplacesFilter: true}
}
