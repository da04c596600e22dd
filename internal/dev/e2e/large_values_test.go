package e2e

import (
	"strings"
	"testing"
)

const partialRowsWarning = "rows of public.t are dead letters"

func newDocuments(t *testing.T, rows string) *scenario {
	c := newScenario(t).set(yamlMap{
		"snapshot": yamlMap{"mode": "initial"},
		"topics":   yamlMap{"partitions": 1, "config": yamlMap{"max.message.bytes": "100000"}},
	})
	c.pg.Exec(`CREATE TABLE t (id int PRIMARY KEY, v int, body text); ALTER TABLE t ALTER body SET STORAGE EXTERNAL;
		INSERT INTO t SELECT g, 0, repeat('x', 4000) FROM generate_series(1, ` + rows + `) g`)
	return c
}

// expectSays requires that the output of a command has a text, or lacks it.
func expectSays(c *scenario, command, text string, want bool) {
	c.t.Helper()
	if _, out, stderr := c.command(command); strings.Contains(out+stderr, text) != want {
		c.t.Fatalf("%s should say %q: %t\n%s%s", command, text, want, out, stderr)
	}
}

func TestAnOversizedRowStaysInTheStatusUntilItIsWhole(t *testing.T) {
	t.Parallel()
	for _, oversize := range []string{"dead-letter", "trim"} {
		t.Run(oversize, func(t *testing.T) {
			t.Parallel()
			c := newDocuments(t, "9").set(yamlMap{"format": yamlMap{"oversize": oversize}})
			after := func(sql string, warns bool) {
				t.Helper()
				c.pg.Exec(sql)
				c.catchUp()
				expectSays(c, "status", partialRowsWarning, warns)
			}
			const grow = "UPDATE t SET body = repeat('y', 200000) WHERE "
			c.catchUp()
			after(grow+"id < 3", true)
			after("UPDATE t SET v = 77 WHERE id < 3", true)
			c.expectRecordsWith("public.t", `"v":77`, 2)
			c.expectVerifyCode(4, "public.t")
			after("UPDATE t SET body = '' WHERE id = 1", true)
			after("ALTER TABLE t REPLICA IDENTITY FULL; DELETE FROM t WHERE id = 2", false)
			c.expectVerifyCode(0, "public.t")

			// A repair ends although the row does not fit, and leaves the warning.
			after(grow+"id = 3", true)
			after("ALTER PUBLICATION walrelay_"+c.name+" DROP TABLE t; UPDATE t SET v = 88 WHERE id = 4", true)
			c.expectRecordsWith("public.t", `"v":88`, 1)

			c.alterTopic(c.name+".public.t", "max.message.bytes", "1000000")
			c.expectCommand(0, "", "snapshot", "--table", "public.t")
			c.catchUp()
			expectSays(c, "status", partialRowsWarning, false)
			c.expectVerifyCode(0, "public.t")
		})
	}
}

//test:extended
func TestMoreMissedLookupsThanTheListHoldsAreRepaired(t *testing.T) {
	t.Parallel()
	c := newDocuments(t, "10100")
	c.catchUp()
	c.pg.Exec("UPDATE t SET v = 1; ALTER TABLE t DROP v")
	c.catchUp()
	expectSays(c, "status", "large values", false)
	c.expectVerifyCode(0, "public.t")
}

func TestAKeptRowThatLacksItsLargeValueIsReported(t *testing.T) {
	t.Parallel()
	c := newDocuments(t, "2").set(yamlMap{"source": yamlMap{"skip": []string{"delete"}}})
	const risk = "updated and soon deleted"
	expectSays(c, "check", risk, true)
	c.catchUp()
	c.pg.Exec("UPDATE t SET v = 1; UPDATE t SET v = 2")
	c.catchUp()
	expectSays(c, "status", partialRowsWarning, false)
	c.pg.Exec("UPDATE t SET v = 3; DELETE FROM t WHERE id = 1")
	c.catchUp()
	expectSays(c, "status", partialRowsWarning, true)
	c.expectVerifyCode(4, "public.t")

	c.expectCommand(0, "", "dismiss", "rows-not-whole", "--table", "public.t", "--yes")
	c.pg.Exec("ALTER TABLE t REPLICA IDENTITY FULL; UPDATE t SET v = 4; DELETE FROM t")
	c.catchUp()
	expectSays(c, "status", partialRowsWarning, false)
	expectSays(c, "check", risk, false)
}

func TestCheckNamesTablesWhoseLookupsMultiplyTheBytes(t *testing.T) {
	t.Parallel()
	for _, remedy := range []yamlMap{
		{"source": yamlMap{"columns": yamlMap{"public.t": yamlMap{"exclude": []string{"body"}}}}},
		{"source": yamlMap{"toast": "omit"}, "topics": yamlMap{"compact-after": "0s"}},
	} {
		c := newDocuments(t, "1")
		expectSays(c, "check", "public.t (up to 4 kB)", true)
		c.set(remedy).expectCommand(0, "", "check")
		expectSays(c, "check", "large values", false)
	}
}
