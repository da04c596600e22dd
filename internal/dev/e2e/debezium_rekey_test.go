package e2e

import (
	"fmt"
	"testing"
)

// `types: plain` stands in for an older release: it stores no layouts, and its keys are in the table's order.
func TestKeysThatChangeWithAnUpgradeAreRepaired(t *testing.T) {
	t.Parallel()
	b := newMembersFixture(t, `CREATE TABLE same (a serial, b int, PRIMARY KEY (a, b));
		CREATE TABLE reversed (a int, b int, PRIMARY KEY (b, a)); CREATE TABLE empty (LIKE reversed INCLUDING ALL);
		INSERT INTO same VALUES (1, 2); INSERT INTO reversed VALUES (1, 2), (3, 4)`)
	b.untilCaughtUp()
	b.set("format.types", "debezium")
	b.pg.Exec(`DELETE FROM reversed WHERE a = 1`)
	b.expectVerified(b.untilCaughtUp())
	log := b.log()
	if n := b.reads(log, "same"); n != 1 {
		t.Errorf("a table with the same keys has %d rows", n)
	}
	// A consumer that decodes keys takes the delete of the old spelling for the row's, so the row comes once more.
	if n := b.reads(log, "reversed"); n != 4 {
		t.Errorf("%d rows, want two at first and the remaining one before and after the sweep", n)
	}
}

//test:extended
func TestKeysWithAnotherSchemaIDAreSwept(t *testing.T) {
	t.Parallel()
	c := newScenario(t).setRegistry(yamlMap{"url": fakeRegistry(t).URL()}).set(yamlMap{
		"format": yamlMap{"key": "avro", "value": "avro"}, "snapshot": yamlMap{"mode": "initial"},
	})
	c.pg.Exec(`CREATE TABLE t ("the id" int PRIMARY KEY, v text); INSERT INTO t SELECT generate_series(1, 20)`)
	c.catchUp()
	c.pg.Exec(`ALTER TABLE t ALTER "the id" TYPE bigint USING "the id" + 1`)
	c.catchUp()
	live, deletes := map[string]bool{}, 0
	for _, r := range c.kafka.Committed(t, c.name+".public.t") {
		if slot := fmt.Sprint(r.Partition, r.Key); r.Value != nil {
			live[slot], deletes = true, deletes+len(r.Headers)-1
		} else {
			delete(live, slot)
		}
	}
	if len(live) != 20 || deletes != 20 {
		t.Errorf("%d keys are live after %d deletes, want 20 and 20", len(live), deletes)
	}
	c.start()
	c.expectVerifyCode(0, "public.t")
}
