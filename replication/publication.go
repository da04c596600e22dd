package replication

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/postgres"
)

const (
	// InsertSuffix is appended to the publication's name to form the name of the insert-only publication.
	InsertSuffix = "_insert"
	// maxIdentifier is NAMEDATALEN-1. PostgreSQL silently truncates longer names, so two names could collide.
	maxIdentifier = 63
	// syncChunk bounds the tables altered in one transaction. Each takes a lock, and
	// the lock table holds about 6,400 with the default settings.
	syncChunk = 2000
	// shownNames bounds the tables named in one message.
	shownNames = 20
)

// PlanOptions is the configuration of the publications.
type PlanOptions struct {
	Publication string
	// Match reports whether source.tables captures a table.
	Match func(schema, name string) bool
	// Outbox lists the outbox tables as schema.table, or patterns with * and ?. They are captured regardless of Match.
	Outbox []string
	// KeylessInserts is keyless: inserts. source.keys is irrelevant here: it defines the record key, not a replica
	// identity.
	KeylessInserts bool
	// Rows holds the row filters, by schema.table. Their tables must have passed CheckFilter.
	Rows map[string]string
	// Owner is recorded on the managed publications. If zero, ownership is neither recorded nor checked.
	Owner Owner
}

// namedOutboxes returns the outbox tables that must exist. A pattern may match no table.
func (o PlanOptions) namedOutboxes() []string {
	return slices.DeleteFunc(slices.Clone(o.Outbox), glob.IsPattern)
}

// Plan assigns tables to the two managed publications. They never share a table, because the server publishes the
// union of their operations. Publishing updates without a replica identity makes the application's UPDATE fail
// (SQLSTATE 55000).
type Plan struct {
	Publication       string
	InsertPublication string
	All               []Table // insert, update, delete, truncate
	Insert            []Table // insert only: outbox tables, and keyless ones
	Keyless           []Table // the part of Insert that loses its updates and deletes
	Rows              map[string]string
	// InsertPending means that the stream does not use InsertPublication yet. Until it does, a table that moves
	// there also stays in Publication. Otherwise its changes would not be sent at all.
	InsertPending bool
	Owner         Owner
	Known         []string // publications that the checkpoint names, see Claims
	// Listed, if not nil, holds the only tables that may be removed. It lacks those that must stay, and those that
	// somebody has published since the plan's tables were read. Only a later plan can judge these.
	Listed map[uint32]bool
	// Warnings, for the log, describe what works now but may fail later.
	Warnings []string
}

// DeletesPublished reports whether the deletes of outbox table t are published. They distinguish a row that moves
// to another partition from a new event. The partitions inherit the primary key, so the application's deletes never
// fail for lack of a replica identity.
func (t Table) DeletesPublished() bool {
	return t.Partitioned && t.Updatable && t.Identity == IdentityDefault
}

// NewPlan assigns each captured table to a publication. It is pure, so its refusals (one or more
// *checkpoint.Refusal) come before anything is created.
func NewPlan(tables []Table, o PlanOptions) (Plan, error) {
	p := Plan{Publication: o.Publication, InsertPublication: o.Publication + InsertSuffix, Owner: o.Owner, Rows: o.Rows}
	var problems []error
	if len(p.InsertPublication) > maxIdentifier {
		problems = append(problems, &checkpoint.Refusal{
			What: fmt.Sprintf("the publication name %q is longer than PostgreSQL's 63 bytes", p.InsertPublication),
			Remedy: fmt.Sprintf("set source.publication to a name of at most %d bytes",
				maxIdentifier-len(InsertSuffix)),
		})
	}
	missing := o.namedOutboxes()
	var refused []Table
	for _, t := range tables {
		isOutbox := glob.Any(o.Outbox, t.String())
		switch {
		case isOutbox:
			missing = slices.DeleteFunc(missing, func(name string) bool { return name == t.String() })
			if t.DeletesPublished() {
				p.All = append(p.All, t)
			} else {
				p.Insert = append(p.Insert, t)
			}
		case !o.Match(t.Schema, t.Name):
		case t.Updatable:
			p.All = append(p.All, t)
		case o.KeylessInserts:
			p.Insert = append(p.Insert, t)
			p.Keyless = append(p.Keyless, t)
		default:
			refused = append(refused, t)
		}
	}
	if len(missing) > 0 {
		problems = append(problems, &checkpoint.Refusal{
			What: fmt.Sprintf("outbox table %s does not exist in this database (as a logged table that is not "+
				"a partition)", strings.Join(missing, ", ")),
			Remedy: "create it, or correct outbox.table (for a partitioned table, name the root)",
		})
	}
	if len(refused) > 0 {
		problems = append(problems, refuseKeyless(refused))
	}
	if len(p.Keyless) > 0 {
		p.Warnings = append(p.Warnings, "updates and deletes of tables without a usable replica identity are not "+
			"captured, only their inserts (source.keyless: inserts): "+
			names(p.Keyless, shownNames))
	}
	return p, errors.Join(problems...)
}

func refuseKeyless(tables []Table) error {
	var why []string
	for _, t := range tables[:min(len(tables), shownNames)] {
		why = append(why, fmt.Sprintf("%s (%s)", t, t.Obstacle))
	}
	if more := len(tables) - shownNames; more > 0 {
		why = append(why, fmt.Sprintf("%d more", more))
	}
	t, addKey := tables[0], ""
	if t.Identity == IdentityDefault { // no other identity uses the primary key
		addKey = "add a primary key, or "
	}
	return &checkpoint.Refusal{
		What: "tables without a usable replica identity: " + strings.Join(why, ", "),
		Risk: "once published, every UPDATE and DELETE that the application makes on them would fail (SQLSTATE 55000)",
		Remedy: fmt.Sprintf(`for each of them, %sexclude it in source.tables ("!%s"), `+
			`or ALTER TABLE %s REPLICA IDENTITY FULL `+
			`(for a partitioned table, on each partition too), `+
			`or set source.keyless: inserts (its updates and deletes are then not captured)`,
			addKey, t, quoting.SQLName(t.Schema, t.Name)),
	}
}

// Publication is the current state of a publication in the catalog.
type Publication struct {
	OID                              uint32
	Name                             string
	Owner                            string
	Owned                            bool // our role may alter it
	Insert, Update, Delete, Truncate bool
	ViaRoot                          bool
	AllTables                        bool
	// GeneratedStored means that stored generated columns are published (18 and later).
	GeneratedStored bool
	Schemas         []string // FOR TABLES IN SCHEMA (15 and later), sorted
	Tables          []PublishedTable
}

// PublishedTable is a table that a publication lists explicitly.
type PublishedTable struct {
	OID        uint32 `json:"oid"`
	Schema     string `json:"schema"`
	Name       string `json:"name"`
	Filter     bool   `json:"filter"`  // has a row filter (15 and later)
	ColumnList bool   `json:"columns"` // has a column list (15 and later)

	filter filterState // set by Sync
}

// String returns schema.table, unquoted.
func (t PublishedTable) String() string { return t.Schema + "." + t.Name }

// narrowed reports whether the table has a column list, or a row filter other than the configured one.
func (t PublishedTable) narrowed() bool { return t.Filter && t.filter != filterApplied || t.ColumnList }

// narrowedSQL returns the conditions that the row pr of pg_publication_rel has a row filter, and a column list.
// PostgreSQL 15 added both.
func narrowedSQL(major int) (filter, columns string) {
	if major < 15 {
		return "false", "false"
	}
	return "pr.prqual IS NOT NULL", "pr.prattrs IS NOT NULL"
}

// publicationSQL uses to_jsonb for pubgencols, which PostgreSQL 18 added.
func publicationSQL(major int) string {
	filter, columns := narrowedSQL(major)
	schemas := "NULL::text[]"
	if major >= 15 {
		schemas = `ARRAY(SELECT n.nspname::text FROM pg_catalog.pg_publication_namespace pn
               JOIN pg_catalog.pg_namespace n ON n.oid = pn.pnnspid WHERE pn.pnpubid = p.oid ORDER BY n.nspname)`
	}
	return `
SELECT p.oid, p.pubname::text, pg_catalog.pg_get_userbyid(p.pubowner)::text,
       pg_catalog.pg_has_role(p.pubowner, 'USAGE'),
       p.pubinsert, p.pubupdate, p.pubdelete, p.pubtruncate, p.pubviaroot, p.puballtables,
       coalesce(to_jsonb(p) ->> 'pubgencols' = 's', false), ` + schemas + `,
       coalesce((SELECT json_agg(json_build_object('oid', c.oid::int8, 'schema', n.nspname, 'name', c.relname,
                   'filter', ` + filter + `, 'columns', ` + columns + `) ORDER BY n.nspname, c.relname)
          FROM pg_catalog.pg_publication_rel pr
          JOIN pg_catalog.pg_class c ON c.oid = pr.prrelid
          JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
         WHERE pr.prpubid = p.oid), '[]')
  FROM pg_catalog.pg_publication p
 WHERE p.pubname = $1`
}

// PublicationExists reports whether a publication exists. Unlike ReadPublication, it does not read its tables.
func PublicationExists(ctx context.Context, conn *pgx.Conn, name string) (found bool, err error) {
	const query = `SELECT EXISTS (SELECT FROM pg_catalog.pg_publication WHERE pubname = $1)`
	if err := postgres.QueryRow(ctx, conn, query, name).Scan(&found); err != nil {
		return false, fmt.Errorf("read publication %s: %w", name, err)
	}
	return found, nil
}

// ReadPublication reads a publication; found is false if there is none.
func ReadPublication(ctx context.Context, conn *pgx.Conn, name string) (p Publication, found bool, err error) {
	err = postgres.QueryRow(ctx, conn, publicationSQL(ServerMajor(conn.PgConn())), name).Scan(
		&p.OID, &p.Name, &p.Owner, &p.Owned, &p.Insert, &p.Update, &p.Delete, &p.Truncate, &p.ViaRoot, &p.AllTables,
		&p.GeneratedStored, &p.Schemas, &p.Tables)
	if errors.Is(err, pgx.ErrNoRows) {
		return Publication{}, false, nil
	}
	if err != nil {
		return Publication{}, false, fmt.Errorf("read publication %s: %w", name, err)
	}
	return p, true, nil
}

// target is the desired and the actual state of a managed publication.
type target struct {
	name       string
	insertOnly bool
	generated  bool // the server can publish stored generated columns
	want       []Table
	rows       map[string]string
	have       Publication
	exists     bool
	ours       bool // its comment names this connector
}

// needsRepair reports whether somebody added schemas, row filters or column lists.
func (t target) needsRepair() bool {
	return len(t.have.Schemas) > 0 || slices.ContainsFunc(t.have.Tables, PublishedTable.narrowed)
}

func (t target) dropSchemasSQL() string {
	var schemas []string
	for _, s := range t.have.Schemas {
		schemas = append(schemas, quote(s))
	}
	return "ALTER PUBLICATION " + quote(t.name) + " DROP TABLES IN SCHEMA " + strings.Join(schemas, ", ")
}

// options returns the WITH clause. It publishes stored generated columns on PostgreSQL 18 and later. Otherwise the
// application's UPDATE would fail on a table with such a column and REPLICA IDENTITY FULL.
func (t target) options() string {
	publish := "insert, update, delete, truncate"
	if t.insertOnly {
		publish = "insert"
	}
	o := "(publish = '" + publish + "', publish_via_partition_root = true"
	if t.generated {
		o += ", publish_generated_columns = stored"
	}
	return o + ")"
}

func (t target) optionsDiffer() bool {
	h, all := t.have, !t.insertOnly
	return !h.Insert || h.Update != all || h.Delete != all || h.Truncate != all || !h.ViaRoot ||
		h.GeneratedStored != t.generated
}

// keepUnlisted removes the drops of tables that Listed lacks.
func (p Plan) keepUnlisted(todo []move) []move {
	return slices.DeleteFunc(todo, func(m move) bool { return m.to == "" && p.Listed != nil && !p.Listed[m.table.OID] })
}

// deferDrops removes the drops that would leave a table only in a publication that the stream does not use yet. The
// first session that uses both publications performs them.
func (p Plan) deferDrops(todo []move) []move {
	if !p.InsertPending {
		return todo
	}
	insert := map[uint32]bool{}
	for _, t := range p.Insert {
		insert[t.OID] = true
	}
	kept := todo[:0]
	for _, m := range todo {
		if m.from == p.Publication && insert[m.table.OID] {
			m.from, m.stays = "", true
		}
		if m.from != "" || m.to != "" {
			kept = append(kept, m)
		}
	}
	return kept
}

// move removes a table from one publication, adds it to another, or both.
type move struct {
	table    PublishedTable
	sql      string
	from, to string // publication names; empty: none
	stays    bool   // it is in the main publication too, for now
	through  string // see Table.Publisher
}

// moves returns the changes that the targets need. They are sorted by OID, so that two instances cannot deadlock.
func moves(targets []target) []move {
	var all []move
	byOID := map[uint32]*move{}
	at := func(t PublishedTable) *move {
		m := byOID[t.OID]
		if m == nil {
			m = &move{table: t, sql: "ONLY " + quoting.SQLName(t.Schema, t.Name)}
			byOID[t.OID] = m
		}
		return m
	}
	for _, tg := range targets {
		have, want := map[uint32]bool{}, map[uint32]bool{}
		for _, t := range tg.have.Tables {
			have[t.OID] = !t.narrowed() && t.filter != filterDue // otherwise it is dropped and added again
		}
		for _, t := range tg.want {
			want[t.OID] = true
			if !have[t.OID] {
				m := at(PublishedTable{OID: t.OID, Schema: t.Schema, Name: t.Name})
				m.to, m.through = tg.name, t.Publisher
			}
		}
		for _, t := range tg.have.Tables {
			if want[t.OID] && have[t.OID] {
				continue
			}
			if m := at(t); m.from == "" {
				m.from = tg.name
			} else { // it leaves both; this drop sorts before the move that may add it again
				all = append(all, move{table: t, sql: m.sql, from: tg.name})
			}
		}
	}
	for _, m := range byOID {
		all = append(all, *m)
	}
	slices.SortStableFunc(all, func(a, b move) int { return cmp.Compare(a.table.OID, b.table.OID) })
	return all
}
