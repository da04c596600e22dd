package e2e

import (
	"fmt"
	"testing"
)

func TestEnlargedBatchesAreDeliveredOnceThroughAKill(t *testing.T) {
	t.Parallel()
	const defaultRecords, rows = 20_000, 130_000
	c := newScenario(t).set(yamlMap{"topics": yamlMap{"partitions": 200}})
	c.pg.Exec("CREATE TABLE t (id int PRIMARY KEY)")
	c.startWithKillAt(4)
	c.exec(c.session(), fmt.Sprintf("INSERT INTO t SELECT generate_series(1, %d)", rows))
	c.waitKilled()
	if p := c.checkpoint().Position; p.Cut.Changes <= 3*defaultRecords {
		t.Errorf("the checkpoint is %s after three batches, want more than %d changes", p, 3*defaultRecords)
	}
	c.start()
	c.expectIDs(c.changes(), idRange(1, rows)...)
}
