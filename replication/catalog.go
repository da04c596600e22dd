package replication

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/catalogsql"
	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/base/wording"
	"github.com/walrelay/walrelay/internal/postgres"
)

// Table is the current catalog entry of a user table, used to plan publications. The columns of a change always
// come from its RELATION message instead.
type Table struct {
	OID         uint32
	Schema      string
	Name        string
	Owner       string
	Owned       bool // our role may alter it, so also add it to a publication
	Partitioned bool // the root of a partition tree; its leaves are reached through it
	Identity    ReplicaIdentity
	// Updatable means that the application's UPDATE and DELETE still work if they are published. That needs a valid
	// replica identity on the table and on all its leaves.
	Updatable bool
	// Obstacle is the reason why Updatable is false.
	Obstacle    string
	RowSecurity bool
	// Publications holds the sorted publications that list the table explicitly, without a row filter or column list.
	Publications []string
	// Publisher, if not empty, is the quoted name of a function (oid, inserts_only boolean). Sync calls it to add the
	// table, which the role does not own. It also grants SELECT. Tables leaves it empty.
	Publisher string
}

// String returns schema.table, unquoted, as the configuration's globs see it.
func (t Table) String() string { return t.Schema + "." + t.Name }

// OIDs returns the OIDs of tables, in their order.
func OIDs(tables []Table) (oids []uint32) {
	for _, t := range tables {
		oids = append(oids, t.OID)
	}
	return oids
}

func quote(ident string) string { return quoting.SQLName(ident) }

// Role holds the privileges of the connecting role.
type Role struct {
	Name        string
	Superuser   bool
	Replication bool // the REPLICATION attribute, or its Amazon RDS equivalent
	Create      bool // CREATE on the database, needed for CREATE PUBLICATION
	// Grantee should get the role's rights, and Owner should own its publications. Each is a group that outlives the
	// login, or else Name.
	Grantee, Owner string
	OwnerCreate    bool // Owner has CREATE on the database, needed for ALTER PUBLICATION … OWNER TO
}

// Database describes the server and the source database.
type Database struct {
	// SystemID identifies the cluster. It is empty, and Timeline is 0, if the role may not read them; see ReadSource.
	SystemID   string
	Name       string
	Timeline   int32
	Version    int // server_version_num, for example 150008
	WALLevel   string
	InRecovery bool
	// WALEnd is the end of the last record written (on a standby: replayed). It is 0 on Aurora without logical decoding.
	WALEnd         checkpoint.LSN
	MaxSlots       int
	Slots          int // slots in use, of the whole cluster
	MaxWALSenders  int
	MaxSlotKeep    string // max_slot_wal_keep_size as SHOW prints it; -1: no limit
	Role           Role
	TransactionEnd checkpoint.XID // the first xid not yet completed
}

// Source returns the identity that the checkpoint stores.
func (d Database) Source() checkpoint.Source {
	return checkpoint.Source{SystemID: d.SystemID, Database: d.Name, Timeline: d.Timeline}
}

// walEndSQL selects the arguments of RecordEnd.
const walEndSQL = catalogsql.WALEndQuery + `,
       current_setting('wal_block_size')::int, pg_size_bytes(current_setting('wal_segment_size'))`

const databaseSQL = walEndSQL + `,
       current_database()::text,
       current_setting('server_version_num')::int,
       current_setting('wal_level'),
       pg_is_in_recovery(),
       current_setting('max_replication_slots')::int,
       (SELECT count(*)::int FROM pg_catalog.pg_replication_slots),
       current_setting('max_wal_senders')::int,
       current_setting('max_slot_wal_keep_size'),
       r.rolname::text, r.rolsuper,
       r.rolreplication OR pg_has_role(to_regrole('rds_replication'), 'USAGE') IS TRUE,
       has_database_privilege(current_database(), 'CREATE'),
       EXISTS (SELECT FROM pg_catalog.pg_auth_members WHERE member = r.oid),
       pg_snapshot_xmax(pg_current_snapshot())::text
  FROM pg_catalog.pg_roles r WHERE r.rolname = current_user`

// timelineSQL reads the timeline from the control file. From a promotion until the next checkpoint, only the end of
// the recovery has the new one. Aurora is not asked, because it is not known to keep that file up to date.
const timelineSQL = `
SELECT greatest(c.timeline_id, r.min_recovery_end_timeline)
  FROM pg_catalog.pg_control_checkpoint() c, pg_catalog.pg_control_recovery() r WHERE NOT ` + catalogsql.IsAurora

// ReadDatabase reads what the checks before a start need. It changes nothing.
func ReadDatabase(ctx context.Context, conn *pgx.Conn) (Database, error) {
	var d Database
	// A managed service may refuse either of these statements.
	const systemSQL = `SELECT system_identifier::text FROM pg_catalog.pg_control_system()`
	optional := func(sql string, dest any) func() error {
		return func() error {
			_, err := postgres.Optional(ctx, conn, sql, nil, dest)
			return err
		}
	}
	err := postgres.Together(ctx, conn,
		func() error { return d.read(ctx, conn) }, optional(systemSQL, &d.SystemID), optional(timelineSQL, &d.Timeline))
	if err != nil {
		return Database{}, fmt.Errorf("read database: %w", err)
	}
	return d, nil
}

func (d *Database) read(ctx context.Context, conn *pgx.Conn) error {
	var block, segment uint64
	var hasGroups bool
	r := &d.Role
	err := postgres.QueryRow(ctx, conn, databaseSQL).Scan(scanLSN(&d.WALEnd), &block, &segment,
		&d.Name, &d.Version, &d.WALLevel, &d.InRecovery, &d.MaxSlots, &d.Slots, &d.MaxWALSenders, &d.MaxSlotKeep,
		&r.Name, &r.Superuser, &r.Replication, &r.Create, &hasGroups, scanXID(&d.TransactionEnd))
	d.WALEnd = RecordEnd(d.WALEnd, block, segment)
	r.Grantee, r.Owner, r.OwnerCreate = r.Name, r.Name, r.Create
	if err != nil || !hasGroups { // the next query takes long to plan
		return err
	}
	return postgres.QueryRow(ctx, conn, `
SELECT `+catalogsql.Grantee("current_user")+`::text, o.name::text,
       has_database_privilege(o.name, current_database(), 'CREATE')
  FROM (SELECT `+catalogsql.PublicationOwner("current_user")+` OFFSET 0) o (name)`).
		Scan(&r.Grantee, &r.Owner, &r.OwnerCreate)
}

// ReadGrantee returns Role.Grantee. Its query takes long to plan, so call it only for a remedy that is needed.
func ReadGrantee(ctx context.Context, conn *pgx.Conn) (name string, err error) {
	if err := postgres.QueryOnce(ctx, conn, "SELECT "+catalogsql.Grantee("current_user")).Scan(&name); err != nil {
		return "", fmt.Errorf("read the role's groups: %w", err)
	}
	return name, nil
}

// ReadWALEnd returns Database.WALEnd.
func ReadWALEnd(ctx context.Context, conn *pgx.Conn) (end checkpoint.LSN, err error) {
	var block, segment uint64
	if err := postgres.QueryRow(ctx, conn, walEndSQL).Scan(scanLSN(&end), &block, &segment); err != nil {
		return 0, fmt.Errorf("read WAL end: %w", err)
	}
	return RecordEnd(end, block, segment), nil
}

const (
	shortPageHeader = 24 // SizeOfXLogShortPHD, at the start of every WAL page
	longPageHeader  = 40 // SizeOfXLogLongPHD, at the start of every segment
)

// RecordEnd converts an insert position to the end of the last record. They differ directly after a page header.
// The page is still unused, so the last record ended at or before its start. An idle stream never gets further than
// that.
func RecordEnd(insert checkpoint.LSN, block, segment uint64) checkpoint.LSN {
	l := uint64(insert)
	switch {
	case block == 0 || segment == 0:
		return insert
	case l%segment == longPageHeader:
		return checkpoint.LSN(l - longPageHeader)
	case l%segment >= block && l%block == shortPageHeader:
		return checkpoint.LSN(l - shortPageHeader)
	}
	return insert
}

// tablesSQL lists all user tables in one query. Its rules for a valid replica identity:
//   - The index must be unique, immediate, valid and not partial. A DEFERRABLE primary key does not qualify.
//   - The server checks the leaf that an UPDATE touches, and leaves do not inherit REPLICA IDENTITY. So all leaves
//     count, except foreign ones, which are never checked.
//   - From PostgreSQL 18 on, FULL does not work with a virtual generated column.
func tablesSQL(major int) string {
	filter, columns := narrowedSQL(major)
	return `
WITH rel AS (
  SELECT c.oid, c.relname, c.relnamespace, c.relowner, c.relkind, c.relreplident, c.relispartition,
         c.relpersistence, c.relrowsecurity,
         ` + catalogsql.HasIdentity("c") + ` AS updatable
    FROM pg_catalog.pg_class c
   WHERE c.relkind IN ('r', 'p') AND c.oid >= 16384
), bad_leaf AS (
  SELECT root.oid, min(n.nspname || '.' || l.relname) AS leaf
    FROM rel root
    CROSS JOIN LATERAL ` + PartitionTreeSQL("root.oid") + ` tree
    JOIN rel l ON l.oid = tree.relid AND l.relkind = 'r'
    JOIN pg_catalog.pg_namespace n ON n.oid = l.relnamespace
   WHERE root.relkind = 'p' AND (NOT root.relispartition OR root.oid = ANY ($1)) AND NOT l.updatable
   GROUP BY root.oid
)
SELECT r.oid, n.nspname::text, r.relname::text, pg_catalog.pg_get_userbyid(r.relowner)::text,
       pg_catalog.pg_has_role(r.relowner, 'USAGE'),
       r.relkind = 'p', r.relreplident::text, r.updatable, coalesce(b.leaf, ''), r.relrowsecurity,
       ARRAY(SELECT p.pubname::text FROM pg_catalog.pg_publication_rel pr
               JOIN pg_catalog.pg_publication p ON p.oid = pr.prpubid
              WHERE pr.prrelid = r.oid AND NOT (` + filter + ` OR ` + columns + `)
              ORDER BY 1)
  FROM rel r
  JOIN pg_catalog.pg_namespace n ON n.oid = r.relnamespace
  LEFT JOIN bad_leaf b ON b.oid = r.oid
 WHERE (NOT r.relispartition OR r.oid = ANY ($1)) AND r.relpersistence = 'p'
   AND n.nspname !~ '^pg_' AND n.nspname <> 'information_schema'
   AND NOT EXISTS (SELECT FROM pg_catalog.pg_depend d
                    WHERE d.classid = 'pg_catalog.pg_class'::pg_catalog.regclass AND d.objid = r.oid
                      AND r.oid <> ALL ($1)
                      AND d.refclassid = 'pg_catalog.pg_extension'::pg_catalog.regclass AND d.deptype = 'e')`
}

// Tables lists the tables that can be captured: ordinary and partitioned ones that are
// logged, and belong neither to the system nor to an extension. Partitions are left
// out, because they are published through their root.
func Tables(ctx context.Context, conn *pgx.Conn) ([]Table, error) { return TablesWith(ctx, conn, nil) }

// TablesWith is like Tables, but also lists the given partitions and tables of extensions. While tables are read
// together, the list is read once.
func TablesWith(ctx context.Context, conn *pgx.Conn, partitions []uint32) ([]Table, error) {
	listed := postgres.KeptTogether[[]Table](conn, fmt.Sprint("tables with ", partitions))
	if *listed != nil {
		return slices.Clone(*listed), nil
	}
	tables, err := postgres.Relist(ctx, conn, func(row pgx.CollectableRow) (Table, error) {
		var (
			t              Table
			identity, leaf string
		)
		if err := row.Scan(&t.OID, &t.Schema, &t.Name, &t.Owner, &t.Owned, &t.Partitioned,
			&identity, &t.Updatable, &leaf, &t.RowSecurity, &t.Publications); err != nil {
			return Table{}, err
		}
		if identity == "" {
			return Table{}, errors.New("relreplident is empty")
		}
		t.Identity = ReplicaIdentity(identity[0])
		t.Obstacle = obstacle(t, leaf)
		t.Updatable = t.Obstacle == ""
		return t, nil
	}, tablesSQL(ServerMajor(conn.PgConn())), append([]uint32{}, partitions...))
	if err != nil {
		return nil, fmt.Errorf("list tables: %w", err)
	}
	slices.SortFunc(tables, func(a, b Table) int {
		return cmp.Or(cmp.Compare(a.Schema, b.Schema), cmp.Compare(a.Name, b.Name))
	})
	*listed = tables
	return slices.Clone(tables), nil
}

// obstacle returns the reason why updates of t cannot be published. leaf is a partition without a replica identity,
// if any.
func obstacle(t Table, leaf string) string {
	switch {
	case !t.Updatable && t.Identity == IdentityFull:
		return "REPLICA IDENTITY FULL does not work with its virtual generated column"
	case !t.Updatable && t.Identity == IdentityNothing:
		return "REPLICA IDENTITY NOTHING"
	case !t.Updatable && t.Identity == IdentityIndex:
		return "its replica identity index is missing or invalid"
	case !t.Updatable:
		return "no primary key, or only a deferrable one"
	case leaf != "":
		return "its partition " + leaf + " has no replica identity"
	}
	return ""
}

// keyColumnsSQL selects the names of the key columns of the index i, in column order. indkey counts from 0, and ends
// with the columns of INCLUDE. Each column is looked up by its number; "= ANY" would read all columns of the table.
const keyColumnsSQL = `
  SELECT (SELECT attname::text FROM pg_catalog.pg_attribute WHERE attrelid = i.indrelid AND attnum = k.n)
    FROM (SELECT DISTINCT unnest((i.indkey::int2[])[0:i.indnkeyatts - 1])) k (n) ORDER BY k.n`

// PrimaryKeys returns the primary key columns of all tables and partitions, in column order. They are needed if
// RELATION does not identify the primary key.
func PrimaryKeys(ctx context.Context, conn *pgx.Conn) (map[uint32][]string, error) {
	rows := postgres.Query(ctx, conn, `
SELECT i.indrelid, ARRAY(`+keyColumnsSQL+`)
  FROM pg_catalog.pg_index i WHERE i.indisprimary AND i.indisvalid AND i.indrelid >= 16384`)
	keys, err := collectMap[uint32, []string](rows)
	if err != nil {
		return nil, fmt.Errorf("read primary keys: %w", err)
	}
	return keys, nil
}

// names lists tables for a message, at most limit of them.
func names(tables []Table, limit int) string {
	list := make([]string, len(tables))
	for i, t := range tables {
		list[i] = t.String()
	}
	return wording.List(list, limit)
}

// PrimaryKey returns the primary key columns of a table in column order, or nil. found is false if the table no
// longer exists.
func PrimaryKey(ctx context.Context, conn *pgx.Conn, oid uint32) (columns []string, found bool, err error) {
	err = postgres.QueryRow(ctx, conn, `
SELECT (SELECT ARRAY(`+keyColumnsSQL+`)
          FROM pg_catalog.pg_index i WHERE i.indisprimary AND i.indisvalid AND i.indrelid = $1::oid),
       EXISTS (SELECT FROM pg_catalog.pg_class WHERE oid = $1::oid)`, oid).Scan(&columns, &found)
	if err != nil {
		return nil, false, fmt.Errorf("read primary key: %w", err)
	}
	return columns, found, nil
}

// Describe returns the current definition of tables, by OID, in the form of a RELATION message. It is for checking
// a configuration before anything is created. The stream's RELATION messages take precedence later.
func Describe(ctx context.Context, conn *pgx.Conn, oids []uint32) (map[uint32]*Relation, error) {
	defer postgres.ReadTogether(conn, oids).End()
	tables := make(map[uint32]*Relation, len(oids))
	for _, oid := range oids {
		var (
			rel      = &Relation{OID: oid}
			identity string
			column   Column
			primary  bool
		)
		err := postgres.QueryTable(ctx, conn, describeSQL, oid).ForEach([]any{
			&rel.Schema, &rel.Name, &identity, &column.Name, &column.TypeOID, &column.TypeMod, &column.Identity, &primary,
		}, func() {
			if primary {
				rel.PrimaryKey = append(rel.PrimaryKey, len(rel.Columns))
			}
			rel.Identity, rel.Columns = ReplicaIdentity(identity[0]), append(rel.Columns, column)
			tables[oid] = rel
		})
		if err != nil {
			return nil, fmt.Errorf("describe tables: %w", err)
		}
	}
	return tables, nil
}

var describeSQL = `
SELECT t.schema::text, t.relname::text, t.relreplident::text, a.attname::text, a.atttypid, a.atttypmod,
       a.attnum = ANY (t.identity) OR t.relreplident = 'f', a.attnum = ANY (t.primary_key)
  FROM (SELECT (SELECT nspname FROM pg_catalog.pg_namespace WHERE oid = c.relnamespace) AS schema,
               c.relname, c.relreplident,
               ARRAY(SELECT unnest(i.indkey[0:i.indnkeyatts - 1]) FROM pg_catalog.pg_index i
                      WHERE i.indrelid = c.oid AND ` + catalogsql.IdentityIndex("c") + `) AS identity,
               ARRAY(SELECT unnest(i.indkey[0:i.indnkeyatts - 1]) FROM pg_catalog.pg_index i
                      WHERE i.indrelid = c.oid AND i.indisprimary) AS primary_key
          FROM pg_catalog.pg_class c WHERE c.oid = $1 OFFSET 0) t, pg_catalog.pg_attribute a
 WHERE a.attrelid = $1 AND a.attnum > 0 AND NOT a.attisdropped
 ORDER BY a.attnum`

// WAL is the current state of the write-ahead log.
type WAL struct {
	End      checkpoint.LSN // of the last record flushed to disk
	Retained int64          // bytes that the slot keeps from being removed
	Limit    int64          // max_slot_wal_keep_size in bytes; negative: no limit
	Now      time.Time      // by the server's clock
	Spilled  int64          // bytes that decoding for the slot has written to the server's disk
}

// ReadWAL measures the lag; it is cheap enough for once a second.
func ReadWAL(ctx context.Context, conn *pgx.Conn, slot string) (WAL, error) {
	var w WAL
	err := postgres.QueryRow(ctx, conn, `
SELECT pg_catalog.clock_timestamp(), w.lsn::text,
       coalesce((SELECT (w.lsn - s.restart_lsn)::int8 FROM pg_catalog.pg_replication_slots s
                  WHERE s.slot_name = $1), 0),
       pg_catalog.pg_size_bytes(pg_catalog.current_setting('max_slot_wal_keep_size')),
       coalesce((SELECT s.spill_bytes FROM pg_catalog.pg_stat_replication_slots s WHERE s.slot_name = $1), 0)
  FROM (SELECT CASE WHEN pg_is_in_recovery() THEN greatest(pg_last_wal_receive_lsn(), pg_last_wal_replay_lsn())
    ELSE `+catalogsql.WALFlushed+` END AS lsn) w`, slot).
		Scan(&w.Now, scanLSN(&w.End), &w.Retained, &w.Limit, &w.Spilled)
	if err != nil {
		return WAL{}, fmt.Errorf("read WAL end: %w", err)
	}
	return w, nil
}

// TextRows runs a query and returns its rows as text.
func TextRows(ctx context.Context, conn *pgx.Conn, sql string) ([][][]byte, error) {
	results, err := TextResults(ctx, conn, sql)
	if err != nil {
		return nil, err
	}
	return results[0], nil
}

// TextResults is like TextRows for several queries in one round trip, each under its own snapshot.
func TextResults(ctx context.Context, conn *pgx.Conn, queries ...string) ([][][][]byte, error) {
	results, err := conn.PgConn().Exec(ctx, strings.Join(queries, ";")).ReadAll()
	if err != nil {
		return nil, err
	}
	if len(results) != len(queries) {
		return nil, fmt.Errorf("queries returned %d results, want %d", len(results), len(queries))
	}
	rows := make([][][][]byte, len(results))
	for i, r := range results {
		if r.Err != nil {
			return nil, r.Err
		}
		rows[i] = r.Rows
	}
	return rows, nil
}

// ColumnFacts holds column properties that RELATION does not include.
type ColumnFacts struct {
	NotNull []string // no row has NULL there
	// Required lists the columns in which a new row cannot have NULL. Older rows can, if NotNull lacks the column.
	Required []string
	// Filled lists the columns that get a value if an INSERT omits them: from a non-NULL default, or because they
	// are generated.
	Filled []string
}

// ReadColumnFacts reads the ColumnFacts of a table.
func ReadColumnFacts(ctx context.Context, conn *pgx.Conn, oid uint32) (f ColumnFacts, err error) {
	err = postgres.QueryTable(ctx, conn, `
SELECT coalesce(array_agg(a.attname::text ORDER BY a.attnum) FILTER (WHERE `+catalogsql.HasNoNull("a")+`), '{}'),
       coalesce(array_agg(a.attname::text ORDER BY a.attnum) FILTER (WHERE `+catalogsql.RejectsNull("a")+`), '{}'),
       coalesce(array_agg(a.attname::text ORDER BY a.attnum) FILTER (WHERE `+defaultSQL+` !~ '^NULL(::|$)'), '{}')
  FROM pg_catalog.pg_attribute a
  LEFT JOIN pg_catalog.pg_attrdef d ON d.adrelid = a.attrelid AND d.adnum = a.attnum
 WHERE a.attrelid = $1 AND a.attnum > 0 AND NOT a.attisdropped`, oid).Scan(&f.NotNull, &f.Required, &f.Filled)
	if err != nil {
		return f, fmt.Errorf("read the columns of table %d: %w", oid, err)
	}
	return f, nil
}

// HasRows reports whether a table holds any row.
func HasRows(ctx context.Context, conn *pgx.Conn, schema, table string) (bool, error) {
	var rows bool
	err := conn.QueryRow(ctx, "SELECT EXISTS (SELECT FROM "+pgx.Identifier{schema, table}.Sanitize()+")").Scan(&rows)
	if err != nil {
		return false, fmt.Errorf("check for rows in %s.%s: %w", schema, table, err)
	}
	return rows, nil
}

// collectMap returns the second column of the rows, by their first.
func collectMap[K comparable, V any](rows pgx.Rows) (map[K]V, error) {
	m := map[K]V{}
	var key K
	var value V
	_, err := pgx.ForEachRow(rows, []any{&key, &value}, func() error {
		m[key] = value // pgx allocates new slices for each row
		return nil
	})
	return m, err
}
