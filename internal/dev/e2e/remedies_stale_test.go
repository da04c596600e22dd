package e2e

import (
	"strings"
	"testing"
)

func TestStatusOffersARepairBeforeReplaceAndThatRepairWorks(t *testing.T) {
	t.Parallel()
	c := newScenario(t).set(yamlMap{"snapshot": yamlMap{"mode": "initial"}})
	c.pg.Exec(strings.ReplaceAll(partitionedSQL, "#", "t"))
	c.catchUp()
	c.set(yamlMap{"snapshot": yamlMap{"mode": "never"}})
	c.pg.Exec("TRUNCATE t_1")
	c.catchUp()
	c.expectCommand(1, `(?s)try first .*--repair.*--replace`, "status")
	c.expectCommand(3, "extra", "verify")
	c.start()
	c.expectCommand(0, "", "verify", "--repair", "--table", "t")
	c.expectCommand(0, "equal", "verify")
	c.expectCommand(0, "", "dismiss", "changes-missed", "--table", "t", "--yes")
	for _, r := range c.kafka.Committed(t, c.name+".public.t") {
		if strings.Contains(string(r.Value), `"op":"t"`) {
			t.Errorf("a truncate was sent: %s", r.Value)
		}
	}
}
