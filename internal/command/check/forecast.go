package check

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/internal/tables/membership"
	"github.com/walrelay/walrelay/internal/tables/partitions"
	"github.com/walrelay/walrelay/internal/tables/survey"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router/lookup"
	"github.com/walrelay/walrelay/snapshot"
)

// forecast predicts what the connector reads after a migration. It runs the connector's own watchers: one catalog poll
// before the migration, and one inside its transaction.
type forecast struct {
	spec       connector.Spec
	members    *membership.View
	partitions *partitions.Watcher

	tables   []snapshot.Table // captured, at the last poll
	findings []membership.Finding
	pending  []membership.Finding // of the poll before the migration
	changes  []partitions.Change
	columns  columnForecast
	added    []string // the tables whose names the last poll has found first, and that it would read
	selected map[string]bool

	sizes, formerSizes map[string]size      // by schema.table, at the last poll and the one before
	diffs              map[uint32]rowDiff   // by OID, of the tables whose rows could be compared
	topics             map[string]topicSize // by schema.table; one that is unknown is missing
	inspected          bool                 // the poll inside the migration has succeeded
}

// newForecast begins with cp, which has the names that columns and tables had before earlier migrations.
func newForecast(spec connector.Spec, cp checkpoint.Checkpoint) *forecast {
	return &forecast{
		spec: spec, partitions: partitions.NewWatcher(), sizes: map[string]size{}, selected: map[string]bool{},
		members: membership.NewView(cp, membership.NewRules(spec.Router)),
	}
}

// poll compares the catalog with the previous poll.
func (f *forecast) poll(
	ctx context.Context, conn *replication.Conn, preview survey.Preview, relations map[uint32]*replication.Relation,
) error {
	publications := f.spec.PublicationNames()
	published, err := snapshot.Tables(ctx, conn, publications)
	if err != nil {
		return err
	}
	byOID, captured := map[uint32]snapshot.Published{}, map[string]bool{}
	for _, p := range published {
		byOID[p.OID] = p
	}
	for _, t := range f.tables {
		captured[t.String()] = true
	}
	f.tables, f.added = nil, nil
	for _, t := range preview.Tables {
		aside := slices.ContainsFunc(preview.SetAside, func(a survey.SetAside) bool { return a.Table == t.String() })
		if aside || glob.Any(f.spec.Publications.Outbox, t.String()) {
			continue
		}
		if !f.selected[t.String()] && f.spec.Snapshot.ReadsTable(t.Schema, t.Name) {
			f.added = append(f.added, t.String())
		}
		f.selected[t.String()] = true
		if p, ok := byOID[t.OID]; ok {
			f.tables = append(f.tables, p.Table(glob.Value(f.spec.Router.Keys, t.String())))
		} else if captured[t.String()] && !f.spec.Existing {
			table := snapshot.Table{OID: t.OID, Schema: t.Schema, Name: t.Name, Estimate: -1}
			if rel := relations[t.OID]; rel != nil {
				table.Key = lookup.KeyNames(rel)
			}
			f.tables = append(f.tables, table)
		}
	}
	report, err := f.members.Poll(ctx, republished{membership.NewCatalog(conn, f.spec.Slot, publications)}, f.tables)
	if err != nil {
		return err
	}
	f.members, f.pending = report.Stored(), f.findings
	if f.findings = report.Findings(); !report.Complete() {
		return errors.New("inspect the altered tables: another session holds a lock")
	}
	f.changes, err = f.partitions.Poll(ctx, partitions.NewCatalog(conn, publications, time.Now()), f.tables)
	if err != nil {
		return err
	}
	return f.readSizes(ctx, conn, preview.Tables)
}

// republished is the catalog after the connector has added the missing tables to its managed publication.
type republished struct{ membership.Catalog }

// Members implements membership.Catalog.
func (r republished) Members(ctx context.Context, tables []uint32) (replication.Members, error) {
	m, err := r.Catalog.Members(ctx, tables)
	for oid, member := range m.List {
		if member.Entries == nil {
			member.Entries = []checkpoint.Entry{{Sends: "i"}}
			m.List[oid] = member
		}
	}
	return m, err
}

func (f *forecast) table(oid uint32) snapshot.Table {
	return f.tables[slices.IndexFunc(f.tables, func(t snapshot.Table) bool { return t.OID == oid })]
}

// size is what the statistics say about a table or partition.
type size struct {
	rows    int64
	written int64 // the rows that the migration has inserted, updated or deleted
}

// sizeSQL returns each of the tables and their partitions with its size. It takes no lock.
const sizeSQL = `
SELECT n.nspname || '.' || c.relname,
       sum(CASE WHEN l.reltuples > 0 THEN l.reltuples::int8
                ELSE pg_catalog.pg_stat_get_live_tuples(l.oid) + inserted END)::int8,
       sum(inserted + pg_catalog.pg_stat_get_xact_tuples_updated(l.oid)
                    + pg_catalog.pg_stat_get_xact_tuples_deleted(l.oid))::int8
  FROM pg_catalog.pg_class l, pg_catalog.pg_stat_get_xact_tuples_inserted(l.oid) inserted,
       LATERAL (SELECT l.oid UNION SELECT pg_catalog.pg_partition_ancestors(l.oid)::oid) a (oid)
  JOIN pg_catalog.pg_class c ON c.oid = a.oid JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
 WHERE l.relkind = 'r' AND coalesce(pg_catalog.pg_partition_root(l.oid)::oid, l.oid) = ANY ($1::oid[])
 GROUP BY 1`

// readSizes updates f.sizes. A table that is gone keeps its entry.
func (f *forecast) readSizes(ctx context.Context, conn *replication.Conn, tables []replication.Table) error {
	var (
		oids []uint32
		name string
		s    size
	)
	for _, t := range tables {
		oids = append(oids, t.OID)
	}
	f.formerSizes = maps.Clone(f.sizes)
	_, err := pgx.ForEachRow(postgres.Query(ctx, conn, sizeSQL, oids), []any{&name, &s.rows, &s.written}, func() error {
		f.sizes[name] = s
		return nil
	})
	if err != nil {
		return fmt.Errorf("read the sizes of tables: %w", err)
	}
	return nil
}

func sumRows(sizes map[string]size, names []string) (rows int64) {
	for _, name := range names {
		rows += sizes[name].rows
	}
	return rows
}
