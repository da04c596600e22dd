package e2e

import (
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/dev/harness"
)

// waitLiveIDs waits until a topic folds to the rows with these ids.
func (b *snapshotFixture) waitLiveIDs(topic string, want ...int) {
	b.t.Helper()
	harness.WaitFor(b.t, fmt.Sprint("the rows ", want, " in ", topic), snapshotTimeout, func() (bool, error) {
		live := map[int]bool{}
		for _, r := range b.log().Records {
			if r.Topic != b.name+"."+topic {
				continue
			}
			var key struct{ ID int }
			if err := json.Unmarshal(r.Key, &key); err != nil {
				return false, err
			}
			if live[key.ID] = true; r.Value == nil {
				delete(live, key.ID)
			}
		}
		return slices.Equal(slices.Sorted(maps.Keys(live)), want), nil
	})
}

func withSecrets(sql string) string { return strings.ReplaceAll(sql, "SECRET", "'"+secretText+"'") }

func TestWhatProtectsAParentProtectsItsChildren(t *testing.T) {
	t.Parallel()
	for _, mode := range []string{"managed", "existing"} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			b := newMembersFixture(t, withSecrets(`CREATE SCHEMA c; CREATE TABLE tagged (id int PRIMARY KEY, tag int);
				CREATE TABLE salaries (person int PRIMARY KEY, amount text); CREATE TABLE users (id int PRIMARY KEY, ssn text);
				CREATE TABLE c.s1 (PRIMARY KEY (person)) INHERITS (tagged, salaries); INSERT INTO c.s1 VALUES (1, 1, 1, SECRET);
				CREATE TABLE c.s2 (PRIMARY KEY (person)) INHERITS (c.s1); INSERT INTO c.s2 VALUES (2, 2, 2, SECRET);
				CREATE TABLE c.u1 (PRIMARY KEY (id)) INHERITS (tagged, users); INSERT INTO c.u1 VALUES (1, 1, SECRET);
				CREATE PUBLICATION everything FOR ALL TABLES`))
			if b.set("source.publication-mode", mode); mode == "existing" {
				b.set("source.publication", "everything")
			}
			b.set("source.tables", []string{"*.*", "!public.salaries"})
			b.set("source.columns", yamlMap{"public.users": yamlMap{"mask": yamlMap{"ssn": "sha256"}}})
			first := b.stream()
			b.waitLiveIDs("c.u1", 1)
			b.pg.Exec(withSecrets(`ALTER TABLE users RENAME ssn TO tax; INSERT INTO c.u1 VALUES (2, 2, SECRET);
				CREATE TABLE c.u2 (PRIMARY KEY (id)) INHERITS (users); INSERT INTO c.u2 VALUES (3, SECRET)`))
			b.waitLiveIDs("c.u1", 1, 2)
			b.waitTable(first, "c.u2", allRows)
			b.snapshotFixture.expectVerified(first)
			b.stop(first)

			b.pg.Exec(withSecrets(`INSERT INTO c.u2 VALUES (4, SECRET); UPDATE salaries SET amount = amount; DROP TABLE c.u2, c.s2;
				ALTER TABLE c.s1 NO INHERIT salaries; ALTER TABLE c.s1 RENAME amount TO other;
				ALTER TABLE c.u1 NO INHERIT users; ALTER TABLE c.u1 RENAME tax TO code; INSERT INTO c.u1 VALUES (5, 5, SECRET)`))
			second := b.stream()
			b.waitLiveIDs("c.u1", 1, 2, 5)
			b.waitLiveIDs("c.u2", 3, 4)
			b.snapshotFixture.expectVerified(second)
			b.expectNoLeak(true, []*harness.Proc{first, second}, secretText)
		})
	}
}

func TestChildrenFollowTheirParentIntoItsTopic(t *testing.T) {
	t.Parallel()
	b := newMembersFixture(t, withSecrets(`CREATE SCHEMA c; CREATE TABLE readings (id int PRIMARY KEY, v text, note text);
		INSERT INTO readings VALUES (1, 'a', SECRET); CREATE TABLE other (LIKE readings INCLUDING ALL);
		CREATE TABLE c.o1 (PRIMARY KEY (id)) INHERITS (other); INSERT INTO c.o1 VALUES (9, SECRET)`),
		harness.Major(max(15, harness.DefaultMajor(t))))
	b.set("source.tables", []string{"public.readings"})
	b.set("source.children", "follow")
	b.set("source.columns", yamlMap{"public.readings": yamlMap{"include": []string{"id", "v"}}})
	b.set("source.rows", yamlMap{"public.readings": "id < 100"})
	first := b.stream()
	b.waitLiveIDs("public.readings", 1)
	b.pg.Exec(withSecrets(`CREATE TABLE c.r1 (PRIMARY KEY (id)) INHERITS (readings);
		CREATE TABLE c.r2 (more text, PRIMARY KEY (id)) INHERITS (c.r1);
		INSERT INTO c.r1 VALUES (2, 'a', SECRET), (3, 'a', SECRET), (100, SECRET, ''); INSERT INTO c.r2 VALUES (4, 'a', '', SECRET)`))
	b.waitLiveIDs("public.readings", 1, 2, 3, 4)
	b.pg.Exec(withSecrets("DELETE FROM c.r1 WHERE id = 3; INSERT INTO c.r2 VALUES (3, 'moved'), (101, SECRET); TRUNCATE ONLY c.r1"))
	b.waitLiveIDs("public.readings", 1, 3, 4)
	b.pg.Exec("INSERT INTO readings VALUES (6); INSERT INTO c.r1 VALUES (6); TRUNCATE ONLY readings")
	b.waitLiveIDs("public.readings", 3, 4, 6)
	if report := b.snapshotFixture.expectVerified(first, "--table", "public.readings"); len(report.Tables) != 3 {
		t.Errorf("verify compared %d tables, want the parent and both children", len(report.Tables))
	}
	b.stop(first)

	b.pg.Exec(withSecrets("INSERT INTO c.r2 VALUES (5, 'a', SECRET, SECRET); DROP TABLE c.r2"))
	second := b.stream()
	b.waitLiveIDs("public.readings", 3, 4, 5, 6)
	b.expectNoLeak(true, []*harness.Proc{first, second}, secretText)
}

func TestACapturedTableJoinsAndLeavesAParent(t *testing.T) {
	t.Parallel()
	b := newMembersFixture(t, `CREATE TABLE a (id int PRIMARY KEY); CREATE TABLE b (id int PRIMARY KEY);
		INSERT INTO a VALUES (1); INSERT INTO b VALUES (2)`)
	b.set("source.children", "follow")
	b.set("source.dropped-partitions", yamlMap{"public.*": "delete"})
	p := b.stream()
	b.waitLiveIDs("public.b", 2)
	b.pg.Exec("ALTER TABLE b INHERIT a; INSERT INTO b VALUES (3)")
	b.waitLiveIDs("public.a", 1, 2, 3)
	b.pg.Exec("ALTER TABLE a RENAME TO c")
	b.waitLiveIDs("public.c", 1, 2, 3)
	b.pg.Exec("DELETE FROM b WHERE id = 2")
	b.waitLiveIDs("public.c", 1, 3)
	b.pg.Exec("ALTER TABLE b NO INHERIT c")
	b.waitLiveIDs("public.b", 3)
	b.waitLiveIDs("public.c", 1)
	b.snapshotFixture.expectVerified(p)
}

// The stream sends the row before a catalog poll can find its table, unless the poll falls between the two statements.
//
//test:extended
func TestATableThatIsFilledFirstBringsItsRowsToItsParent(t *testing.T) {
	t.Parallel()
	b := newMembersFixture(t, "CREATE TABLE a (id int PRIMARY KEY); CREATE PUBLICATION everything FOR ALL TABLES")
	b.set("source.publication", "everything")
	b.set("source.publication-mode", "existing")
	b.set("source.children", "follow")
	b.stream()
	b.pg.Exec("CREATE TABLE b (id int PRIMARY KEY); INSERT INTO b VALUES (1)")
	b.waitLiveIDs("public.b", 1)
	b.pg.Exec("ALTER TABLE b INHERIT a")
	b.waitLiveIDs("public.a", 1)
}

// The role owns nothing, and no superuser acts after the first script.
func TestADeployNeedsNoSuperuser(t *testing.T) {
	t.Parallel()
	u, k := startNewUser(t), harness.Kafka(t)
	u.pg.Exec("CREATE ROLE " + u.role + ` LOGIN PASSWORD 'secret'; DROP TABLE outbox; CREATE SCHEMA c;
		CREATE TABLE c.first (PRIMARY KEY (id)) INHERITS (orders)`)
	u.sh(3, "walrelay init -o c.yaml --dsn '"+u.dsn+"' --name "+k.Unique()+" --brokers "+k.Brokers()[0])
	u.sh(0, `echo "admin: {listen: ''}" >> c.yaml; cat c.yaml`, "children: follow")
	u.pg.Exec(u.sh(3, "walrelay check -c c.yaml --fix=sql --new-tables=function"))
	const run = "walrelay run -c c.yaml --until-caught-up; "
	u.sh(0, run+"walrelay check -c c.yaml -v", "guards the replica identities")
	u.pg.Exec(`CREATE TABLE c.second (PRIMARY KEY (id)) INHERITS (orders); INSERT INTO c.second (id) VALUES (77);
		ALTER TABLE orders DROP CONSTRAINT orders_pkey; UPDATE orders SET note = 'b'; ALTER TABLE orders ADD PRIMARY KEY (id)`)
	u.sh(0, run+"walrelay verify -c c.yaml; walrelay tail -c c.yaml orders -n 100 -o json", `"id":77`)

	u.write("m.sql", "ALTER TABLE c.second SET UNLOGGED")
	u.sh(3, "walrelay check -c c.yaml --migration m.sql --migration-dsn '"+u.pg.DSN()+"'", "leave out SET UNLOGGED")
}

func TestTheChildrenOfAnOutboxNeedItsEntry(t *testing.T) {
	t.Parallel()
	u, k := startNewUser(t), harness.Kafka(t)
	u.broker, u.dsn = k.Brokers()[0], u.pg.DSN()
	u.pg.Exec(`DELETE FROM outbox; CREATE TABLE outbox_2026_01 (PRIMARY KEY (id)) INHERITS (outbox);
		INSERT INTO outbox_2026_01 VALUES (1, 'order', '1', '{}')`)
	const (
		run   = "walrelay run -c c.yaml --until-caught-up"
		entry = "\n- {table: %s, topic: '{prefix}.e', after: delete}"
	)
	outbox := "outbox:" + fmt.Sprintf(entry, "public.outbox")
	u.configure(k.Unique(), "", "", outbox)
	u.sh(4, run, "inherits from outbox public.outbox")
	pattern := regexp.MustCompile(`with table: (\S+);`).FindStringSubmatch(u.sh(3, "walrelay check -c c.yaml"))[1]
	u.configure(k.Unique(), "", "", outbox+fmt.Sprintf(entry, pattern))
	u.sh(0, run)
	u.pg.Exec(`CREATE TABLE outbox_2027_01 (PRIMARY KEY (id)) INHERITS (outbox);
		INSERT INTO outbox_2027_01 VALUES (2, 'order', '1', '{}')`)
	u.sh(0, run)
	if got := len(k.Committed(t, k.Unique()+".e")); got != 2 {
		t.Errorf("got %d events, want 2", got)
	}
}

func TestAStartAsksBeforeACapturedTableInheritsARule(t *testing.T) {
	t.Parallel()
	b := newMembersFixture(t, `CREATE TABLE base (made date); CREATE TABLE a (id int PRIMARY KEY, made date, x int);
		CREATE TABLE recent (id int PRIMARY KEY); CREATE TABLE b (id int PRIMARY KEY, y int, z int);
		INSERT INTO a VALUES (1); INSERT INTO b VALUES (1)`, harness.Major(max(15, harness.DefaultMajor(t))))
	b.set("source.tables", []string{"public.*", "!public.base"})
	b.set("source.rows", yamlMap{"public.recent": "id > 100"})
	b.untilCaughtUp()
	b.pg.Exec("ALTER TABLE a INHERIT base; ALTER TABLE b INHERIT recent; INSERT INTO a VALUES (2); INSERT INTO b VALUES (2)")
	b.expectRefusal(b.start(), "inherits from public.base, which is excluded", "without the row filter of its parent")
	b.set("source.tables", []string{"public.*", "!public.base", "public.a"})
	b.set("source.rows", yamlMap{"public.recent": "id > 100", "public.b": "true"})
	b.untilCaughtUp()
	b.waitLiveIDs("public.a", 1, 2)
	b.waitLiveIDs("public.b", 1, 2)
}

func TestAllCommandsAgreeAboutTheTableOfAnExtension(t *testing.T) {
	t.Parallel()
	u, k := startNewUser(t), harness.Kafka(t)
	u.broker, u.dsn = k.Brokers()[0], u.pg.DSN()
	u.pg.Exec("ALTER EXTENSION plpgsql ADD TABLE orders; CREATE PUBLICATION everything FOR ALL TABLES")
	u.configure(k.Unique(), ", publication: everything, publication-mode: existing, tables: [public.orders], "+
		"columns: {public.orders: {exclude: [note]}}", "", "")
	u.sh(0, "walrelay check -c c.yaml --columns", "public.orders ->", "excluded")
	u.sh(0, "walrelay run -c c.yaml --until-caught-up; walrelay verify -c c.yaml --table public.orders")
	u.sh(0, "walrelay snapshot -c c.yaml --table public.orders; walrelay run -c c.yaml --until-caught-up")
	k.WaitCommitted(t, k.Unique()+".public.orders", 2)
}

// Like the compressed rows of a TimescaleDB chunk, those of c.storage are in the chunk only for a query without ONLY.
func TestTheRowsOfACompressedChunkAreRead(t *testing.T) {
	t.Parallel()
	b := newMembersFixture(t, `CREATE SCHEMA c; CREATE TABLE readings (id int PRIMARY KEY);
		CREATE TABLE c.chunk (PRIMARY KEY (id)) INHERITS (readings); INSERT INTO c.chunk VALUES (1);
		CREATE TABLE c.storage () INHERITS (c.chunk); INSERT INTO c.storage VALUES (2);
		UPDATE pg_extension SET extname = 'timescaledb' WHERE extname = 'plpgsql'; CREATE SCHEMA timescaledb_information;
		CREATE VIEW timescaledb_information.chunks (hypertable_schema, hypertable_name, chunk_schema, chunk_name, is_compressed)
		    AS VALUES ('public', 'readings', 'c', 'chunk', true)`)
	b.set("source.tables", []string{"public.readings", "!c.storage"})
	b.set("source.children", "follow")
	b.set("snapshot.order", "physical")
	p := b.stream()
	b.waitLiveIDs("public.readings", 1, 2)
	b.snapshotFixture.expectVerified(p)
	if got := b.warnings(p); !strings.Contains(got, "public.readings has compressed chunks") {
		t.Errorf("the warnings do not name compression:\n%s", got)
	}
}
