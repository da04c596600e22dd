package e2e

import (
	"fmt"
	"net/url"
	"testing"

	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

// The stream lacks the events of an outbox that is set aside before it was ever published.
//
//test:extended
func TestEventsOfAnOutboxThatWasSetAsideFromTheStartAreReported(t *testing.T) {
	t.Parallel()
	for _, restart := range []bool{false, true} {
		t.Run(fmt.Sprintf("restart=%t", restart), func(t *testing.T) {
			t.Parallel()
			c := newScenario(t)
			role := "role_" + c.name
			c.pg.Exec(fmt.Sprintf(`CREATE ROLE %s LOGIN REPLICATION PASSWORD 'x'; GRANT CREATE ON DATABASE %s TO %[1]s;
				CREATE TABLE t (id int PRIMARY KEY); ALTER TABLE t OWNER TO %[1]s`, role, c.pg.Name))
			dsn, err := url.Parse(c.pg.DSN())
			if err != nil {
				t.Fatal(err)
			}
			dsn.User = url.UserPassword(role, "x")
			c.set(yamlMap{"source": yamlMap{"dsn": dsn.String()}, "snapshot": yamlMap{"mode": "initial"}})
			c.catchUp()

			var entries []yamlMap
			for table, snapshot := range map[string]string{
				"unread": "none", "idle": "none", "prompt": "none", "deleted": "all", "kept": "all",
			} {
				c.pg.Exec(fmt.Sprintf(`CREATE TABLE %s (id serial PRIMARY KEY, type text DEFAULT 'e',
					payload text DEFAULT 'p'); GRANT SELECT ON %[1]s TO %s`, table, role))
				topic := c.name + "." + table
				entries = append(entries, yamlMap{"table": "public." + table, "topic": topic, "snapshot": snapshot})
			}
			c.pg.Exec("INSERT INTO prompt DEFAULT VALUES; INSERT INTO kept DEFAULT VALUES")
			c.pg.Exec("ALTER TABLE prompt OWNER TO " + role)
			c.set(yamlMap{"outbox": entries})
			if restart {
				c.catchUp()
				c.catchUp()
			} else {
				c.start()
			}
			aside := c.proc.WaitLog(harness.DefaultTimeout, harness.Message(logmsg.TableSetAside))
			if aside.Fields["captured_before"] != true {
				t.Errorf("an outbox that was never published leaves the connector ready: %s", aside.Raw)
			}
			c.pg.Exec(`INSERT INTO unread DEFAULT VALUES; INSERT INTO kept DEFAULT VALUES;
				INSERT INTO deleted DEFAULT VALUES; DELETE FROM deleted`)
			c.pg.WaitValue("1", "SELECT pg_stat_get_tuples_deleted('deleted'::regclass)")
			c.pg.Exec(fmt.Sprintf(`ALTER TABLE unread OWNER TO %s; ALTER TABLE idle OWNER TO %[1]s;
				ALTER TABLE deleted OWNER TO %[1]s; ALTER TABLE kept OWNER TO %[1]s`, role))
			if !restart {
				c.proc.WaitLog(harness.DefaultTimeout, harness.Message(logmsg.OutboxEventsMissed))
				c.waitDelivered()
				c.stop()
			}
			c.catchUp()

			members := c.checkpoint().Members
			for table, want := range map[string]int{"unread": 1, "deleted": 1, "idle": 0, "prompt": 0, "kept": 0} {
				if m := members["public."+table]; len(m.Marks) != want || m.Entries == nil {
					t.Errorf("%s has the marks %v and the entries %v, want %d marks", table, m.Marks, m.Entries, want)
				}
			}
			if n := len(c.kafka.Committed(t, c.name+".kept")); n != 2 {
				t.Errorf("%d events of the existing rows, want 2", n)
			}
			c.expectOutput("verify --table public.unread", 4, "it was set aside", "walrelay outbox replay")
			c.expectOutput("verify --table public.deleted", 4, "the first events of outbox table public.deleted")

			c.pg.Exec("INSERT INTO unread DEFAULT VALUES")
			c.expectOutput("dismiss events-missed --yes", 0, "public.unread", "public.deleted")
			c.catchUp()
			c.expectOutput("verify --table public.unread --table public.deleted", 0)
			if n := len(c.kafka.Committed(t, c.name+".unread")); n != 1 {
				t.Errorf("%d events after the remedy, want 1", n)
			}
		})
	}
}
