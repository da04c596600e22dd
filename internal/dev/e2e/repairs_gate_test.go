package e2e

import (
	"testing"

	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

// Only the producer ids tell these connectors' records apart, because neither finds the other's checkpoint.
//
//test:real-kafka
func TestARepairDeletesOnlyTheKeysOfItsOwnProducerUntilItIsApproved(t *testing.T) {
	t.Parallel()
	shards, prefix := newShards(t, 2, func() yamlMap { return yamlMap{"format": yamlMap{"envelope": false}} })
	for i, c := range shards {
		c.set(yamlMap{"kafka": yamlMap{"checkpoint-topic": "state." + c.name}})
		c.pg.Exec(tenantSchema("t1", 10*i))
		c.catchUp()
	}
	a := shards[0]
	a.pg.Exec(`CREATE TABLE t1.copy (LIKE t1.orders INCLUDING ALL); INSERT INTO t1.copy SELECT * FROM t1.orders LIMIT 1;
		DROP TABLE t1.orders; ALTER TABLE t1.copy RENAME TO orders`)
	a.catchUp()
	a.proc.WaitLog(harness.DefaultTimeout, harness.Field("message", logmsg.DeletesWait))
	a.wantLiveKeys(prefix, "t1.orders", "=4")

	a.expectOutput("snapshot --approve --table t1.orders", 0, "the keys without a row are deleted")
	a.catchUp()
	a.wantLiveKeys(prefix, "t1.orders", "=1")
	a.expectOutput("verify", 0)
}
