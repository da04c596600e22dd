package e2e

import (
	"encoding/json"
	"fmt"
	"reflect"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Only with topics.shared does a record name its table in a header.
//
//test:extended
func TestTenantsShareTheReadOfTheirTopicAndKeepTheirVerdicts(t *testing.T) {
	t.Parallel()
	for shared, tables := range map[string]string{"refuse": "a.items", "unique-keys": "'*.items'", "source-in-key": "'*.items'"} {
		t.Run(shared, func(t *testing.T) {
			t.Parallel()
			u := startNewUser(t)
			kafka := u.fakeKafka()
			u.dsn = u.pg.DSN()
			u.pg.Exec("DROP TABLE outbox")
			for i, tenant := range []string{"a", "b", "c"} {
				u.pg.Exec(fmt.Sprintf(`CREATE SCHEMA %s; CREATE TABLE %[1]s.items (id int PRIMARY KEY);
INSERT INTO %[1]s.items SELECT generate_series(%[2]d, %[2]d + 4);
CREATE TABLE %[1]s.outbox (id int PRIMARY KEY, aggregate_id text DEFAULT '%[1]s', payload jsonb);
INSERT INTO %[1]s.outbox (id, payload) SELECT id, to_jsonb(id) FROM %[1]s.items`, tenant, 10*i))
			}
			u.configure("shop", ", tables: ["+tables+"]", "", "outbox: [{table: '*.outbox', topic: events, snapshot: all}]\n"+
				"topics: {partitions: 1, table: items, shared: "+shared+"}")
			u.sh(0, "walrelay run -c c.yaml --until-caught-up")
			fetches := func(topic, command string) int {
				counter := kafka.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Fetch}, Topic: topic, Count: -1, Observe: true})
				u.sh(0, "walrelay "+command+" -c c.yaml")
				return counter.Hits()
			}
			once := fetches("events", "verify --table a.outbox")
			if all := fetches("events", "verify"); all != once || once == 0 {
				t.Errorf("%d fetches for all outboxes, and %d for one", all, once)
			}
			if all, one := fetches("items", "verify"), fetches("items", "verify --table a.items"); all != one || one == 0 {
				t.Errorf("%d fetches for all tables, and %d for one", all, one)
			}

			u.pg.Exec(`UPDATE a.outbox SET payload = '-1' WHERE id = 1; UPDATE b.outbox SET id = 19 WHERE id = 10;
INSERT INTO c.outbox (id, payload) VALUES (2, '-2'); INSERT INTO b.items VALUES (3); DELETE FROM b.items WHERE id = 3`)
			u.sh(0, "walrelay run -c c.yaml --until-caught-up")
			reports := func(flags string) (r verifyReport) {
				u.must(json.Unmarshal([]byte(u.sh(0, "walrelay verify -c c.yaml -o json "+flags+" || [ $? = 3 ]")), &r))
				for i := range r.Tables {
					r.Tables[i].LSN, r.Tables[i].Found = "", nil // differences come in any order
				}
				return r
			}
			together := reports("")
			if together.Differences < 2 {
				t.Errorf("the changed events are not found: %+v", together)
			}
			for _, got := range together.Tables {
				if want := reports("--table " + got.Table).Tables[0]; !reflect.DeepEqual(got, want) {
					t.Errorf("together: %+v\nalone: %+v", got, want)
				}
			}

			u.pg.CleanupSlots()
			if all := fetches("events", "recover --yes"); all != once {
				t.Errorf("recover makes %d fetches, want %d", all, once)
			}
		})
	}
}
