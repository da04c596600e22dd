package e2e

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walrelay/walrelay/internal/dev/harness"
)

func TestInitPrintsTheNextStepsAndTheirScriptIsShort(t *testing.T) {
	t.Parallel()
	u, k := startNewUser(t), harness.Kafka(t)
	u.pg.Exec("CREATE ROLE " + u.role + ` LOGIN PASSWORD 'secret'; CREATE SCHEMA other; CREATE TABLE other.t ();
CREATE TABLE "it's; $$ a\" (id int PRIMARY KEY, password text);
CREATE TABLE tree (id int PRIMARY KEY) PARTITION BY LIST (id); CREATE TABLE leaf PARTITION OF tree DEFAULT;
ALTER TABLE outbox ADD created_at timestamptz NOT NULL DEFAULT now();
UPDATE outbox SET aggregate_type = '` + k.Unique() + "'")
	for i := range 36 {
		u.pg.Exec(fmt.Sprintf("CREATE TABLE t%d (id int PRIMARY KEY)", i))
	}
	start := "walrelay init 2>&1 --dsn '" + u.dsn + "' --name " + k.Unique() + " --brokers " + k.Brokers()[0]
	greeting := u.sh(3, start+" -o c.yaml", "selected:  40 tables")
	for _, text := range []string{greeting, u.sh(3, start+" -o events.yaml --tables none", "selected:  1 table")} {
		if strings.Contains(text, "problem") || strings.Count(text, "\n") > 30 {
			t.Error("init speaks of problems, or needs more than a screen")
		}
	}
	var commands []string
	for _, m := range regexp.MustCompile(`(?m)^ {5}(\S.*)`).FindAllStringSubmatch(greeting, -1) {
		commands = append(commands, m[1])
	}
	if len(commands) != 4 {
		t.Fatalf("got the commands %q", commands)
	}

	u.sh(3, commands[0])
	script := u.sh(0, "tee fix.sql < c.yaml.sql")
	summary, _, _ := strings.Cut(script, "\n\n")
	for _, text := range []string{"replication slots", "CREATE on", "SELECT on 40 tables", "the guard", "SECURITY DEFINER"} {
		if !strings.Contains(summary, text) {
			t.Errorf("the summary lacks %q", text)
		}
	}
	unguarded := u.sh(3, "{ cat c.yaml; echo '"+withoutGuard+"'; } > plain.yaml; walrelay check -c plain.yaml --fix=sql")
	if strings.Contains(unguarded, "SECURITY DEFINER") || strings.Count(unguarded, "\n") > 90+40 {
		t.Error("without the guard, the script has a function, or more than 90 lines and one for each table")
	}
	optional := u.sh(3, "walrelay check -c plain.yaml --fix=sql --new-tables=function")
	if summary, _, _ = strings.Cut(optional, "\n\n"); !strings.Contains(summary, "SECURITY DEFINER") {
		t.Error("the optional script's summary does not name its SECURITY DEFINER function")
	}
	if long := regexp.MustCompile(`.{121,}`).FindString(script + optional); long != "" {
		t.Errorf("a line is too long: %s", long)
	}
	admin, err := pgconn.ParseConfig(u.pg.DSN())
	u.must(err)
	u.applyWithPsql("PGPASSWORD='" + admin.Password + "' " + commands[1])
	u.pg.Exec(script) // a second time, and as one query
	u.pg.WaitValue("40 SELECT", "SELECT count(*) || ' ' || string_agg(DISTINCT privilege_type, ',') "+
		"FROM information_schema.table_privileges WHERE grantee = '"+u.role+"'")
	u.sh(0, `echo "admin: {listen: ''}" >> c.yaml; `+commands[2]+"; "+commands[3]+" --until-caught-up")
	k.WaitCommitted(t, k.Unique()+".public.orders", 1)

	u.pg.Exec("CREATE TABLE keyless (a int)")
	u.sh(3, start+" -o again.yaml", "problem  tables     table public.keyless: no primary key",
		"the script runs\n", `  ALTER TABLE "public"."keyless" REPLICA IDENTITY FULL;`+"\n", "or exclude", "Review the problems")
}
