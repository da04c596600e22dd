package e2e

import (
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/dev/harness"
)

func TestStatusOffersARepairBeforeReplaceAndThatRepairWorks(t *testing.T) {
	t.Parallel()
	harness.PinDefaults(t, 1, lostRowsAreReported)
	c := newScenario(t).set(yamlMap{"snapshot": yamlMap{"mode": "initial"}})
	c.pg.Exec(strings.ReplaceAll(partitionedSQL, "#", "t"))
	c.catchUp()
	c.pg.Exec("DROP TABLE t_1")
	c.catchUp()
	c.expectCommand(1, `(?s)try first .*--repair.*--replace`, "status")
	c.expectCommand(3, "extra", "verify")
	c.start()
	c.expectCommand(0, "", "verify", "--repair", "--table", "t")
	c.expectCommand(0, "equal", "verify")
	c.expectCommand(0, "", "dismiss", "partition-rows-differ", "--table", "t", "--yes")
	for _, r := range c.kafka.Committed(t, c.name+".public.t") {
		if strings.Contains(string(r.Value), `"op":"t"`) {
			t.Errorf("a truncate was sent: %s", r.Value)
		}
	}
}
