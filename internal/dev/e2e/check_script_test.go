package e2e

import (
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
)

func TestTheFixScriptPrefersIndexesAndGivesWayToTheApplication(t *testing.T) {
	t.Parallel()
	u := startNewUser(t)
	u.fakeKafka()
	u.pg.Exec("CREATE ROLE " + u.role + ` LOGIN PASSWORD 'secret';
CREATE TABLE "it's" (a int NOT NULL, b int, password text); CREATE UNIQUE INDEX "o'k" ON "it's" (a) INCLUDE (b);
CREATE TABLE unfit (a int UNIQUE, b int NOT NULL, c int NOT NULL UNIQUE DEFERRABLE, hidden int NOT NULL UNIQUE);
CREATE UNIQUE INDEX ON unfit (b) WHERE b > 0; CREATE UNIQUE INDEX ON unfit (b, (c + 1));
CREATE TABLE nothing (id int PRIMARY KEY); ALTER TABLE nothing REPLICA IDENTITY NOTHING;
CREATE TABLE tree (a int NOT NULL UNIQUE) PARTITION BY LIST (a); CREATE TABLE leaf PARTITION OF tree DEFAULT;
CREATE SCHEMA other; CREATE TABLE other.t ()`)
	u.sh(3, "walrelay init --yes --dsn '"+u.dsn+"' --brokers "+u.broker,
		"it's.password looks like a secret", "selected:  6 tables", "5 topics with 30 partitions", "1 in other")
	u.configure("shop", ", tables: ['public.(.*)']", "", "")
	u.sh(3, "walrelay check -c c.yaml", "no table is selected")
	u.configure("shop", ", tables: [public.*], columns: {public.unfit: {exclude: [hidden]}}", "", "")
	script := u.sh(3, "walrelay check -c c.yaml --fix=sql", "a new partition does not inherit")
	if strings.Contains(script, "a partition published") {
		t.Error("a plain table is taken for a partition")
	}

	reader, err := pgx.Connect(t.Context(), u.pg.DSN())
	u.must(err)
	defer reader.Close(t.Context())
	_, err = reader.Exec(t.Context(), "BEGIN; SELECT FROM unfit")
	u.must(err)
	dba, err := pgx.Connect(t.Context(), u.pg.DSN())
	u.must(err)
	done := make(chan error, 1)
	go func() {
		defer dba.Close(t.Context())
		_, err := dba.Exec(t.Context(), script)
		done <- err
	}()
	u.pg.WaitValue("1", "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND wait_event = 'PgSleep'")
	u.pg.Exec("INSERT INTO unfit VALUES (1, 1, 1, 1)") // would wait for the reader behind a queued ALTER TABLE
	_, err = reader.Exec(t.Context(), "COMMIT")
	u.must(err)
	u.must(<-done)
	u.pg.WaitValue("it's i,leaf i,nothing d,tree i,unfit f", `SELECT string_agg(relname || ' ' || relreplident::text, ','
  ORDER BY relname) FROM pg_class WHERE relname IN ('it''s', 'leaf', 'nothing', 'tree', 'unfit')`)
	u.sh(0, "walrelay check -c c.yaml", "6 tables: 5 with a key, 1 without a key")
}
