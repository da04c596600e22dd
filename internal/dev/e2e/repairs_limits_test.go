package e2e

import (
	"net/http"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

func TestARereadEndsAtItsFirstIncompatibleRow(t *testing.T) {
	t.Parallel()
	fake := fakeRegistry(t)
	c := newScenario(t).setRegistry(yamlMap{"url": fake.URL(), "on-incompatible": "dead-letter"})
	c.set(yamlMap{"format": yamlMap{"value": "avro"}, "snapshot": yamlMap{"mode": "initial"}})
	c.pg.Exec("CREATE TABLE t (id int PRIMARY KEY, v int); INSERT INTO t SELECT g, g FROM generate_series(1, 50) g")
	c.catchUp()
	fake.Intercept(func(w http.ResponseWriter, r *http.Request) bool { // the fake checks no compatibility
		registers := r.Method == http.MethodPost && strings.HasSuffix(r.URL.Path, "-value/versions")
		if registers {
			http.Error(w, `{"error_code":409,"message":"incompatible"}`, http.StatusConflict)
		}
		return registers
	})
	c.pg.Exec("ALTER TABLE t ALTER v TYPE text")
	c.catchUp()
	if n := len(c.kafka.Committed(t, c.name+".dead-letter")); n != 1 {
		t.Errorf("%d dead letters, want 1", n)
	}
	c.expectOutput("dismiss rows-not-deleted --table public.t --yes", 0, "a re-read would only make dead letters")
}

//test:extended
func TestDeletedFirstEventsOfANewTenantAreReported(t *testing.T) {
	t.Parallel()
	c := newScenario(t).set(yamlMap{
		"snapshot": yamlMap{"mode": "initial"}, "source": yamlMap{"tables": []string{}},
	})
	c.set(yamlMap{"outbox": []yamlMap{{"table": "tenant_*.outbox", "topic": c.name + ".e", "headers-from": "meta"}}})
	create := func(schema string) {
		c.pg.Exec("CREATE SCHEMA " + schema + "; CREATE TABLE " + schema + `.outbox (id serial PRIMARY KEY,
			type text DEFAULT 'e', payload text DEFAULT 'p', meta jsonb DEFAULT '{"ce_id":"x"}', published_at timestamptz);
			INSERT INTO ` + schema + ".outbox DEFAULT VALUES")
	}
	create("tenant_a")
	c.catchUp()
	create("tenant_b")
	c.pg.Exec("DELETE FROM tenant_b.outbox")
	c.pg.WaitValue("1", "SELECT pg_stat_get_tuples_deleted('tenant_b.outbox'::regclass)")
	c.catchUp()
	c.proc.WaitLog(harness.DefaultTimeout, harness.Message(logmsg.OutboxEventsMissed))
	c.expectOutput("verify --table tenant_a.outbox", 0) // the member ce_id is not the event's id
	c.expectOutput("verify --table tenant_b.outbox", 4, "the first events of outbox table tenant_b.outbox")
	c.expectOutput("dismiss events-missed --table tenant_b.outbox --yes", 0)
	c.catchUp()
	c.expectOutput("verify --table tenant_b.outbox", 0)
}

func TestDeletesAboveTheLimitWaitForApproval(t *testing.T) {
	t.Parallel()
	c := newScenario(t).set(yamlMap{"snapshot": yamlMap{"mode": "initial", "delete-limit": 2}})
	c.pg.Exec("CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1), (2), (3), (4)")
	c.catchUp()
	c.pg.Exec("DROP TABLE t; CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1)")
	c.catchUp()
	c.expectOutput("verify --table t", 3, "extra 3", "3 are more than snapshot.delete-limit (2)")
	c.expectOutput("snapshot --approve --table t", 0)
	c.catchUp()
	c.expectOutput("verify --table t", 0)
}
