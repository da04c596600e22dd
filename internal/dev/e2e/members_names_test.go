package e2e

import (
	"context"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/internal/tables/capture"
)

func TestATableThatIsRenamedAndRenamedBackIsReadAgain(t *testing.T) {
	t.Parallel()
	b := newMembersFixture(t, "CREATE TABLE a (id int PRIMARY KEY); INSERT INTO a SELECT generate_series(1, 5)")
	p := b.stream()
	b.pg.Exec("ALTER TABLE a RENAME TO tmp; DELETE FROM tmp WHERE id = 1; ALTER TABLE tmp RENAME TO a")
	b.waitReread(p, "public.a", 1)
	b.pg.Exec("ALTER TABLE a RENAME TO tmp; DELETE FROM tmp WHERE id = 2; ALTER TABLE tmp RENAME TO a")
	b.waitReread(p, "public.a", 2)
	b.stop(p)

	b.pg.Exec("ALTER SCHEMA public RENAME TO other")
	b.pg.Exec("DELETE FROM other.a WHERE id = 3")
	b.pg.Exec("ALTER SCHEMA other RENAME TO public")
	b.waitReread(b.stream(), "public.a", 1)
}

//test:extended
func TestANewTableThatIsRenamedBeforeAnyPollIsReadOnce(t *testing.T) {
	t.Parallel()
	b := newMembersFixture(t, "CREATE TABLE a (id int PRIMARY KEY); CREATE PUBLICATION own FOR ALL TABLES")
	b.set("source.publication-mode", "existing")
	b.set("source.publication", "own")
	p := b.stream()
	b.pg.Exec(`CREATE TABLE draft (id int PRIMARY KEY); INSERT INTO draft VALUES (2);
		ALTER TABLE draft RENAME TO b; INSERT INTO b VALUES (3)`)
	b.expectVerified(p, "--table", "public.b")
	for _, name := range []string{"c", "d"} {
		b.waitCatalogPoll(p, name)
	}
	if got := b.loggedValues(p, membersRead, "public.b", "why"); len(got) > 1 {
		t.Errorf("the table was read again for %q, want at most once", got)
	}
}

//test:extended
func TestACopyThatTakesANameWhichNoPollHasSeenFillsOnlyThatTopic(t *testing.T) {
	t.Parallel()
	b := newMembersFixture(t, "CREATE TABLE a (id int PRIMARY KEY); CREATE PUBLICATION own FOR ALL TABLES")
	b.set("source.publication-mode", "existing")
	b.set("source.publication", "own")
	p := b.stream()
	b.pg.Exec(`ALTER TABLE a RENAME TO b; INSERT INTO b VALUES (1), (2);
		CREATE TABLE draft (LIKE b INCLUDING ALL); INSERT INTO draft VALUES (2), (3);
		DROP TABLE b; ALTER TABLE draft RENAME TO b`)
	b.waitReread(p, "public.b", 1)
	b.wantIDs("draft", nil)
}

//test:extended
func TestACopyThatIsRenamedAndRenamedBackAfterItsSwapIsReadAgain(t *testing.T) {
	t.Parallel()
	b := newMembersFixture(t, "CREATE TABLE a (id int PRIMARY KEY); CREATE PUBLICATION own FOR ALL TABLES")
	b.set("source.publication-mode", "existing")
	b.set("source.publication", "own")
	p := b.stream()
	b.pg.Exec(`CREATE TABLE draft (LIKE a INCLUDING ALL); INSERT INTO draft VALUES (1), (2);
		ALTER TABLE a RENAME TO old; ALTER TABLE draft RENAME TO a`)
	b.waitReread(p, "public.a", 1)
	b.pg.Exec("ALTER TABLE a RENAME TO tmp; DELETE FROM tmp WHERE id = 1; ALTER TABLE tmp RENAME TO a")
	b.waitReread(p, "public.a", 2)
}

//test:extended
func TestATableThatIsWrittenToUnderAnUnselectedNameIsReadAgain(t *testing.T) {
	t.Parallel()
	b := newMembersFixture(t, "CREATE TABLE a (id int PRIMARY KEY); INSERT INTO a VALUES (1), (2)")
	b.set("source.tables", []string{"public.a"})
	p := b.stream()
	b.pg.Exec("ALTER TABLE a RENAME TO tmp; DELETE FROM tmp WHERE id = 1; ALTER TABLE tmp RENAME TO a")
	b.waitReread(p, "public.a", 1)
}

// The walsender of PostgreSQL 15 keeps the former name, under which the table is not selected.
//
//test:extended
func TestATableIsStreamedAfterItsSchemaHasGotASelectedName(t *testing.T) {
	t.Parallel()
	b := newMembersFixture(t, `CREATE TABLE a (id int PRIMARY KEY); CREATE PUBLICATION own FOR ALL TABLES;
		CREATE SCHEMA staging; CREATE TABLE staging.t (id serial PRIMARY KEY)`, harness.Major(15))
	b.set("source.publication-mode", "existing")
	b.set("source.publication", "own")
	b.set("source.tables", []string{"public.a", "live.*"})
	p := b.stream()
	b.pg.Exec("INSERT INTO staging.t DEFAULT VALUES")
	b.pg.Exec("ALTER SCHEMA staging RENAME TO live")
	harness.WaitFor(t, "a new walsender", snapshotTimeout, func() (bool, error) {
		b.pg.Exec("INSERT INTO live.t DEFAULT VALUES")
		return strings.Contains(p.Stderr(), capture.ErrRenewWalsender.Error()), nil
	})
	wantLogged(t, p, harness.Text("the former name of a schema"))
	b.expectVerified(p, "--table", "live.t")
	repairs := len(b.loggedValues(p, membersRead, "live.t", "why"))
	b.pg.Exec("INSERT INTO live.t DEFAULT VALUES")
	b.waitReread(p, "live.t", repairs)
}

//test:extended
func TestAPartitionUnderItsOwnNameThatIsAttachedAgainIsReadAgain(t *testing.T) {
	t.Parallel()
	b := newMembersFixture(t, `CREATE TABLE p (id int PRIMARY KEY) PARTITION BY RANGE (id);
		CREATE TABLE p1 PARTITION OF p DEFAULT; INSERT INTO p VALUES (1), (2); CREATE PUBLICATION leaves FOR TABLE p`)
	b.set("source.publication-mode", "existing")
	b.set("source.publication", "leaves")
	p := b.stream()
	b.pg.Exec("ALTER TABLE p DETACH PARTITION p1; DELETE FROM p1 WHERE id = 1; ALTER TABLE p ATTACH PARTITION p1 DEFAULT")
	b.waitReread(p, "public.p1", 1) // verify waits until the new attachment is in the checkpoint
	if said := p.Stderr(); strings.Contains(said, partsAttached) || strings.Contains(said, partsKept) {
		t.Error("the repair was enough, but the partition was also read as an attached one, or its rows were reported")
	}
}

// PostgreSQL 14 keeps skipping a table once it has decoded any change of it, even a truncate. That leaves no trace
// in the transaction that has created the table.
//
//test:extended
func TestAPartitionThatWasEmptiedBeforeItWasAttachedIsStreamed(t *testing.T) {
	t.Parallel()
	b := newMembersFixture(t, `CREATE TABLE p (id int PRIMARY KEY) PARTITION BY RANGE (id);
		CREATE TABLE p1 PARTITION OF p FOR VALUES FROM (10) TO (20); INSERT INTO p VALUES (10)`, harness.Major(14))
	b.set("source.tables", []string{"public.p"})
	p := b.stream()
	b.pg.Exec("CREATE TABLE spare (id int PRIMARY KEY); TRUNCATE spare")
	b.pg.Exec("ALTER TABLE p ATTACH PARTITION spare FOR VALUES FROM (0) TO (10)")
	harness.WaitFor(t, "a poll to find the empty partition", longTimeout, func() (bool, error) {
		for _, r := range b.kafka.Committed(t, b.checkpointTopic()) {
			if strings.Contains(string(r.Value), "public.spare") {
				return true, nil
			}
		}
		return false, nil
	})
	b.pg.Exec("INSERT INTO p VALUES (2)")
	b.expectVerified(p, "--table", "public.p")
}

func TestVerifyWaitsForAnAttachedPartitionAndForANewTable(t *testing.T) {
	t.Parallel()
	b := newMembersFixture(t, `CREATE TABLE p (id int PRIMARY KEY) PARTITION BY LIST (id); CREATE PUBLICATION own FOR TABLE p
		WITH (publish_via_partition_root = true); CREATE TABLE p1 (LIKE p); CREATE TABLE late (id int PRIMARY KEY);
		INSERT INTO p1 VALUES (1); INSERT INTO late VALUES (1)`)
	b.set("source.publication-mode", "existing")
	b.set("source.publication", "own")
	b.waitTable(b.stream(), "public.p", allRows)
	older := b.session()
	for table, sql := range map[string]string{
		"public.p": "ALTER TABLE p ATTACH PARTITION p1 DEFAULT", "public.late": "ALTER PUBLICATION own ADD TABLE late",
	} {
		b.exec(older, "BEGIN; SELECT pg_current_xact_id()") // holds back the read
		b.pg.Exec(sql)
		verify := harness.Start(t, b.config, "verify", "--table", table)
		verify.WaitLog(longTimeout, exactMessage(logmsg.VerifyWaits))
		b.exec(older, "COMMIT")
		b.expectExit(verify, 0)
		b.wantIDs(strings.TrimPrefix(table, "public."), []int{1})
	}
}

// A synchronous standby that does not exist keeps a commit invisible to queries after the stream has sent it.
//
//test:extended
func TestDDLThatIsStreamedBeforeItIsVisible(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct{ sql, wantKey string }{
		"new key": {`ALTER TABLE f DROP CONSTRAINT f_pkey, ADD PRIMARY KEY (id, region), REPLICA IDENTITY FULL`,
			`{"id":1,"region":"a"}`},
		"hidden column replaced": {`ALTER TABLE f RENAME pw TO old_pw; ALTER TABLE f ADD pw text`, `{"id":1}`},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := newMembersFixture(t, "CREATE TABLE f (id int PRIMARY KEY, region text NOT NULL, pw text)", harness.Dedicated(),
				harness.Setting("synchronous_standby_names", "absent"), harness.Setting("synchronous_commit", "local"))
			hideStandbys(b.pg)
			b.set("source.columns", map[string]any{"public.f": map[string]any{"exclude": []string{"pw"}}})
			p := b.stream()

			conn, err := pgx.Connect(t.Context(), b.pg.DSN())
			if err != nil {
				t.Fatal(err)
			}
			committed := make(chan error, 1)
			go func() {
				defer conn.Close(context.Background())
				_, err := conn.Exec(t.Context(), "SET synchronous_commit = on;"+tt.sql+"; INSERT INTO f VALUES (1, 'a', 'secret')")
				committed <- err
			}()
			harness.WaitFor(t, "the connector to receive the transaction", snapshotTimeout, func() (bool, error) {
				waits := b.pg.Value(`SELECT count(*) FROM pg_stat_activity
					WHERE query LIKE '%GROUP BY virtualtransaction%' AND pid <> pg_backend_pid()`)
				return waits != "0" || len(b.records(b.log(), "f")) > 0, nil
			})
			b.pg.WaitValue("1", "SELECT count(pg_cancel_backend(pid)) FROM pg_stat_activity WHERE wait_event = 'SyncRep'")
			if err := <-committed; err != nil {
				t.Fatal(err)
			}
			b.expectVerified(p)
			for _, r := range b.records(b.log(), "f") {
				if r.Op == "c" && string(r.Key) != tt.wantKey || strings.Contains(string(r.Value), "secret") {
					t.Errorf("record %s = %s, want key %s and no hidden value", r.Key, r.Value, tt.wantKey)
				}
			}
		})
	}
}

//test:extended
func TestAPartitionAttachedWhileCatalogPollsFailIsRead(t *testing.T) {
	t.Parallel()
	b := newMembersFixture(t, "CREATE TABLE p (id int PRIMARY KEY) PARTITION BY LIST (id)")
	p := b.stream()
	// This breaks the query for members, which follows the one for partitions.
	b.pg.Exec(`ALTER FUNCTION pg_catalog.pg_snapshot_xmin(pg_snapshot) RENAME TO unavailable;
		CREATE SCHEMA invalidates_prepared_statements;
		CREATE TABLE p1 (id int PRIMARY KEY); INSERT INTO p1 VALUES (1); ALTER TABLE p ATTACH PARTITION p1 DEFAULT`)
	p.WaitLog(snapshotTimeout, mentions("pg_snapshot_xmin")) // a poll has failed
	b.pg.Exec(`ALTER FUNCTION pg_catalog.unavailable(pg_snapshot) RENAME TO pg_snapshot_xmin`)
	harness.WaitFor(t, "the attached row", snapshotTimeout, func() (bool, error) {
		return len(b.records(b.log(), "p")) == 1, nil
	})
}
