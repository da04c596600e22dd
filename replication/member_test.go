package replication

import (
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

func TestAMemberIsComparedWithWhatWasKnown(t *testing.T) {
	entry := func(row, added uint32, sends string) checkpoint.Entry {
		return checkpoint.Entry{Publication: 1, Options: 700, Owner: 10, Row: row, Added: added, Sends: sends}
	}
	of := func(entries ...checkpoint.Entry) checkpoint.Member {
		return checkpoint.Member{OID: 5, Entries: entries, Constraint: 6, Key: []string{"id"}}
	}
	all, insert := entry(20, 701, "iudt"), checkpoint.Entry{Publication: 2, Options: 700, Owner: 10, Row: 21, Added: 701, Sends: "i"}
	known := of(all)
	for name, c := range map[string]struct {
		old, now checkpoint.Member
		want     Difference
	}{
		"nothing":                        {known, of(all), DifferenceNone},
		"nothing is known":               {checkpoint.Member{OID: 5}, of(all), DifferenceNone},
		"another table":                  {known, checkpoint.Member{OID: 7, Entries: known.Entries}, DifferenceTable},
		"not captured for a while":       {checkpoint.Member{OID: 5, Entries: known.Entries, Left: &checkpoint.CatalogPoll{}}, of(all), DifferenceLeft},
		"dropped and added":              {known, of(entry(22, 710, "iudt")), DifferencePublished},
		"added again under its OID":      {known, of(entry(20, 710, "iudt")), DifferencePublished},
		"publication altered":            {known, of(checkpoint.Entry{Publication: 1, Options: 710, Owner: 10, Row: 20, Added: 701, Sends: "iudt"}), DifferencePublished},
		"publication with another owner": {known, of(checkpoint.Entry{Publication: 1, Options: 710, Owner: 11, Row: 20, Added: 701, Sends: "iudt"}), DifferenceNone},
		"added to the second, too":       {known, of(all, insert), DifferenceNone},
		"left in one of the two":         {of(all, insert), of(insert), DifferenceNone},
		"moved":                          {known, of(insert), DifferencePublished},
		"updates are sent from now on":   {of(insert), of(all, insert), DifferencePublished},
		"key dropped and added":          {known, checkpoint.Member{OID: 5, Entries: known.Entries, Constraint: 8, Key: []string{"id"}}, DifferenceKey},
		"key of another column":          {known, checkpoint.Member{OID: 5, Entries: known.Entries, Constraint: 6, Key: []string{"b"}}, DifferenceKey},
	} {
		if got := CompareMembers(c.old, c.now); got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}

// Members are stored in checkpoints. If a release read other values, it would re-read every table after the upgrade.
func TestMembersHaveTheValuesOfTheCatalog(t *testing.T) {
	onServers(t, func(t *testing.T, s server) {
		conn := mustConnect(t, s.dsn)
		mustExec(t, conn, `CREATE TABLE t (b int, a int, PRIMARY KEY (a, b))`, `CREATE TABLE u (c int PRIMARY KEY)`,
			`CREATE TABLE empty ()`, `CREATE PUBLICATION pub FOR TABLE u`, `ALTER PUBLICATION pub ADD TABLE t`,
			`CREATE PUBLICATION every FOR ALL TABLES WITH (publish = 'insert')`)
		listed, every := checkpoint.Entry{Sends: "iudt"}, checkpoint.Entry{Sends: "i"}
		const publication = `SELECT oid, xmin, pubowner FROM pg_publication WHERE pubname = `
		mustScan(t, conn, publication+`'pub'`, &listed.Publication, &listed.Options, &listed.Owner)
		mustScan(t, conn, publication+`'every'`, &every.Publication, &every.Options, &every.Owner)
		mustScan(t, conn, `SELECT oid, xmin FROM pg_publication_rel WHERE prrelid = 't'::regclass`, &listed.Row, &listed.Added)
		want := checkpoint.Member{Entries: []checkpoint.Entry{listed, every}, Key: []string{"b", "a"}, Columns: "kutf,DMF1", Types: "i4,i4"}
		var u, empty uint32
		mustScan(t, conn, `SELECT conrelid, oid, pg_relation_filenode(conrelid)::text, 'u'::regclass::oid, 'empty'::regclass::oid
			FROM pg_constraint WHERE conname = 't_pkey'`, &want.OID, &want.Constraint, &want.File, &u, &empty)

		m, err := ReadMembers(t.Context(), conn, "none", []string{"pub", "every"}, []uint32{want.OID, u, empty})
		if err != nil {
			t.Fatal(err)
		}
		if diff := cmp.Diff(want, m.List[want.OID]); diff != "" {
			t.Error(diff)
		}
		if e := m.List[empty]; !slices.Equal(m.List[u].Key, []string{"c"}) || e.Key != nil || e.Columns != "" {
			t.Errorf("other tables: %+v and %+v", m.List[u], e)
		}
		if m, err = ReadMembers(t.Context(), conn, "none", nil, nil); err != nil || len(m.List) > 0 || m.Poll.Horizon == 0 {
			t.Errorf("without tables: %+v, %v", m, err)
		}
	})
}

// memberBed inspects table t of publication pub.
type memberBed struct {
	t    *testing.T
	conn *pgx.Conn
	look checkpoint.CatalogPoll
}

func (b *memberBed) member() checkpoint.Member {
	b.t.Helper()
	var oid uint32
	var xid string
	mustScan(b.t, b.conn, "SELECT 't'::regclass::oid, pg_current_xact_id()::text", &oid, &xid)
	// A transaction of another test that is older than ours makes ours look unfinished.
	harness.WaitFor(b.t, "every older transaction to end", 3*time.Minute, func() (over bool, _ error) {
		mustScan(b.t, b.conn, "SELECT pg_snapshot_xmin(pg_current_snapshot()) > '"+xid+"'::xid8", &over)
		return over, nil
	})
	m, err := ReadMembers(b.t.Context(), b.conn, "none", []string{"pub"}, []uint32{oid})
	if err != nil || len(m.List) != 1 || m.Poll.Horizon == 0 || m.Poll.LSN == 0 {
		b.t.Fatalf("%+v, %v", m, err)
	}
	b.look = m.Poll
	return m.List[oid]
}

// In every version, the catalog must distinguish each of these from harmless changes.
func TestWhatTheStreamMissesIsSeenInTheCatalog(t *testing.T) {
	const table = "CREATE TABLE t (id int PRIMARY KEY, b int NOT NULL UNIQUE, v int)"
	onServers(t, func(t *testing.T, s server) {
		conn := mustConnect(t, s.dsn)
		mustExec(t, conn, "CREATE TABLE other (id int PRIMARY KEY)")
		for _, c := range []struct {
			name, publication string
			sql               []string
			want              Difference
			rewritten         bool
		}{
			{name: "rows", sql: []string{"INSERT INTO t VALUES (4, 4, 4)", "UPDATE t SET v = 9", "VACUUM t", "ANALYZE t"}},
			{name: "another table in the publication", sql: []string{"ALTER PUBLICATION pub ADD TABLE other"}},
			{name: "a column", sql: []string{"ALTER TABLE t ADD c text DEFAULT 'x'"}},
			{name: "the same list of tables", sql: []string{"ALTER PUBLICATION pub SET TABLE t, other"}},
			{name: "the same options, as after off and on", sql: []string{"ALTER PUBLICATION pub SET (publish = 'insert, update, delete, truncate')"}, want: DifferencePublished},
			{name: "bigint, as with USING", sql: []string{"ALTER TABLE t ALTER v TYPE bigint"}, rewritten: true},
			{name: "an index built anew", sql: []string{"REINDEX TABLE CONCURRENTLY t"}},
			{name: "out and in again", sql: []string{"ALTER PUBLICATION pub DROP TABLE t", "ALTER PUBLICATION pub ADD TABLE t"}, want: DifferencePublished},
			{name: "in one transaction", sql: []string{"BEGIN", "ALTER PUBLICATION pub DROP TABLE t", "ALTER PUBLICATION pub ADD TABLE t", "COMMIT"}, want: DifferencePublished},
			{name: "no deletes for a moment", sql: []string{"ALTER PUBLICATION pub SET (publish = 'insert, update')", "ALTER PUBLICATION pub SET (publish = 'insert, update, delete, truncate')"}, want: DifferencePublished},
			{name: "the same key anew", sql: []string{"ALTER TABLE t DROP CONSTRAINT t_pkey", "ALTER TABLE t ADD PRIMARY KEY (id)"}, want: DifferenceKey},
			{name: "another key", sql: []string{"ALTER TABLE t DROP CONSTRAINT t_pkey, ADD PRIMARY KEY (b)"}, want: DifferenceKey},
			{name: "another identity", sql: []string{"ALTER TABLE t REPLICA IDENTITY USING INDEX t_b_key"}, want: DifferenceKey},
			{name: "full identity", sql: []string{"ALTER TABLE t REPLICA IDENTITY FULL"}},
			{name: "another type", sql: []string{"ALTER TABLE t ALTER v TYPE text USING v * 2"}, rewritten: true},
			{name: "the same type", sql: []string{"ALTER TABLE t ALTER v TYPE int USING v * 2"}, rewritten: true},
			{name: "a column with random values", sql: []string{"ALTER TABLE t ADD u uuid DEFAULT gen_random_uuid()"}, rewritten: true},
			{name: "rewritten, and then again", sql: []string{"ALTER TABLE t ALTER v TYPE int USING v * 2", "VACUUM FULL t"}, rewritten: true},
			{name: "VACUUM FULL", sql: []string{"VACUUM FULL t"}},
			{name: "VACUUM FULL of the catalog", sql: []string{"VACUUM FULL pg_publication_rel", "VACUUM FULL pg_publication", "VACUUM (FULL, FREEZE) pg_constraint"}},
			{name: "another owner of the publication", sql: []string{"ALTER PUBLICATION pub OWNER TO pg_database_owner"}},
			{name: "VACUUM FULL behind a column", sql: []string{"ALTER TABLE t ADD c text DEFAULT 'x'", "VACUUM FULL t"}},
			{name: "CLUSTER", sql: []string{"CLUSTER t USING t_pkey"}},
			{name: "TRUNCATE", sql: []string{"TRUNCATE t"}},
			{name: "VACUUM FULL of all tables", publication: "FOR ALL TABLES", sql: []string{"VACUUM FULL t"}},
			{name: "unlogged for a moment", publication: "FOR ALL TABLES", sql: []string{"ALTER TABLE t SET UNLOGGED", "DELETE FROM t WHERE id = 1", "ALTER TABLE t SET LOGGED"}, rewritten: true},
			{name: "unlogged, and vacuumed", publication: "FOR ALL TABLES", sql: []string{"ALTER TABLE t SET UNLOGGED", "ALTER TABLE t SET LOGGED", "VACUUM FULL t"}, rewritten: true},
		} {
			publication := c.publication
			if publication == "" {
				publication = "FOR TABLE t"
			}
			mustExec(t, conn, table, "INSERT INTO t SELECT g, g, g FROM generate_series(1, 3) g", "CREATE PUBLICATION pub "+publication)
			b := &memberBed{t: t, conn: conn}
			before := b.member()
			look := b.look
			mustExec(t, conn, c.sql...)
			now := b.member()
			if got := CompareMembers(before, now); got != c.want {
				t.Errorf("%s: %q, want %q\nbefore %+v\nnow    %+v", c.name, got, c.want, before, now)
			}
			if before.File != now.File {
				r, err := ReadRewrite(t.Context(), conn, now.OID, look)
				if err != nil || r.Kept == c.rewritten || r.XID == 0 {
					t.Errorf("%s: %+v, %v; want rewritten %t", c.name, r, err, c.rewritten)
				}
			} else if c.rewritten {
				t.Errorf("%s: the table has the same file", c.name)
			}
			mustExec(t, conn, "DROP PUBLICATION pub", "DROP TABLE t")
		}
	})
}

func TestAPartitionedTableIsJudgedByItsRoot(t *testing.T) {
	onServers(t, func(t *testing.T, s server) {
		conn := mustConnect(t, s.dsn)
		mustExec(t, conn, "CREATE TABLE t (id int PRIMARY KEY, v int) PARTITION BY RANGE (id)", "CREATE TABLE t_1 PARTITION OF t FOR VALUES FROM (0) TO (10)",
			"INSERT INTO t VALUES (1, 1)", "CREATE PUBLICATION pub FOR TABLE t WITH (publish_via_partition_root = true)")
		b := &memberBed{t: t, conn: conn}
		for _, c := range []struct {
			sql             string
			file, rewritten bool // other files than before, and other values in them
		}{
			{"CREATE TABLE t_2 PARTITION OF t FOR VALUES FROM (10) TO (20)", false, false},
			{"VACUUM FULL t_1", true, false},
			{"ALTER TABLE t ALTER v TYPE int USING v * 2", true, true},
		} {
			before := b.member()
			look := b.look
			mustExec(t, conn, c.sql)
			now := b.member()
			r, err := ReadRewrite(t.Context(), conn, now.OID, look)
			if d := CompareMembers(before, now); d != DifferenceNone || c.file == (before.File == now.File) || err != nil || r.Kept == c.rewritten {
				t.Errorf("%s: %q, %+v, %v", c.sql, d, r, err)
			}
		}
	})
}
