package e2e

import (
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/command/check"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

const (
	withoutGuard = "accept: [guard-not-set-up]\n"
	// guardObjectsSQL counts the event triggers and the guard's schema.
	guardObjectsSQL = `SELECT (SELECT count(*) FROM pg_event_trigger) || ' ' || count(*)
FROM pg_namespace WHERE nspname = 'walrelay_admin'`
	replaceOutboxSQL = "CREATE TABLE next (LIKE outbox INCLUDING ALL); DROP TABLE outbox; ALTER TABLE next RENAME TO outbox;"
)

// No connector runs during the migrations, so only the guard can keep the write and the event.
//
//test:quick
func TestTheUsualScriptProtectsWritesAndEventsInMigrations(t *testing.T) {
	t.Parallel()
	u, name, records, fix := startWithScript(t)
	u.configure(name, ", tables: [public.orders]", "", "outbox: [{table: public.outbox, topic: '{prefix}.e', snapshot: none}]")
	fix()
	const run = "walrelay run -c c.yaml --until-caught-up"
	u.sh(0, run+"; walrelay check -c c.yaml --fix=sql --guard", "this script changes nothing")
	u.pg.Exec("ALTER TABLE orders DROP CONSTRAINT orders_pkey; UPDATE orders SET note = 'b'; ALTER TABLE orders ADD PRIMARY KEY (id)")
	u.pg.Exec(replaceOutboxSQL)
	u.pg.Exec("INSERT INTO outbox VALUES (2, 'order', '2', '{}'); DELETE FROM outbox")
	u.sh(0, run)
	if got := records("e"); got != 1 {
		t.Errorf("got %d events of the new outbox, want 1", got)
	}
}

func TestAnAdministratorWithoutEventTriggersGetsAWarningThatTheFileCanAccept(t *testing.T) {
	t.Parallel()
	r := startRenter(t)
	config := r.use(r.Config(markedOutbox))
	r.SetUp(config)
	r.PG.WaitValue("0 0", guardObjectsSQL)
	if got := r.findings(0, "")["guard-not-set-up"].Status; got != check.Warning {
		t.Errorf("the missing guard is a %q", got)
	}
	r.sh(3, "walrelay check --fix=sql --guard", "CREATE EVENT TRIGGER")
	waitRisks(t, harness.Start(t, config), nil, "guard-not-set-up:")

	// A deploy job runs the script line by line, and its administrator has given up the membership.
	r.SQL("REVOKE " + r.Role + " FROM CURRENT_USER")
	script := r.sh(0, "walrelay check --fix=sql")
	for line := range strings.Lines(script) {
		r.SQL(line)
	}
	r.PG.WaitValue("0 0", guardObjectsSQL)
	r.PG.WaitValue("no", "SELECT CASE WHEN pg_has_role('"+r.Admin+"', '"+r.Role+"', 'USAGE') THEN 'yes' ELSE 'no' END")

	r.use(r.Config(markedOutbox + "\n" + withoutGuard))
	if out := r.sh(0, "walrelay check -v; walrelay check --fix=sql; walrelay check --fix=sql --guard"); strings.Contains(out, "guard") {
		t.Error("check speaks of a guard that the file has declined")
	}

	r.PG.Exec(script)
	r.requireIDs(r.findings(0, ""), "guard-protects-identities")
	r.PG.Exec("ALTER EVENT TRIGGER walrelay_" + r.Name + "_guard DISABLE")
	outdated := r.findings(0, "")["guard-outdated"]
	_, removal, found := strings.Cut(outdated.Remedy, "remove it: ")
	if !found || outdated.Fix != "" {
		t.Fatalf("a declined guard that is outdated has the finding %+v", outdated)
	}
	r.PG.Exec(removal)
	r.requireIDs(r.findings(0, ""), "-guard-outdated", "-guard-not-set-up")
}

func TestAConnectorThatPublishesNoTableNeedsNoGuard(t *testing.T) {
	t.Parallel()
	u, name, _, _ := startWithScript(t)
	u.configure(name, onlyEvents, "", "outbox: [{message-prefix: events, topic: '{prefix}.e'}]")
	u.requireIDs(u.findings(3, "-c c.yaml"), "role-lacks-replication", "-guard-not-set-up")
	u.configure(name, ", mode: polling", "", "outbox: [{table: public.outbox, after: mark, topic: '{prefix}.e'}]")
	u.requireIDs(u.findings(3, "-c c.yaml --guard"), "postgres-reachable", "-guard-not-set-up")
}

// Rails writes the application's structure.sql with pg_dump. The set-up has the guard, as a dump of production does.
func TestDevHasTheGuardAndHidesItFromDumps(t *testing.T) {
	t.Parallel()
	u := newDeveloper(t)
	u.writePair()
	u.write("schema.sql", "CREATE TABLE outbox"+devOutbox+"CREATE TABLE users (id int PRIMARY KEY)")
	// pg_dump leaves out the members of plpgsql. The installed one may be too old for the server.
	u.write("job.sh", `psql -XAt -v ON_ERROR_STOP=1 <<'SQL'
BEGIN; ALTER TABLE users DROP CONSTRAINT users_pkey; DELETE FROM users; ROLLBACK;
SELECT count(*) || ' objects, dumped: ' || count(*) FILTER (WHERE NOT EXISTS (
         SELECT FROM pg_depend WHERE classid = o.class AND objid = o.oid AND deptype = 'e'))
  FROM (SELECT tableoid, oid FROM pg_event_trigger WHERE evtname <> 'walrelay_dev'
        UNION SELECT tableoid, oid FROM pg_namespace WHERE nspname = 'walrelay_admin'
        UNION SELECT tableoid, oid FROM pg_proc WHERE pronamespace = to_regnamespace('walrelay_admin')) o (class, oid);
SQL`)
	for _, more := range []string{"", " && walrelay check --fix=sql --guard | psql -v ON_ERROR_STOP=1"} {
		u.sh(0, withWalrelayInPath+"walrelay dev -c shop-events.yaml shop.yaml "+
			"--setup 'psql -v ON_ERROR_STOP=1 -f schema.sql"+more+"' -- sh -e job.sh", "8 objects, dumped: 0")
	}
}
