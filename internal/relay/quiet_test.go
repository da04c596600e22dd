package relay

import (
	"strconv"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/replication"
)

// poller polls as a role without any rights. Its server is its own, because other tests create roles.
type poller struct {
	t    *testing.T
	conn *replication.Conn
	gate QuietGate
}

func newServer(t *testing.T, major int) *harness.PG {
	pg := harness.Postgres(t, harness.Major(major), harness.Dedicated(), harness.Setting("autovacuum", "off"),
		harness.Setting("max_prepared_transactions", "1"))
	pg.Exec(`CREATE ROLE plain`)
	return pg
}

func newPoller(t *testing.T, pg *harness.PG) *poller {
	p := &poller{t: t, conn: connectPoller(t, pg)}
	exec(t, p.conn, `SET ROLE plain`)
	return p
}

func connectPoller(t *testing.T, pg *harness.PG) *replication.Conn {
	conn, err := replication.Connect(t.Context(), pg.DSN(), "test")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close(t.Context()) })
	return conn
}

func exec(t *testing.T, conn *replication.Conn, sql string) {
	t.Helper()
	if _, err := conn.Exec(t.Context(), sql); err != nil {
		t.Fatalf("%s: %v", sql, err)
	}
}

func (p *poller) skips(due bool) bool {
	p.t.Helper()
	var captured []uint32
	const sql = `SELECT ARRAY(SELECT oid FROM pg_class WHERE relname IN ('t', 'root') ORDER BY 1)`
	if err := p.conn.QueryRow(p.t.Context(), sql).Scan(&captured); err != nil {
		p.t.Fatal(err)
	}
	horizon, skip, err := p.gate.Skip(p.t.Context(), p.conn, captured, func() bool { return due })
	lacksHorizon := skip && horizon == 0
	if err != nil || lacksHorizon {
		p.t.Fatalf("horizon %d, error %v", horizon, err)
	}
	return skip
}

// expect checks how many full polls precede the next skipped one.
func (p *poller) expect(full int, after string) {
	p.t.Helper()
	p.gate.skipped = 0
	n := 0
	for ; n < 5 && !p.skips(false); n++ {
		p.gate.Finished(true, nil)
	}
	if n != full {
		p.t.Errorf("%d full polls after %s, want %d", n, after, full)
	}
}

// statements run in order. Each line has the number of full polls that follow, and the first major version if needed.
const statements = `
2 CREATE TABLE t (id int PRIMARY KEY, v text, w int NOT NULL)
0 INSERT INTO t SELECT n, '', n FROM generate_series(1, 10) n
0 UPDATE t SET v = 'x'
1 ANALYZE t
2 CREATE TABLE uncaptured AS TABLE t
0 ANALYZE uncaptured
0 VACUUM FREEZE t
0 VACUUM FREEZE pg_class, pg_attribute, pg_database
0 VACUUM FULL pg_class, pg_attribute
0 CREATE TEMP TABLE scratch (id serial PRIMARY KEY, v text DEFAULT '' CHECK (v <> 'x'))
0 ANALYZE scratch
0 TRUNCATE scratch
0 DROP TABLE scratch
0 BEGIN; ALTER TABLE t ADD x int; ROLLBACK
2 BEGIN; SAVEPOINT s; ALTER TABLE t ADD x int; RELEASE s; COMMIT
2 ALTER TABLE t RENAME x TO y
2 ALTER TABLE t RENAME y TO x; ALTER TABLE t RENAME x TO y
2 ALTER TABLE t ALTER y SET DEFAULT 1
2 ALTER TABLE t ALTER y TYPE bigint
2 ALTER TABLE t ALTER w DROP NOT NULL
2 ALTER TABLE t ALTER w SET NOT NULL
2 ALTER TABLE t DROP y
2 ALTER TABLE t RENAME TO u; ALTER TABLE u RENAME TO t
2 CREATE UNIQUE INDEX CONCURRENTLY w ON t (w)
2 ALTER TABLE t REPLICA IDENTITY USING INDEX w
2 REINDEX INDEX CONCURRENTLY w
2 DROP INDEX CONCURRENTLY w
2 ALTER TABLE t REPLICA IDENTITY FULL
2 ALTER TABLE t DROP CONSTRAINT t_pkey
2 VACUUM FULL t
2 TRUNCATE t
2 ALTER TABLE t SET UNLOGGED
2 ALTER TABLE t SET LOGGED
2 ALTER TABLE t ENABLE ROW LEVEL SECURITY
2 CREATE SCHEMA s
2 ALTER TABLE t SET SCHEMA s; ALTER TABLE s.t SET SCHEMA public
2 ALTER SCHEMA s RENAME TO s2
2 CREATE TYPE mood AS ENUM ('a')
2 ALTER TYPE mood ADD VALUE 'b'
2 ALTER TYPE mood RENAME VALUE 'a' TO 'c'
2 ALTER TYPE mood RENAME TO temper
2 CREATE TYPE pair AS (a int)
2 ALTER TYPE pair RENAME ATTRIBUTE a TO b
2 CREATE TABLE root (LIKE t) PARTITION BY LIST (id)
2 CREATE TABLE leaf PARTITION OF root FOR VALUES IN (1)
1 ANALYZE leaf
2 ALTER TABLE root DETACH PARTITION leaf CONCURRENTLY
2 ALTER TABLE root ATTACH PARTITION leaf FOR VALUES IN (1)
2 ALTER TABLE root DETACH PARTITION leaf; ALTER TABLE root ATTACH PARTITION leaf FOR VALUES IN (1)
2 DROP TABLE leaf
2 CREATE PUBLICATION p
2 ALTER PUBLICATION p ADD TABLE t
2 ALTER PUBLICATION p DROP TABLE t; ALTER PUBLICATION p ADD TABLE t
2 ALTER PUBLICATION p SET (publish = 'insert')
2 ALTER PUBLICATION p SET TABLE t WHERE (id > 0) -- 15
2 ALTER PUBLICATION p DROP TABLE t
2 ALTER PUBLICATION p ADD TABLES IN SCHEMA s2 -- 15
2 ALTER PUBLICATION p DROP TABLES IN SCHEMA s2 -- 15
2 COMMENT ON PUBLICATION p IS 'ours'
2 COMMENT ON PUBLICATION p IS NULL
2 DROP PUBLICATION p
2 ALTER EXTENSION plpgsql ADD TABLE t
2 ALTER EXTENSION plpgsql DROP TABLE t
2 CREATE ROLE other
2 ALTER TABLE t OWNER TO other
2 GRANT other TO plain
2 GRANT other TO plain WITH INHERIT FALSE -- 16
2 REVOKE other FROM plain
2 ALTER ROLE other RENAME TO another
2 ALTER ROLE plain NOINHERIT
2 ALTER ROLE plain BYPASSRLS
2 ALTER ROLE plain SUPERUSER
2 ALTER ROLE plain NOSUPERUSER
2 GRANT SELECT ON t TO plain
2 GRANT SELECT (id) ON root TO plain
2 REVOKE USAGE ON SCHEMA public FROM PUBLIC
2 DO $$ BEGIN EXECUTE format('GRANT CREATE ON DATABASE %I TO plain', current_database()); END $$
0 BEGIN; ALTER TABLE root ADD z int; PREPARE TRANSACTION 'late'
2 ALTER TABLE t ADD z int
2 COMMIT PREPARED 'late'`

func TestEveryDefinitionThatAPollReadsEndsTheQuiet(t *testing.T) {
	harness.EachMajor(t, func(t *testing.T, major int) {
		pg := newServer(t, major)
		p, ddl := newPoller(t, pg), connectPoller(t, pg)
		p.expect(2, "the start")
		for line := range strings.SplitSeq(strings.TrimSpace(statements), "\n") {
			sql, since, _ := strings.Cut(line[2:], " -- ")
			if since <= strconv.Itoa(major) {
				exec(t, ddl, sql)
				p.expect(int(line[0]-'0'), sql)
			}
		}
	})
}

func TestAPollIsOnlyRepeatedIfItsResultIsStable(t *testing.T) {
	pg := newServer(t, harness.DefaultMajor(t))
	standby := pg.Standby(nil)
	p := newPoller(t, pg)
	p.expect(2, "the start")
	full := func(settled bool, findings ...string) {
		t.Helper()
		if p.skips(true) {
			t.Fatal("a poll that is due was skipped")
		}
		p.gate.Finished(settled, findings)
	}

	full(false)
	p.expect(1, "a poll that left work")
	full(true, "a table that existed only during the poll")
	p.expect(2, "a new finding")
	p.skips(true)
	p.expect(1, "a poll that failed")
	p.skips(true)
	pg.Exec(`CREATE TABLE during ()`)
	p.gate.Finished(true, nil)
	p.expect(2, "a commit during a poll")

	p.gate.skipped = maxSkipped
	if p.skips(false) {
		t.Errorf("more than %d polls were skipped", maxSkipped)
	}
	p.expect(1, "that poll failed")

	standby.WaitValue("1", `SELECT count(*) FROM pg_class WHERE relname = 'during'`)
	s := newPoller(t, standby)
	s.expect(2, "the start on a standby")
	pg.Exec(`ALTER TABLE during RENAME TO replayed`)
	standby.WaitValue("1", `SELECT count(*) FROM pg_class WHERE relname = 'replayed'`)
	s.expect(2, "DDL was replayed")

	pg.Exec(`REVOKE SELECT ON pg_auth_members FROM PUBLIC`)
	p.expect(5, "a catalog became unreadable")
}
