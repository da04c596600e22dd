package e2e

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"

	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

// senders is a database with the README's role, and brokers on which each connector has only its printed ACLs.
type senders struct{ *newUser }

func startSenders(t *testing.T) senders {
	u := startNewUser(t)
	u.fakeKafka(kfake.EnableSASL(), kfake.EnableACLs(), kfake.Superuser("PLAIN", "admin", "a"),
		kfake.User("PLAIN", "one", "w"), kfake.User("PLAIN", "two", "w"))
	u.pg.Exec("CREATE ROLE " + u.role + " LOGIN PASSWORD 'secret'")
	return senders{u}
}

// setUp writes NAME.yaml, and runs its scripts.
func (u senders) setUp(name, source, entry string) {
	u.t.Helper()
	u.setUpWith(name, source, "outbox: [{table: public.outbox, after: mark"+entry+"}]")
}

func (u senders) setUpWith(name, source, sections string) {
	u.t.Helper()
	u.configure(name, source, ", sasl: {mechanism: plain, username: "+name+", password: w}", sections)
	u.sh(0, `sed "s/listen: ''/listen: '127.0.0.1:0'/" c.yaml > `+name+".yaml")
	u.pg.Exec(u.sh(0, "walrelay check -c c.yaml --fix=sql || [ $? = 3 ]"))
	u.grantACLs(u.sh(0, "walrelay check -c c.yaml --fix=kafka || [ $? = 3 ]"))
}

func (u senders) run(code int, name string, texts ...string) {
	u.t.Helper()
	u.sh(code, "walrelay run --until-caught-up -c "+name+".yaml", texts...)
}

// forgetRoutes leaves the comment of release 0.8.0.
func (u senders) forgetRoutes() {
	u.pg.Exec(`COMMENT ON PUBLICATION walrelay_one_insert IS 'managed by walrelay connector "one", slot "walrelay_one"'`)
}

const onlyEvents = ", tables: []"

func TestASecondSenderIsRefusedUntilARemedyIsApplied(t *testing.T) {
	t.Parallel()
	otherTopics := func(u senders) { u.setUp("two", onlyEvents, `, topic: "{prefix}.events"`) }
	for name, remedy := range map[string]func(senders){
		"other topics": otherTopics,
		"move":         func(u senders) { u.pg.Exec("ALTER PUBLICATION walrelay_one_insert DROP TABLE outbox") },
		"reset": func(u senders) {
			u.grantACLs("kafka-acls.sh --allow-principal User:one --operation Delete --topic _walrelay.one")
			u.sh(0, "walrelay reset --yes -c one.yaml")
		},
		"older release": func(u senders) {
			u.forgetRoutes()
			u.run(4, "two", "connector one may also send")
			u.grantACLs("kafka-acls.sh --allow-principal User:two --operation Read --operation Describe --topic _walrelay.one")
			u.run(4, "two", "connector one also sends")
			otherTopics(u)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			u := startSenders(t)
			u.setUp("one", onlyEvents, "")
			u.setUp("two", onlyEvents, "")
			u.sh(0, "walrelay check -c one.yaml", "connector two has no slot, but is set up to send")
			u.run(0, "one")
			u.sh(3, "walrelay check -c two.yaml", "connector one also sends outbox public.outbox to outbox.event.*")
			u.run(4, "two", "connector one also sends", "{prefix}.events")
			u.pg.WaitValue("0", "SELECT count(*) FROM pg_replication_slots WHERE slot_name = 'walrelay_two'")
			remedy(u)
			u.run(0, "two")
			u.sh(0, "walrelay check -c two.yaml")
		})
	}
}

//test:extended
func TestKeptRowsAreNotSentAgainByTheConnectorThatTakesOver(t *testing.T) {
	t.Parallel()
	u := startSenders(t)
	u.setUpWith("one", "", "outbox: [{table: public.outbox}]")
	u.run(0, "one")
	u.setUp("one", "", "")
	u.run(0, "one")
	u.pg.Exec("ALTER PUBLICATION walrelay_one_insert DROP TABLE outbox")
	u.setUp("two", onlyEvents, "")
	u.run(4, "two", "connector one has sent outbox public.outbox", "snapshot: none")
	u.setUpWith("one", ", tables: [public.orders]", "")
	u.run(0, "one")
	u.run(4, "two", "connector one has sent outbox public.outbox")
	u.setUp("two", onlyEvents, ", snapshot: none")
	u.run(0, "two")
	u.run(0, "one")
	u.pg.WaitValue("0", "SELECT count(*) FROM pg_description WHERE description LIKE '%walrelay sends%former%'")
}

//test:extended
func TestAConnectorThatCopiesAPartitionedOutboxIsNoSender(t *testing.T) {
	t.Parallel()
	u := startSenders(t)
	u.pg.Exec(`CREATE TABLE next (LIKE outbox INCLUDING ALL) PARTITION BY RANGE (id); DROP TABLE outbox;
ALTER TABLE next RENAME TO outbox; CREATE TABLE part PARTITION OF outbox DEFAULT`)
	u.setUpWith("one", "", "")
	u.run(0, "one")
	u.setUp("two", onlyEvents, "")
	u.run(0, "two")
}

//test:extended
func TestPollingAndStreamingDoNotSendOneOutbox(t *testing.T) {
	t.Parallel()
	u := startSenders(t)
	u.setUp("one", ", mode: polling", "")
	poller := harness.Start(t, u.sh(0, "cat one.yaml"))
	u.pg.WaitValue("1", "SELECT count(published_at) FROM outbox")
	u.setUp("two", ", mode: polling", "")
	u.sh(0, "walrelay check -c two.yaml")
	u.sh(2, u.initCommand("--for events"), "connector one has outboxes already")
	u.setUp("two", onlyEvents, "")
	u.run(4, "two", "connector one also sends")
	poller.Term()
	poller.Wait(longTimeout)
	u.run(0, "two")
	u.sh(3, "walrelay check -c one.yaml", "connector two also sends")
	u.sh(0, "sed 's/^name: one/name: three/' one.yaml > three.yaml")
	u.run(4, "three", "connector two also sends")
}

//test:extended
func TestAPairOfSendersContinuesWithAProblem(t *testing.T) {
	t.Parallel()
	u := startSenders(t)
	u.setUp("one", onlyEvents, "")
	u.run(0, "one")
	u.setUp("two", onlyEvents, ", topic: other")
	u.run(0, "two")
	u.setUp("two", onlyEvents, "")
	u.run(0, "two")
	admin := harness.Start(t, u.sh(0, "cat one.yaml")).Admin()
	waitProblem := func(want bool) {
		harness.WaitFor(t, "the problem to come or go", longTimeout, func() (bool, error) {
			return strings.Contains(u.sh(0, "curl -s --noproxy '*' "+admin.Addr+"/readyz"), "two also sends") == want, nil
		})
	}
	waitProblem(true)
	u.pg.Exec("ALTER PUBLICATION walrelay_two_insert DROP TABLE outbox")
	waitProblem(false)
}

func TestEventsWaitWhileASecondSenderRuns(t *testing.T) {
	t.Parallel()
	u := startSenders(t)
	u.setUp("one", onlyEvents, "")
	u.run(0, "one")
	u.setUp("two", onlyEvents, ", topic: other")
	u.run(0, "two")
	u.setUp("two", onlyEvents, "")
	two := harness.Start(t, u.sh(0, "cat two.yaml"))
	waitStreaming(two)
	one := harness.Start(t, u.sh(0, "cat one.yaml"))
	u.pg.Exec(`INSERT INTO outbox VALUES (2, 'order', '1', '[2]')`)
	waitStatus := func(waits bool) (status string) {
		harness.WaitFor(t, "the wait to begin or end", longTimeout, func() (bool, error) {
			_, status = one.Admin().Get("/status")
			return strings.Contains(status, `"`+string(problem.EventWaits)+`"`) == waits, nil
		})
		return status
	}
	if status := waitStatus(true); !strings.Contains(status, "outbox-has-other-sender under accept") {
		t.Errorf("the status is: %s", status)
	}
	two.Term()
	two.Wait(longTimeout)
	waitStatus(false)
}

func TestInitTakesNeitherTheNameNorTheOutboxOfAnotherConnector(t *testing.T) {
	t.Parallel()
	u := startNewUser(t)
	u.fakeKafka()
	u.pg.Exec("CREATE ROLE " + u.role + ` LOGIN PASSWORD 'secret'; CREATE SCHEMA ext;
CREATE TABLE ext.template_public_outbox (LIKE outbox)`)
	const withoutOutbox = "cat c.yaml; ! grep ^outbox: c.yaml"
	u.sh(3, u.initCommand("--outbox none"))
	u.sh(0, withoutOutbox, `"!public.outbox"`)
	u.sh(3, u.initCommand("--tables none"))
	u.pg.Exec(u.sh(3, "walrelay check -c c.yaml --fix=sql"))
	u.sh(0, u.initCommand("--tables none"), "exists already") // it replaces that connector's own file
	u.sh(0, "cat c.yaml; ! grep template c.yaml && rm c.yaml", `name: "`+u.pg.Name+`"`, `table: "public.outbox"`)
	u.sh(3, u.initCommand(""), "has outboxes already")
	u.sh(0, withoutOutbox, `name: "`+u.pg.Name+`-2"`, `"!public.outbox"`)
}

//test:extended
func TestTheScriptsOfTwoConnectorsRunInEitherOrder(t *testing.T) {
	t.Parallel()
	for _, order := range [][]string{{"events", "tables"}, {"tables", "events"}} {
		t.Run(order[0], func(t *testing.T) {
			t.Parallel()
			u := startSenders(t)
			var sql, acls []string
			for _, job := range order {
				u.sh(3, u.initCommand("--for "+job+" --sasl-mechanism plain --sasl-username one --sasl-password w"))
				u.write(job+".yaml", regexp.MustCompile(`:864\d\n`).ReplaceAllString(u.sh(0, "cat c.yaml"), ":0\n"))
				sql = append(sql, u.sh(3, "walrelay check -c c.yaml --fix=sql --new-tables=function"))
				acls = append(acls, u.sh(3, "walrelay check -c c.yaml --fix=kafka"))
			}
			for i := range order {
				u.pg.Exec(sql[i])
				u.grantACLs(acls[i])
			}
			if n := u.pg.Value("SELECT count(*) FROM pg_event_trigger"); n != "3" {
				t.Errorf("%s event triggers, want the three of one guard", n)
			}
			for _, job := range slices.Backward(order) {
				u.sh(0, "walrelay check -c "+job+".yaml", " guards the ")
				u.run(0, job)
			}
			u.pg.Exec(`ALTER TABLE orders DROP CONSTRAINT orders_pkey; UPDATE orders SET note = 'b';
ALTER TABLE orders ADD PRIMARY KEY (id);
CREATE TABLE next (LIKE outbox INCLUDING ALL); DROP TABLE outbox; ALTER TABLE next RENAME TO outbox`)
			u.pg.Exec("INSERT INTO outbox VALUES (2, 'order', '2', '[2]'); DELETE FROM outbox")
			u.run(0, "events")
			u.run(0, "tables")
			u.grantACLs("kafka-acls.sh --allow-principal User:one --operation Read --topic outbox.event.order")
			if events := u.sh(0, "walrelay tail -c events.yaml -o json outbox.event.order", "[2]"); strings.Count(events, "\n") != 2 {
				t.Error("want two events")
			}
			u.sh(0, "walrelay verify -c tables.yaml", "public.orders: equal")
		})
	}
}

func TestCheckWarnsAboutAGuardWithoutRights(t *testing.T) {
	t.Parallel()
	u := startSenders(t)
	u.setUp("one", onlyEvents, "")
	u.pg.Exec("DROP SCHEMA walrelay_admin CASCADE")
	const script = "walrelay check -c c.yaml --fix=sql"
	admin := u.role + "_admin" // like a service's administrator, who may create event triggers
	u.pg.Exec("CREATE ROLE " + admin + " SUPERUSER; ALTER TABLE outbox OWNER TO " + admin + "; SET ROLE " + admin + ";\n" +
		u.sh(0, script) + "RESET ROLE; ALTER ROLE " + admin + " NOSUPERUSER")
	u.sh(0, "walrelay check -c c.yaml", "its owner lacks the rights of role "+u.role)
	u.pg.Exec("ALTER SCHEMA walrelay_admin OWNER TO CURRENT_USER;\n" + u.sh(0, script))
	u.sh(0, "walrelay check -c c.yaml", " guards the ")
}

//test:extended
func TestTheGuardEndsItsPartForAnOutboxThatHasMoved(t *testing.T) {
	t.Parallel()
	u := startSenders(t)
	u.setUp("one", "", "")
	u.configure("one", ", tables: [public.orders]", ", sasl: {mechanism: plain, username: one, password: w}", "")
	u.sh(0, "walrelay check -c c.yaml || [ $? = 3 ]", "for other outbox entries")
	u.setUpWith("one", ", tables: [public.orders]", "")
	u.pg.WaitValue("0", "SELECT count(*) FROM pg_event_trigger WHERE evtname LIKE '%outbox'")
	u.sh(0, "walrelay check -c c.yaml", "guards the replica identities")
}

func TestResetLeavesALivingConnectorAlone(t *testing.T) {
	t.Parallel()
	u := startSenders(t)
	u.setUp("one", onlyEvents, "")
	u.grantACLs("kafka-acls.sh --allow-principal User:one --operation Delete --topic _walrelay.one")
	file := strings.Replace(u.sh(0, "cat one.yaml"), ", after: mark", "", 1) + "\ndead-letter: {events: wait}\n"
	u.write("staging.yaml", strings.Replace(file, u.dsn, harness.Postgres(t, harness.Dedicated()).DSN(), 1))
	u.run(0, "one")
	production := harness.Start(t, file)
	waitStreaming(production)
	u.sh(4, "walrelay reset --yes -c staging.yaml", "connector one is running")

	u.pg.Exec("INSERT INTO outbox VALUES (2, 'no topic!', '2', '{}')")
	u.pg.WaitValue("0", "SELECT count(active_pid) FROM pg_replication_slots WHERE slot_name = 'walrelay_one'")
	for range 3 { // the pauses between its attempts grow
		u.sh(4, "walrelay reset --yes -c staging.yaml", "connector one is running")
		u.sh(4, "walrelay reset --yes -c one.yaml", "is running")
	}
	production.Term()
	production.Wait(longTimeout)
	u.sh(0, "walrelay reset --yes -c one.yaml", "removed slot")
}
