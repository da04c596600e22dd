package e2e

import (
	"testing"

	"github.com/walrelay/walrelay/internal/base/logmsg"
)

func TestNoRenameMovesAKeyOrBlocksAStart(t *testing.T) {
	t.Parallel()
	c := newScenario(t).set(yamlMap{"snapshot": yamlMap{"mode": "initial"}})
	configure := func(table string, by ...string) {
		c.config["topics"] = yamlMap{"partitions": 6, "table": "{prefix}.all", "overrides": yamlMap{table: yamlMap{"partition-by": by}}}
	}
	c.pg.Exec(`CREATE TABLE a (tenant int, id int, v int, PRIMARY KEY (id, tenant)); INSERT INTO a SELECT 7, generate_series(1, 20)`)
	configure("public.a", "tenant")
	c.start()
	c.pg.Exec("ALTER TABLE a RENAME tenant TO org; UPDATE a SET v = 1")
	c.proc.WaitLog(snapshotTimeout, exactMessage(logmsg.TableSwept))
	c.stop()

	// The file has a column's first name. Then it has names that the WAL does not have yet. Then it has no entry.
	c.catchUp()
	c.pg.Exec("UPDATE a SET v = 2; ALTER TABLE a RENAME TO b; UPDATE b SET v = 3; ALTER TABLE b RENAME org TO shop")
	configure("public.b", "id")
	c.startRefused("with partition-by: [shop], but")
	configure("public.b", "shop")
	c.catchUp()
	c.pg.Exec("ALTER TABLE b RENAME TO c; UPDATE c SET v = 4")
	c.catchUp()
	c.pg.Exec("DELETE FROM c WHERE id > 10")
	c.catchUp()

	records := c.kafka.Committed(t, c.name+".all")
	if first, last := records[0].Partition, records[len(records)-1].Partition; first != last {
		t.Errorf("one tenant's records are in the partitions %d and %d", first, last)
	}
	c.expectCommand(0, "equal: 10 rows", "verify")
}
