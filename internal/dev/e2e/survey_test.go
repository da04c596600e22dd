package e2e

import (
	"encoding/json"
	"fmt"
	"net/url"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

// asideTable is a table that /status names as set aside.
type asideTable struct {
	Table, Reason, Remedy string
	Captured              bool
}

// setAsideTables returns the tables that are set aside, by name.
func (b *fixture) setAsideTables(p *harness.Proc) map[string]asideTable {
	b.t.Helper()
	_, body := p.Admin().Get("/status")
	var s struct {
		Aside []asideTable `json:"set_aside"`
	}
	if err := json.Unmarshal([]byte(body), &s); err != nil {
		b.t.Fatalf("status %s: %v", body, err)
	}
	all := map[string]asideTable{}
	for _, a := range s.Aside {
		all[a.Table] = a
	}
	return all
}

// waitAside waits until a table is set aside with a reason that contains text, and returns it.
func (b *fixture) waitAside(p *harness.Proc, table, text string) (a asideTable) {
	b.t.Helper()
	harness.WaitFor(b.t, fmt.Sprintf("%s to be set aside: %s", table, text), longTimeout, func() (bool, error) {
		if !p.Running() {
			return false, fmt.Errorf("the connector ended")
		}
		a = b.setAsideTables(p)[table]
		return strings.Contains(a.Reason, text), nil
	})
	return a
}

func (b *fixture) waitNoAside(p *harness.Proc) {
	b.t.Helper()
	harness.WaitFor(b.t, "no table to be set aside", longTimeout, func() (bool, error) {
		if !p.Running() {
			return false, fmt.Errorf("the connector ended")
		}
		return len(b.setAsideTables(p)) == 0, nil
	})
}

// ownRole gives the connector a new role that owns the current tables of schema public, and returns its name.
func (b *snapshotFixture) ownRole() string {
	b.t.Helper()
	role := "own_" + strings.ReplaceAll(b.name, "-", "_")
	b.pg.Exec(fmt.Sprintf(`CREATE ROLE %[1]s LOGIN REPLICATION PASSWORD 'x'; GRANT CREATE ON DATABASE %[2]q TO %[1]s`, role, b.pg.Name))
	for _, row := range b.pg.Query(`SELECT tablename FROM pg_tables WHERE schemaname = 'public'`) {
		b.pg.Exec(fmt.Sprintf(`ALTER TABLE %q OWNER TO %s`, row[0], role))
	}
	b.t.Cleanup(func() {
		b.pg.CleanupSlots()
		b.pg.Exec(fmt.Sprintf("DROP OWNED BY %[1]s CASCADE; DROP ROLE %[1]s", role))
	})
	dsn, err := url.Parse(b.pg.ProxyDSN(b.gate.addr()))
	if err != nil {
		b.t.Fatal(err)
	}
	dsn.User = url.UserPassword(role, "x")
	b.set("source.dsn", dsn.String())
	return role
}

// The next start tolerates whatever the running connector tolerates. A table that is set aside joins automatically
// once the printed statement is run.
func TestTablesThatCannotBeCapturedAreSetAside(t *testing.T) {
	t.Parallel()
	b := newSnapshotFixture(t, `CREATE TABLE orders (id int PRIMARY KEY); INSERT INTO orders VALUES (1)`)
	b.set("source.tables", []string{"public.*"})
	p := b.stream()

	b.pg.Exec(`CREATE TABLE keyless AS SELECT 1 AS id`)
	b.pg.Exec(`CREATE UNLOGGED TABLE carts (id int PRIMARY KEY); INSERT INTO carts VALUES (1)`)
	b.pg.Exec("BEGIN") // without its partition, the table could be captured
	b.pg.Exec(`CREATE TABLE parts (id int PRIMARY KEY, ext int NOT NULL) PARTITION BY RANGE (id)`)
	b.pg.Exec(`CREATE TABLE parts_1 PARTITION OF parts DEFAULT; CREATE UNIQUE INDEX parts_ext ON parts_1 (ext); ALTER TABLE parts_1 REPLICA IDENTITY USING INDEX parts_ext`)
	b.pg.Exec("COMMIT")
	b.pg.Exec(`INSERT INTO parts VALUES (1, 1)`)
	for range 2 { // running, and after a restart
		b.waitAside(p, "public.keyless", "no primary key")
		b.waitAside(p, "public.carts", "unlogged")
		b.waitAside(p, "public.parts", "partition public.parts_1")
		if code, body := p.Admin().Get("/readyz"); code != 200 {
			t.Errorf("/readyz is affected by tables that were never captured: %d %s", code, body)
		}
		if n := p.Admin().Metrics()[`walrelay_tables{state="set_aside"}`]; n != 3 {
			t.Errorf("%v tables are set aside in the metrics, want 3", n)
		}
		b.stop(p)
		p = b.stream()
	}
	b.waitAside(p, "public.keyless", "no primary key")
	for _, a := range b.setAsideTables(p) {
		b.pg.Exec(a.Remedy)
	}
	b.waitNoAside(p)
	for _, table := range []string{"keyless", "carts", "parts"} {
		b.waitTable(p, "public."+table, allRows)
		b.wantOps(b.deliveredLog(p), table, 1, 1, "r")
	}
	b.pg.Exec(`DELETE FROM parts`)
	if got := b.ops(b.deliveredLog(p), "parts")[1]; got != "rd" {
		t.Errorf("records of parts: %q, want a read and a delete", got)
	}
	b.stop(p)
}

// A table of another owner, and one that policies hide, do not keep the others from being captured.
func TestTablesWithoutRightsAreSetAside(t *testing.T) {
	t.Parallel()
	b := newSnapshotFixture(t, `CREATE TABLE orders (id int PRIMARY KEY); INSERT INTO orders VALUES (1)`)
	b.set("source.tables", []string{"public.*"})
	role := b.ownRole()
	p := b.stream()
	b.pg.Exec(`CREATE TABLE theirs (id int PRIMARY KEY); INSERT INTO theirs VALUES (1)`)
	b.pg.Exec(fmt.Sprintf(`CREATE TABLE hidden (id int PRIMARY KEY); INSERT INTO hidden VALUES (1); ALTER TABLE hidden OWNER TO %s;
		ALTER TABLE hidden ENABLE ROW LEVEL SECURITY; ALTER TABLE hidden FORCE ROW LEVEL SECURITY`, role))
	for range 2 {
		b.waitAside(p, "public.theirs", "belongs to role")
		b.waitAside(p, "public.hidden", "row-level security")
		b.stop(p)
		p = b.stream()
	}
	b.waitAside(p, "public.theirs", "belongs to role")
	for _, a := range b.setAsideTables(p) {
		b.pg.Exec(a.Remedy)
	}
	b.waitNoAside(p)
	for _, table := range []string{"orders", "theirs", "hidden"} {
		b.waitTable(p, "public."+table, allRows)
		b.wantOps(b.deliveredLog(p), table, 1, 1, "r")
	}
	b.stop(p)
}

// An existing publication without a new table is no reason to stop the others.
func TestATableOutsideAnExistingPublicationIsSetAside(t *testing.T) {
	t.Parallel()
	b := newSnapshotFixture(t, `CREATE TABLE orders (id int PRIMARY KEY); CREATE PUBLICATION mine FOR TABLE orders; INSERT INTO orders VALUES (1)`)
	b.set("source.publication-mode", "existing")
	b.set("source.publication", "mine")
	p := b.stream()
	b.pg.Exec(`CREATE TABLE late (id int PRIMARY KEY); INSERT INTO late VALUES (1)`)
	for range 2 {
		b.waitAside(p, "public.late", "not published by publication mine")
		if code, body := p.Admin().Get("/readyz"); code != 200 {
			t.Errorf("/readyz: %d %s", code, body)
		}
		b.stop(p)
		p = b.stream()
	}
	b.pg.Exec(b.waitAside(p, "public.late", "not published").Remedy)
	b.waitNoAside(p)
	b.waitTable(p, "public.late", allRows)
	b.wantOps(b.deliveredLog(p), "late", 1, 1, "r")
	b.stop(p)
}

// A name that matches nothing is rejected if nothing runs yet or a captured table would leave, and reported otherwise.
func TestNamesWithoutEffectAreNamed(t *testing.T) {
	t.Parallel()
	b := newSnapshotFixture(t, `CREATE TABLE orders (id int PRIMARY KEY); CREATE UNLOGGED TABLE carts (id int PRIMARY KEY); INSERT INTO orders VALUES (1)`)
	b.set("source.tables", []string{"public.ordres"})
	b.expectRefusal(b.start(), `no table matches "public.ordres" of source.tables; did you mean public.orders?`)
	b.set("source.tables", []string{"public.orders", "public.carts"})
	b.expectRefusal(b.start(), "public.carts", "unlogged", "SET LOGGED")
	b.set("source.tables", []string{"public.orders", "publik.*"})
	b.set("snapshot.exclude", []string{"public.log"})
	p := b.stream()
	b.waitTable(p, "public.orders", allRows)
	b.stop(p)
	wantLogged(t, p, harness.Text("publik.*"), harness.Text("did you mean public.*?"))
	wantLogged(t, p, harness.Text("public.log"), harness.Text("snapshot.exclude"))

	b.set("source.tables", []string{"public.ordres"})
	b.expectRefusal(b.start(), "public.orders is captured, but no longer selected", "did you mean public.orders?")
	b.set("source.tables", []string{"public.ordres", "!public.orders"})
	check := harness.Start(t, b.config, "check")
	if check.Wait(longTimeout); !strings.Contains(check.Stdout(), "public.orders was captured") {
		t.Errorf("check does not announce the exclusion: %s", check.Stdout())
	}
	p = b.stream()
	wantLogged(t, p, harness.Text("did you mean public.orders?"))
	wantLogged(t, p, exactMessage(logmsg.TableRemoved), harness.Field("table", "public.orders"))
	if _, body := p.Admin().Get("/status"); strings.Contains(body, "public.orders was captured") {
		t.Errorf("a deliberate exclusion has a warning: %s", body)
	}
	b.stop(p)
}

// An outbox table under a wrong name would be captured as an ordinary one.
func TestAMisspeltOutboxIsNeverAnOrdinaryTable(t *testing.T) {
	t.Parallel()
	b := newSnapshotFixture(t, `CREATE TABLE outbox (id uuid PRIMARY KEY DEFAULT gen_random_uuid(), event_type text, payload jsonb, created_at timestamptz DEFAULT now(), status text DEFAULT 'pending')`)
	b.set("outbox", []map[string]any{{"table": "public.outbox"}})
	b.stop(b.stream())
	b.set("outbox", []map[string]any{{"table": "public.outbx"}})
	b.expectRefusal(b.start(), "public.outbx does not exist", "did you mean public.outbox?")
	b.set("outbox", []map[string]any{})
	b.pg.Exec("ALTER PUBLICATION " + b.pg.Value("SELECT pubname FROM pg_publication_tables") + " DROP TABLE outbox")
	p := b.stream()
	b.stop(p)
	wantLogged(t, p, harness.Text("public.outbox is not captured, because it was the outbox"))
	b.set("source.tables", []string{"public.outbox"})
	p = b.stream()
	b.stop(p)
	wantLogged(t, p, harness.Text("public.outbox was an outbox table"))
}

// Table names that are invalid in Kafka still map to distinct topics.
func TestTablesWithForeignNamesHaveTopicsOfTheirOwn(t *testing.T) {
	t.Parallel()
	b := newSnapshotFixture(t, `CREATE TABLE "цены" (id int PRIMARY KEY)`)
	p := b.stream()
	b.pg.Exec(`CREATE TABLE "счет" (id int PRIMARY KEY)`)
	b.pg.WaitValue("2", `SELECT count(*) FROM pg_publication_tables`)
	b.waitRead(p, "public.цены", "public.счет")
	b.pg.Exec(`INSERT INTO "цены" VALUES (1); INSERT INTO "счет" VALUES (2)`)
	b.wantIDs("tseny-c651953d", []int{1})
	b.wantIDs("schet-4868fbbb", []int{2})
	b.stop(p)
	b.stop(b.stream())
}

// Rows of two tenants with one key would replace each other.
func TestTenantsDoNotShareATopicWithEqualKeys(t *testing.T) {
	t.Parallel()
	b := newSnapshotFixture(t, `CREATE SCHEMA t1; CREATE TABLE t1.o (id int PRIMARY KEY); CREATE SCHEMA t2; CREATE TABLE t2.o (id int PRIMARY KEY)`)
	b.set("topics.table", "{prefix}.{table}")
	b.set("source.tables", []string{"t1.o", "t2.o"})
	b.expectRefusal(b.start(), "t2.o", "the same key, {id}", "topics.table with {schema}")
	b.pg.Exec(`DROP TABLE t2.o`)
	b.set("source.tables", []string{"t?.*"})
	p := b.stream()
	b.pg.Exec(`INSERT INTO t1.o VALUES (1); CREATE TABLE t2.o (id int PRIMARY KEY); INSERT INTO t2.o VALUES (1)`)
	for range 2 {
		if a := b.waitAside(p, "t2.o", "the same key"); !strings.Contains(a.Remedy, "{schema}") {
			t.Errorf("the remedy: %s", a.Remedy)
		}
		b.stop(p)
		p = b.stream()
	}
	b.pg.Exec(`DELETE FROM t2.o; INSERT INTO t1.o VALUES (2)`)
	ids := map[any]bool{}
	for _, r := range b.topicRecords(b.deliveredLog(p), b.name+".o") {
		if !strings.Contains(string(r.Value), `"schema":"t1"`) {
			t.Errorf("a record of another table: %s", r.Value)
		}
		ids[r.After["id"]] = true
	}
	if len(ids) != 2 {
		t.Errorf("ids of t1.o: %v, want 1 and 2", ids)
	}
	b.stop(p)
}

// A captured table that no longer fits its configuration is set aside while the others continue. After the fix, its
// topic matches it again.
func TestACapturedTableIsReadAgainAfterBeingSetAside(t *testing.T) {
	t.Parallel()
	b := newMembersFixture(t, `CREATE TABLE orders (id int PRIMARY KEY); CREATE TABLE k (id int PRIMARY KEY, ext int NOT NULL);
		ALTER TABLE k REPLICA IDENTITY FULL; INSERT INTO k VALUES (1, 1), (2, 2)`)
	b.set("source.keys", map[string][]string{"public.k": {"ext"}})
	p := b.stream()
	b.pg.Exec(`ALTER TABLE k RENAME ext TO other; INSERT INTO k VALUES (3, 3); INSERT INTO orders VALUES (1)`)
	b.wantIDs("orders", []int{1})
	b.pg.Exec(`INSERT INTO k VALUES (4, 4); INSERT INTO orders VALUES (2)`)
	harness.WaitFor(t, "both dropped changes to be counted", longTimeout, func() (bool, error) {
		return sumMetric(p.Admin().Metrics(), "walrelay_records_total", `outcome="set_aside"`) == 2, nil
	})
	for range 2 {
		b.waitAside(p, "public.k", `"ext"`)
		if code, body := p.Admin().Get("/readyz"); code != 503 || !strings.Contains(body, "public.k") {
			t.Errorf("/readyz: %d %s", code, body)
		}
		b.stop(p)
		p = b.stream()
	}
	b.pg.Exec(`DELETE FROM k WHERE id = 1; ALTER TABLE k RENAME other TO ext`)
	b.waitNoAside(p)
	b.waitReread(p, "public.k", 1)
	if code, body := p.Admin().Get("/readyz"); code != 200 {
		t.Errorf("/readyz afterwards: %d %s", code, body)
	}
	b.stop(p)
}

// The stream contains a table that no survey has seen. It is set aside before any of its rows are sent.
func TestATenantThatTheStreamBringsFirstDoesNotShareKeys(t *testing.T) {
	t.Parallel()
	b := newSnapshotFixture(t, `CREATE SCHEMA t1; CREATE TABLE t1.o (id int PRIMARY KEY); CREATE SCHEMA t2; CREATE PUBLICATION every FOR ALL TABLES WITH (publish_via_partition_root = true)`)
	b.set("source.publication-mode", "existing")
	b.set("source.publication", "every")
	b.set("topics.table", "{prefix}.{table}")
	p := b.stream()
	b.pg.Exec(`INSERT INTO t1.o VALUES (1)`)
	b.waitCaughtUp(p)
	b.pg.Exec(`CREATE TABLE t2.o (id int PRIMARY KEY); INSERT INTO t2.o VALUES (1); INSERT INTO t1.o VALUES (2)`)
	b.waitAside(p, "t2.o", "the same key")
	for _, r := range b.topicRecords(b.deliveredLog(p), b.name+".o") {
		if !strings.Contains(string(r.Value), `"schema":"t1"`) {
			t.Errorf("a record of another table: %s", r.Value)
		}
	}
	b.stop(p)
}

// Only the WAL shows that a hidden column was briefly renamed, so only its position explains the rows from that time.
func TestAHiddenColumnWithAnotherNameForAMomentDoesNotLeak(t *testing.T) {
	t.Parallel()
	b := newMembersFixture(t, `CREATE TABLE users (id int PRIMARY KEY, email text); CREATE TABLE orders (id int PRIMARY KEY); INSERT INTO users VALUES (1, 'x')`)
	b.set("source.columns", yamlMap{"public.users": yamlMap{"mask": yamlMap{"email": "sha256"}}})
	p := b.stream()
	b.pg.Exec(`BEGIN; ALTER TABLE users RENAME email TO mail; INSERT INTO users VALUES (2, '` + secretText + `'); ALTER TABLE users RENAME mail TO email; COMMIT`)
	b.pg.Exec(`INSERT INTO orders VALUES (1)`)
	b.wantIDs("orders", []int{1})
	want := `c {"id":2} null {"id":2,"mail":"` + sha(secretText) + `"}`
	if rows := b.rowTexts(b.deliveredLog(p), "users"); len(rows) != 2 || rows[0] != want {
		t.Errorf("records: %q, want the snapshot's and %s", rows, want)
	}
	b.expectNoLeak(true, []*harness.Proc{p}, secretText)
	b.stop(p)
}

// The usual way to change a column's type without a lock: the old one gets another name, and a new
// one takes its place.
func TestAHiddenColumnWhoseNameAnotherOneTakesStaysHidden(t *testing.T) {
	t.Parallel()
	b := newSnapshotFixture(t, `CREATE TABLE users (id int PRIMARY KEY, email text); INSERT INTO users VALUES (1, 'x')`)
	b.set("source.columns", yamlMap{"public.users": yamlMap{"mask": yamlMap{"email": "sha256"}}})
	p := b.stream()
	b.waitCaughtUp(p) // the checkpoint has the end of the read, so the restart after the rename does not resume it
	b.pg.Exec(`INSERT INTO users VALUES (2, '` + secretText + `')`)
	b.pg.Exec(`BEGIN; ALTER TABLE users RENAME email TO email_old; ALTER TABLE users ADD email text; COMMIT`)
	b.pg.Exec(`INSERT INTO users VALUES (3, '` + secretText + `', '` + secretText + `')`)
	log := b.deliveredLog(p)
	b.wantOps(log, "users", 2, 3, "c")
	b.expectNoLeak(true, []*harness.Proc{p}, secretText)
	b.stop(p)
}

func TestATableWithoutAKeyIsCapturedWithTheAdvisedPrimaryKey(t *testing.T) {
	t.Parallel()
	b := newSnapshotFixture(t, `CREATE TABLE orders (id int PRIMARY KEY)`)
	b.set("source.tables", []string{"public.*"})
	p := b.stream()
	b.pg.Exec(`CREATE TABLE keyless AS SELECT 1 AS id`)
	b.waitAside(p, "public.keyless", "add a primary key")
	b.pg.Exec(`ALTER TABLE keyless ADD PRIMARY KEY (id)`)
	b.waitNoAside(p)
	b.waitTable(p, "public.keyless", allRows)
}
