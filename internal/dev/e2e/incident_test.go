package e2e

import (
	"regexp"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"

	"github.com/walrelay/walrelay/internal/dev/harness"
)

const catchUpCommand = "walrelay run -c c.yaml --until-caught-up"

// startOnCall runs a connector with the README's role. It has the printed ACLs, but none on a line with one of without.
func startOnCall(t *testing.T, without ...string) *newUser {
	u := startNewUser(t)
	u.fakeKafka(kfake.EnableSASL(), kfake.EnableACLs(), kfake.Superuser("PLAIN", "admin", "a"),
		kfake.User("PLAIN", "walrelay", "w"))
	u.pg.Exec("CREATE ROLE " + u.role + " LOGIN PASSWORD 'secret'")
	u.configure("shop", "", ", sasl: {mechanism: plain, username: walrelay, password: w}", "")
	u.pg.Exec(u.sh(3, "walrelay check -c c.yaml --fix=sql"))
	script := u.sh(3, "walrelay check -c c.yaml --fix=kafka")
	for _, text := range without {
		script = regexp.MustCompile(".*"+text+".*").ReplaceAllString(script, "")
	}
	u.grantACLs(script)
	u.sh(0, catchUpCommand)
	p := harness.Start(t, nil, "run", "-c", u.dir+"/c.yaml")
	u.pg.WaitValue("1", "SELECT count(*) FROM pg_replication_slots WHERE slot_name = 'walrelay_shop_anchor' AND NOT active")
	p.Term()
	p.Wait(longTimeout)
	return u
}

// grantAdvised runs a command that is refused, and grants the ACLs that it prints.
func (u *newUser) grantAdvised(command string) {
	lines := regexp.MustCompile(`(?m)^ *kafka-acls.sh .*`).FindAllString(u.sh(4, command+" 2>&1"), -1)
	u.grantACLs(strings.Join(lines, "\n"))
}

func TestFromTailToACleanedReplayWithThePrintedRights(t *testing.T) {
	t.Parallel()
	u := startOnCall(t)
	u.pg.Exec("INSERT INTO outbox VALUES (2)")
	u.sh(0, catchUpCommand)
	u.pg.Exec("INSERT INTO orders VALUES (2)")
	u.sh(0, catchUpCommand)
	line := strings.Fields(u.sh(0, "walrelay tail -c c.yaml orders -n 1"))
	u.sh(0, "walrelay replay -c c.yaml --dry-run --table orders --from-time "+line[0], "would deliver 1 records")
	replay := "walrelay replay -c c.yaml --table orders --from-lsn " + line[1]
	u.sh(2, replay+" --table ordres", "public.ordres matches neither")
	u.sh(2, "walrelay replay -c c.yaml --clean 2 --yes", "replays are: none")

	u.pg.Exec("DROP TABLE orders") // its changes are still in the range
	first, second := u.sh(0, replay, "delivered 1 records"), u.sh(0, replay)
	tail := func(out string) string {
		return "walrelay tail -c c.yaml replay." + strings.Fields(out)[1] + ".public.orders"
	}
	_, clean, _ := strings.Cut(strings.TrimSpace(first), "clean up: ")
	u.sh(2, clean, "not confirmed")
	u.sh(0, tail(first), `{"id":2}`)
	copied := "replay." + strings.Fields(first)[1] + ".copy" // not the first replay's, despite its name
	third := strings.Fields(u.sh(0, replay+" --topic-prefix "+copied))[1]
	u.sh(0, clean+" --yes")
	u.sh(0, "walrelay replay -c c.yaml --yes --clean "+third, "kept "+copied+".public.orders")
	u.sh(0, "walrelay tail -c c.yaml "+copied+".public.orders", `{"id":2}`)
	u.sh(4, tail(first))
	u.sh(0, tail(second), `{"id":2}`)

	u.sh(0, "walrelay reset -c c.yaml --yes", "_walrelay.shop.replay."+strings.Fields(second)[1])
	u.sh(0, "walrelay replay -c c.yaml --yes --clean "+strings.Fields(second)[1])
	u.sh(0, "walrelay tail -c c.yaml shop.public.orders", `{"id":2}`)
}

func TestReplayAndResetAskForTheirACLsBeforeTheyChangeAnything(t *testing.T) {
	t.Parallel()
	u := startOnCall(t, "replay", "Delete")
	replay := "walrelay replay -c c.yaml --from-lsn " + u.pg.Value("SELECT pg_current_wal_insert_lsn()")
	u.pg.Exec("INSERT INTO orders VALUES (2)")
	for _, flags := range []string{"", " --topic-prefix again"} {
		u.grantAdvised(replay + flags + " --dry-run")
		u.sh(0, replay+flags, "delivered 1 records")
	}
	u.grantAdvised("walrelay reset -c c.yaml --yes")
	u.sh(0, catchUpCommand)
	u.sh(0, "walrelay reset -c c.yaml --yes", "kept publication walrelay_shop ", "needs no preparation",
		"\n  DROP PUBLICATION \"walrelay_shop\";\n")
	u.pg.Exec("INSERT INTO orders VALUES (3); DELETE FROM orders WHERE id = 1")
	u.sh(0, catchUpCommand+"; walrelay tail -c c.yaml orders", `read {"id":3}`, `delete {"id":1}`)
}

func TestAConnectorThatCapturesNothingIsNeitherReadyNorCaughtUp(t *testing.T) {
	t.Parallel()
	u := startOnCall(t)
	u.pg.Exec("CREATE TABLE unpublished (id int PRIMARY KEY)")
	u.sh(0, catchUpCommand, "table is set aside") // but the others are captured
	u.pg.Exec("ALTER PUBLICATION walrelay_shop DROP TABLE orders, outbox")
	u.sh(0, "walrelay reset -c c.yaml --yes", "table public.orders would be set aside", "check -c c.yaml --fix")
	u.sh(4, catchUpCommand, "no table is captured")
	u.write("c.yaml", strings.Replace(u.sh(0, "cat c.yaml"), "listen: ''", "listen: '127.0.0.1:0'", 1))
	p := harness.Start(t, nil, "run", "-c", u.dir+"/c.yaml")
	waitStreaming(p)
	status := "walrelay status --addr " + p.Admin().Addr
	u.sh(1, status, "caught up: no")
	u.pg.Exec(u.sh(3, "walrelay check -c c.yaml --fix=sql"))
	harness.WaitFor(t, "the connector to be ready", longTimeout, func() (bool, error) {
		return u.sh(0, status+" >/dev/null 2>&1 || echo unready") == "", nil
	})
}

//test:extended
func TestTheStepsThatSlotDropPrintsContinueTheConnector(t *testing.T) {
	t.Parallel()
	for _, attribute := range []string{"NOSUPERUSER", "SUPERUSER"} { // the publications are kept, or dropped
		t.Run(attribute, func(t *testing.T) {
			t.Parallel()
			u := startOnCall(t)
			u.pg.Exec("ALTER ROLE " + u.role + " " + attribute)
			out := u.sh(0, "walrelay slot drop -c c.yaml --yes 2>&1")
			u.pg.Exec("INSERT INTO orders VALUES (2)")
			u.sh(0, regexp.MustCompile(`walrelay recover .*`).FindString(out)+" --yes")
			u.sh(0, catchUpCommand)
			u.sh(0, "walrelay tail -c c.yaml orders", `{"id":2}`)
		})
	}
}

//test:extended
func TestARoleThatDoesNotOwnThePublicationsIsToldHowToFreeTheWAL(t *testing.T) {
	t.Parallel()
	u := startOnCall(t)
	u.pg.Exec("ALTER PUBLICATION walrelay_shop OWNER TO CURRENT_USER")
	_, sql, _ := strings.Cut(u.sh(1, "walrelay slot drop -c c.yaml --yes 2>&1", "nothing was dropped"), "at once:\n")
	if dropped := u.pg.Query("SET ROLE " + u.role + "; " + sql); len(dropped) != 2 {
		t.Errorf("%d slots were dropped, want 2", len(dropped))
	}
	u.pg.Exec("RESET ROLE")
}

//test:extended
func TestAReplayOfAParentIncludesTheChildrenThatFollowIt(t *testing.T) {
	t.Parallel()
	c := newScenario(t).set(yamlMap{"source": yamlMap{"children": "follow"}})
	c.pg.Exec("CREATE TABLE t (id int PRIMARY KEY); CREATE TABLE child (PRIMARY KEY (id)) INHERITS (t)")
	c.start()
	c.waitAnchor()
	from := c.walEnd().String()
	c.pg.Exec("INSERT INTO t VALUES (1); INSERT INTO child VALUES (2)")
	c.waitDelivered()
	if r := c.mustReplay("--from-lsn", from, "--table", "t"); r.Records != 2 {
		t.Errorf("%d records, want 2", r.Records)
	}
}
