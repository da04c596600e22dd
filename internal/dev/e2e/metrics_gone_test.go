package e2e

import (
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/dev/harness"
)

func TestMetricsForgetATableThatIsGone(t *testing.T) {
	t.Parallel()
	c := newScenario(t).set(yamlMap{
		"snapshot": yamlMap{"mode": "initial"}, "admin": yamlMap{"listen": "127.0.0.1:0"}, "audit": yamlMap{"interval": "0"},
		"source": yamlMap{"publication": "every", "publication-mode": "existing"},
	})
	c.pg.Exec(`CREATE TABLE stays (id int PRIMARY KEY); CREATE TABLE scratch (id int PRIMARY KEY);
		INSERT INTO stays VALUES (1); INSERT INTO scratch VALUES (1); CREATE PUBLICATION every FOR ALL TABLES`)
	c.start()
	c.pg.Exec("CREATE TABLE scratch_unseen (id int PRIMARY KEY); INSERT INTO scratch_unseen VALUES (1); DROP TABLE scratch_unseen")
	harness.WaitFor(t, "the records to be counted", snapshotTimeout, func() (bool, error) {
		return c.metric("walrelay_records_total", "public.s") >= 3, nil
	})
	c.pg.Exec("DROP TABLE scratch")
	harness.WaitFor(t, "the series to end", snapshotTimeout, func() (bool, error) {
		_, page := c.proc.Admin().Get("/metrics")
		return !strings.Contains(page, "scratch"), nil
	})
	if c.metric("walrelay_records_total", "stays") != 1 || c.metric("walrelay_snapshot_rows_total", "stays") != 1 {
		t.Error("the table that exists has lost its series")
	}
}
