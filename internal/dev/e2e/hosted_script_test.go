package e2e

import (
	"fmt"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/internal/dev/hosting"
)

// renter is a newUser in a restricted world. Its tables belong to a third role.
type renter struct {
	*newUser
	*harness.World
	app string
}

func startRenter(t *testing.T, options ...harness.PGOption) *renter {
	w := harness.Restricted(t, options...)
	r := &renter{&newUser{t: t, pg: w.PG, dir: t.TempDir()}, w, "app_" + w.PG.Name}
	w.SQL(fmt.Sprintf("CREATE ROLE %s; GRANT CREATE ON SCHEMA public TO %[1]s", r.app))
	r.asApp(`CREATE TABLE orders (id int PRIMARY KEY, note text); INSERT INTO orders VALUES (1, 'a');
CREATE TABLE outbox (id serial PRIMARY KEY, aggregate_id text, event_type text, payload jsonb, published_at timestamptz);
INSERT INTO outbox (aggregate_id, event_type, payload) VALUES ('1', 'paid', '{}')`)
	return r
}

func (r *renter) asApp(sql string) { r.PG.Exec("SET LOCAL ROLE " + r.app + "; " + sql) }

// markedOutbox is the end of a renter's usual file.
const markedOutbox = "topics: {partitions: 1}\noutbox: [{table: public.outbox, after: mark, topic: '{prefix}.events'}]"

// use writes the file that commands find without -c, and returns its text.
func (r *renter) use(config string) string {
	r.write("walrelay.yaml", config)
	return config
}

func TestTheScriptNeedsNoSuperuserAndSurvivesEveryInterruption(t *testing.T) {
	t.Parallel()
	harness.EachMajor(t, func(t *testing.T, major int) {
		r := startRenter(t, harness.Major(major))
		r.asApp(`CREATE TABLE "key$$less" (a int)`)
		r.use(r.Config(markedOutbox))
		r.KafkaScript(r.sh(3, "walrelay check --fix=kafka"))
		statements := hosting.Statements(r.sh(3, "walrelay check --fix=sql --new-tables=function"))
		for i := range statements {
			r.SQL(strings.Join(statements[:i+1], ""))
		}
		r.asApp("CREATE TABLE later (id int PRIMARY KEY); INSERT INTO later VALUES (1)")
		r.sh(0, "walrelay check; walrelay run --until-caught-up; walrelay verify", "public.later: equal: 1 rows")
	})
}

func TestCheckFindsAPublicationWithTheWrongOwner(t *testing.T) {
	t.Parallel()
	r := startRenter(t)
	r.SQL(fmt.Sprintf(`CREATE PUBLICATION theirs; CREATE PUBLICATION walrelay_%s;
COMMENT ON PUBLICATION walrelay_%[1]s IS 'managed by walrelay connector "%[1]s", slot "walrelay_%[1]s"'`, r.Name))
	r.use(r.Config("  publication: theirs"))
	if strings.Contains(r.sh(3, "walrelay check --fix=sql"), "\n"+`ALTER PUBLICATION "theirs" OWNER`) {
		t.Error("the script takes the publication of another program")
	}
	config := r.use(r.Config(markedOutbox))
	r.sh(3, "walrelay check", "belongs to role "+r.Admin)
	r.SetUp(config)
	r.sh(0, "walrelay run --until-caught-up")
	r.SQL(fmt.Sprintf("ALTER PUBLICATION walrelay_%s OWNER TO CURRENT_USER; REVOKE CREATE ON DATABASE %s FROM %s",
		r.Name, r.PG.Name, r.Role))
	r.sh(3, "walrelay check", "belongs to role "+r.Admin)
	r.SetUp(config)
}

func TestTheScriptOfASuperuserAllowsTheFasterCatchUp(t *testing.T) {
	t.Parallel()
	r := startRenter(t, harness.Major(max(15, harness.DefaultMajor(t))))
	r.SetUp(r.use(r.Config("")))
	r.PG.Exec(r.sh(0, "walrelay check --fix=sql", "may not set temp_file_limit"))
	if strings.Contains(r.sh(0, "walrelay check"), "temp_file_limit") {
		t.Error("the warning stays")
	}
}

// On Amazon RDS, a member of rds_iam cannot log in with a password.
func TestTheScriptDoesNotPassIAMLoginsOnToTheAdministrator(t *testing.T) {
	t.Parallel()
	r := startRenter(t)
	r.PG.Exec("CREATE ROLE rds_iam ROLE " + r.Role)
	defer r.PG.Exec("DROP ROLE rds_iam")
	r.use(r.Config(""))
	script := r.sh(3, "walrelay check --fix=sql")
	if err := r.TrySQL(script); err == nil || !strings.Contains(err.Error(), "as a member of "+r.Role) {
		t.Fatalf("the script ends with %v", err)
	}
	r.PG.Exec("GRANT rds_iam TO " + r.Admin)
	r.SQL(script)
}

// The table must move to the publication of inserts, which the role may not do.
//
//test:extended
func TestTheScriptTurnsACapturedTableOfAnotherOwnerIntoAnOutbox(t *testing.T) {
	t.Parallel()
	const event = `INSERT INTO outbox (aggregate_id, event_type, payload) VALUES ('1', 'paid', '{}')`
	r := startRenter(t)
	r.SetUp(r.use(r.Config("topics: {partitions: 1}")))
	r.sh(0, "walrelay run --until-caught-up")
	r.asApp(event)

	r.use(r.Config(markedOutbox))
	r.SQL(r.sh(3, "walrelay check --fix=sql"))
	r.asApp(event)
	r.sh(0, "walrelay check; walrelay run --until-caught-up")
	r.asApp(event)
	r.sh(0, "walrelay run --until-caught-up; walrelay verify --table public.outbox", "public.outbox: equal: 4 rows")
	if unmarked := r.PG.Value("SELECT count(*) FROM outbox WHERE published_at IS NULL"); unmarked != "0" {
		t.Errorf("%s rows are not marked", unmarked)
	}
}

//test:extended
func TestOneScriptPublishesAFilteredTableInASchemaThatTheRoleMayNotUse(t *testing.T) {
	t.Parallel()
	r := startRenter(t, harness.Major(max(15, harness.DefaultMajor(t))))
	r.PG.Exec("CREATE SCHEMA s AUTHORIZATION " + r.app)
	r.asApp(`CREATE TYPE s.size AS ENUM ('big');
CREATE TABLE s.docks (id int PRIMARY KEY, gone int, is_test bool, size s.size); ALTER TABLE s.docks DROP gone;
INSERT INTO s.docks VALUES (1, false), (2, true)`)
	r.use(r.Config("  tables: [s.docks]\n  rows: {s.docks: NOT is_test}"))
	r.sh(3, "walrelay check", "outside its replica identity")

	r.asApp("ALTER TABLE s.docks REPLICA IDENTITY FULL")
	r.KafkaScript(r.sh(3, "walrelay check --fix=kafka"))
	r.SQL(r.sh(3, "walrelay check --fix=sql"))
	r.sh(0, "walrelay check; walrelay run --until-caught-up; walrelay verify", "s.docks: equal: 1 rows")
}
