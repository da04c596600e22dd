package e2e

import (
	"testing"

	"github.com/walrelay/walrelay/internal/command/find"
)

//test:extended
func TestARowThatDoesNotFitItsSchemaIsNotWholeUntilItIsSentAgain(t *testing.T) {
	t.Parallel()
	c := newScenario(t).setRegistry(yamlMap{"url": fakeRegistry(t).URL(), "compatibility": "NONE"})
	c.set(yamlMap{"format": yamlMap{"value": "avro"}, "snapshot": yamlMap{"mode": "initial"}})
	c.pg.Exec(`CREATE DOMAIN grid AS int[][]; CREATE TYPE hall AS (seats int[][]);
		CREATE TABLE t (id int PRIMARY KEY, a int[][], d grid, h hall, flat int[], at time);
		INSERT INTO t VALUES (1, '{{1}}', '{{2}}', ROW('{{3}}'), '{{4}}', NULL)`)
	c.start()
	c.waitTableRead("public.t")
	c.pg.Exec("INSERT INTO t (id, at) VALUES (2, '24:00')")
	c.expectOutput("verify", 4, "2 rows have values that their schema cannot express")
	c.find(find.Delivered, "t 2").says("their schema cannot express")
	expectSays(c, "status", partialRowsWarning, true)

	c.pg.Exec("ALTER TABLE t ALTER flat TYPE int[][]; UPDATE t SET at = '23:59' WHERE id = 2")
	c.expectOutput("verify", 3, `{"flat":{"overflow":[[4]]}}`)
	c.expectOutput("verify --repair", 0)
	expectSays(c, "status", partialRowsWarning, false)
}
