package e2e

import (
	"fmt"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/dev/harness"
)

//test:extended
func TestIdentitiesAndValuesThatChangeBetweenPollsAreReadAgain(t *testing.T) {
	t.Parallel()
	b := newMembersFixture(t, `CREATE TYPE mood AS ENUM ('v0');
		CREATE TABLE a (id int PRIMARY KEY, b int NOT NULL UNIQUE); INSERT INTO a VALUES (1, 1);
		CREATE TABLE p (id int PRIMARY KEY, b int NOT NULL) PARTITION BY RANGE (id);
		CREATE TABLE p1 PARTITION OF p (UNIQUE (b)) DEFAULT; INSERT INTO p VALUES (1, 1);
		CREATE TABLE e (id int PRIMARY KEY, m mood); INSERT INTO e VALUES (1, 'v0');
		CREATE TABLE c (id int PRIMARY KEY, v int); INSERT INTO c VALUES (1, 9);
		CREATE TABLE harmless (LIKE a INCLUDING ALL); INSERT INTO harmless VALUES (1, 1)`)
	tables := []string{"public.a", "public.p", "public.e", "public.c"}
	updateWith := func(table, identity string) string {
		return fmt.Sprintf(`ALTER TABLE %[1]s REPLICA IDENTITY %[2]s; UPDATE %[1]s SET id = id + 1;
			ALTER TABLE %[1]s REPLICA IDENTITY DEFAULT;`, table, identity)
	}
	p := b.stream()
	for i, stopped := range []bool{false, true} {
		if stopped {
			b.stop(p)
		}
		b.pg.Exec(updateWith("harmless", "FULL") + updateWith("harmless", "USING INDEX harmless_pkey") +
			updateWith("a", "USING INDEX a_b_key") + updateWith("p1", "USING INDEX p1_b_key") +
			fmt.Sprintf("ALTER TYPE mood RENAME VALUE 'v%d' TO 'v%d'; ALTER TABLE c DROP v, ADD v int DEFAULT %[1]d", i, i+1))
		if stopped {
			p = b.stream()
		}
		for _, table := range tables {
			b.waitReread(p, table, 1)
		}
		b.waitReread(p, "public.harmless", 0)
	}
}

//test:extended
func TestRowsOfUnloggedPartitionsAreSentOnceLogged(t *testing.T) {
	t.Parallel()
	b := newMembersFixture(t, `CREATE TABLE p (id int PRIMARY KEY) PARTITION BY LIST (id);
		CREATE UNLOGGED TABLE p1 PARTITION OF p FOR VALUES IN (1, 2); INSERT INTO p VALUES (1);
		CREATE TABLE short (id int PRIMARY KEY) PARTITION BY LIST (id);
		CREATE TABLE long (id int PRIMARY KEY, v text) PARTITION BY LIST (id);
		CREATE TABLE ev (id int PRIMARY KEY, event_type text DEFAULT 'e', payload jsonb DEFAULT '{}', published_at timestamptz)
			PARTITION BY LIST (id);
		CREATE TABLE ev1 PARTITION OF ev DEFAULT; CREATE UNLOGGED TABLE ev2 PARTITION OF ev FOR VALUES IN (2)`)
	b.set("outbox", []map[string]any{{"table": "public.ev", "after": "mark"}})
	p := b.stream()
	const unsent = "SELECT count(*) FROM ev WHERE published_at IS NULL"
	b.pg.Exec("UPDATE p SET id = 2; INSERT INTO ev VALUES (1), (2)")
	b.pg.WaitValue("1", unsent)
	remedies := ""
	for _, leaf := range []string{"p1", "ev2"} {
		remedy := `ALTER TABLE "public"."` + leaf + `" SET LOGGED`
		harness.WaitFor(t, remedy, snapshotTimeout, func() (bool, error) { return strings.Contains(b.warnings(p), remedy), nil })
		remedies += remedy + ";"
	}
	b.stop(p)

	b.pg.Exec(remedies)
	for _, table := range []string{"short", "long"} {
		b.pg.Exec(fmt.Sprintf(`CREATE UNLOGGED TABLE %[1]s1 PARTITION OF %[1]s DEFAULT; INSERT INTO %[1]s VALUES (1);
			ALTER TABLE %[1]s1 SET LOGGED`, table))
	}
	p = b.stream()
	b.pg.WaitValue("0", unsent)
	b.waitReread(p, "public.p", 1)
	harness.WaitFor(t, "the rows of the new partitions", snapshotTimeout, func() (bool, error) {
		log := b.log()
		return len(b.records(log, "short")) > 0 && len(b.records(log, "long")) > 0, nil
	})

	b.pg.Exec("ALTER TABLE ev1 SET UNLOGGED; INSERT INTO ev VALUES (3); ALTER TABLE ev1 SET LOGGED")
	b.pg.WaitValue("0", unsent)
	b.expectVerified(p)
}
