package guard

import (
	"context"
	_ "embed" // for the bodies of the functions
	"fmt"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/internal/base/catalogsql"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
)

var (
	//go:embed outboxes.sql
	outboxesTemplate string
	//go:embed publish.sql
	publishTemplate string
)

// Outbox is an outbox entry. The guard publishes a table in the transaction that gives it such a name, and grants the
// rights that the entry needs.
type Outbox struct {
	Table string // schema.table, or a pattern
	Reads bool   // the role needs SELECT
	After string // keep, mark or delete
	Mark  string // published.column, if it is set
}

// Publishes reports whether an enabled guard publishes the new tables of an outbox pattern.
func Publishes(ctx context.Context, conn *replication.Conn, publication, pattern string) (does bool, err error) {
	name := Guard{Publication: publication, Outboxes: []Outbox{{Table: pattern}}, OnlyOutboxes: true}.Name()
	err = postgres.QueryRow(ctx, conn, `
SELECT EXISTS (SELECT FROM pg_catalog.pg_event_trigger e JOIN pg_catalog.pg_proc f ON f.oid = e.evtfoid
                WHERE e.evtname = $1::text::name AND e.evtenabled = 'A' AND strpos(f.prosrc, $2) > 0)`,
		name, quoting.SQLString(PublisherPattern([]string{pattern}, false))).Scan(&does)
	if err != nil {
		return false, fmt.Errorf("look for event trigger %s: %w", name, err)
	}
	return does, nil
}

// unpublishedSQL selects the outboxes among the variable tables that are not in their publications.
func (g Guard) unpublishedSQL() string {
	return `
    SELECT c.oid, c.relkind, n.nspname, p.pubname, e.exact, e.reads, e.after, e.marks
      FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace, pg_publication p,
           LATERAL (` + g.entrySQL() + `) e
     WHERE c.oid = ANY (tables) AND c.relkind IN ('r', 'p') AND c.relpersistence = 'p' AND NOT c.relispartition
       AND strpos(n.nspname, '.') = 0 AND p.pubname = CASE WHEN c.relkind = 'p' AND c.relreplident = 'd' AND EXISTS (
             SELECT FROM pg_index i WHERE i.indrelid = c.oid AND i.indisprimary AND ` + catalogsql.UniqueIndex + `)
           THEN ` + quoting.SQLString(g.Publication) + `
           ELSE ` + quoting.SQLString(g.Publication+replication.InsertSuffix) + ` END
       AND NOT EXISTS (SELECT FROM pg_publication_rel WHERE prrelid = c.oid AND prpubid = p.oid)`
}

// marksSQL selects the mark columns of the published outboxes among the variable tables.
func (g Guard) marksSQL() string {
	return `
    SELECT DISTINCT ON (c.oid) c.oid, a.attname
      FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace JOIN pg_attribute a ON a.attrelid = c.oid,
           LATERAL (` + g.entrySQL() + `) e
     WHERE c.oid = ANY (tables) AND e.after = 'mark' AND a.attname::text = ANY (e.marks) AND EXISTS (
             SELECT FROM pg_publication_rel JOIN pg_publication p ON p.oid = prpubid
              WHERE prrelid = c.oid AND p.pubname IN (` + quoting.SQLString(g.Publication) + `, ` +
		quoting.SQLString(g.Publication+replication.InsertSuffix) + `))
     ORDER BY c.oid, array_position(e.marks, a.attname::text)`
}

// writesSQL counts the rows that this transaction has inserted into the variable outbox, and deleted from it. It leaves
// out an old outbox that has become a partition. The counts may include the session's last transactions.
const writesSQL = `
    SELECT sum(pg_stat_get_xact_tuples_inserted(part)) AS inserted,
           sum(pg_stat_get_xact_tuples_deleted(part)) AS deleted
      FROM (SELECT outbox AS part UNION SELECT relid::oid FROM pg_partition_tree(outbox)
             WHERE NOT EXISTS (SELECT FROM pg_publication_rel WHERE prrelid = relid)) parts`

// entrySQL selects the entry of table c in schema n, if it has one.
func (g Guard) entrySQL() string {
	return `SELECT * FROM (VALUES ` + g.entriesSQL() + `) v (rank, exact, pattern, reads, after, marks)
                     WHERE n.nspname || '.' || c.relname ~ pattern ORDER BY rank LIMIT 1`
}

// entriesSQL returns the rows of a VALUES list. The entry with the lowest rank wins.
func (g Guard) entriesSQL() string {
	ranked := slices.SortedStableFunc(slices.Values(g.Outboxes), func(a, b Outbox) int {
		if glob.Precedes(a.Table, b.Table) {
			return -1
		}
		return 1
	})
	var rows []string
	for rank, o := range ranked {
		table, marks := o.Table, "'published_at', 'status'"
		if !glob.IsPattern(table) {
			table = quoting.Glob(table)
		}
		if o.Mark != "" {
			marks = quoting.SQLString(o.Mark)
		}
		rows = append(rows, fmt.Sprintf("(%d, %t, %s, %t, %s, ARRAY[%s])", rank, !glob.IsPattern(o.Table),
			quoting.SQLString(PublisherPattern([]string{table}, false)), o.Reads, quoting.SQLString(o.After), marks))
	}
	return strings.Join(rows, ", ")
}
