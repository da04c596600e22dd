package e2e

import (
	"testing"

	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

// The steps of a migration that rebuilds the outbox.
const (
	createNext = "CREATE TABLE next (LIKE outbox INCLUDING ALL);"
	copyToNext = "INSERT INTO next SELECT * FROM outbox;"
	swapInNext = "ALTER TABLE outbox RENAME TO retired; ALTER TABLE next RENAME TO outbox;"
)

// startWithTwoEvents starts the connector, and delivers the events 1 and 2.
func (c *scenario) startWithTwoEvents(entry yamlMap) {
	c.pg.Exec(outboxSchema)
	c.setAfter(entry).start()
	c.insertEvents(1, 2)
	c.kafka.WaitCommitted(c.t, c.eventTopic(), 2)
	if entry["after"] == "mark" {
		c.waitMarked("1,2")
	}
}

// captureNext creates the table next, and waits until it is read as an ordinary table.
func (c *scenario) captureNext() {
	c.stop()
	c.pg.Exec(createNext)
	c.set(yamlMap{"source": yamlMap{"tables": []string{"public.*", "public.next"}}}).start()
	c.waitTableRead("public.next")
}

// finishAfter lets the running instance send this many events, and another one whatever is left.
func (c *scenario) finishAfter(events int) {
	c.t.Helper()
	c.kafka.WaitCommitted(c.t, c.eventTopic(), events)
	c.waitDelivered()
	c.stop()
	c.catchUp()
	c.expectEachEventOnce(events)
}

//test:extended
func TestACapturedTableReplacesTheOutbox(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		entry yamlMap
		sql   string
		warns bool
	}{
		"a copy, with marks":         {yamlMap{"after": "mark"}, copyToNext + swapInNext, true},
		"a copy, without a snapshot": {yamlMap{"after": "keep", "snapshot": "none"}, copyToNext + swapInNext, true},
		"an empty table":             {yamlMap{"after": "keep"}, swapInNext, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newScenarioWithoutOutbox(t)
			c.startWithTwoEvents(test.entry)
			c.captureNext()
			c.pg.Exec(test.sql + c.insertEvent("a", 3))
			c.pg.Exec(c.insertEvent("a", 4) + "DELETE FROM outbox WHERE aggregate_seq = 4")
			if test.entry["after"] == "keep" {
				answerCopies(t, c.proc, "--send")
			}
			c.finishAfter(4)
			c.expectMissingEventsWarning(test.warns)
		})
	}
}

//test:extended
func TestTheRowsOfACapturedTableThatReplacesTheOutboxAreSentOnRequest(t *testing.T) {
	t.Parallel()
	c := newScenarioWithoutOutbox(t)
	c.startWithTwoEvents(yamlMap{"after": "mark"})
	c.captureNext()
	c.pg.Exec(copyToNext + inTable("next", c.insertEvent("a", 3)))
	c.waitDelivered()
	c.pg.Exec(swapInNext + c.insertEvent("a", 4))
	c.proc.WaitLog(harness.DefaultTimeout, harness.Message(logmsg.OutboxEventsMissed))
	c.waitDelivered()
	c.expectCommand(0, "repaired 1 of 1", "verify", "--table", "public.outbox", "--repair")
	c.finishAfter(4)
	c.expectMissingEventsWarning(false)
}

// The stream has the copied rows as inserts, under the table's first name.
//
//test:extended
func TestMarkedRowsThatAreCopiedToANewOutboxAreNoEvents(t *testing.T) {
	t.Parallel()
	for name, stopped := range map[string]bool{"running": false, "stopped": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newScenarioWithoutOutbox(t)
			c.useAllTables()
			if c.startWithTwoEvents(yamlMap{"after": "mark"}); stopped {
				c.stop()
			}
			c.pg.Exec(createNext + copyToNext + swapInNext + c.insertEvent("a", 3))
			if stopped {
				c.start()
			}
			answerCopies(t, c.proc, "--send")
			c.finishAfter(3)
		})
	}
}

//test:extended
func TestAWarningAboutMissingEventsOutlastsItsTable(t *testing.T) {
	t.Parallel()
	c := newScenarioWithoutOutbox(t)
	c.startWithTwoEvents(yamlMap{"after": "keep"})
	c.captureNext()
	c.pg.Exec("ALTER PUBLICATION walrelay_" + c.name + "_insert DROP TABLE outbox;" + c.insertEvent("a", 9))
	c.proc.WaitLog(harness.DefaultTimeout, harness.Message(logmsg.OutboxEventsMissed))
	c.waitDelivered()
	c.pg.Exec(swapInNext + c.insertEvent("a", 3))
	answerCopies(t, c.proc, "--send")
	c.finishAfter(3)
	c.expectMissingEventsWarning(true)
}

//test:extended
func TestRowsThatAreCopiedToAnOutboxWithoutItsGrantAreNoEvents(t *testing.T) {
	t.Parallel()
	c := newScenarioWithoutOutbox(t)
	c.allowDeadEvents()
	c.useAllTables()
	grant := "GRANT SELECT ON outbox TO " + c.useOwnRole()
	c.pg.Exec(outboxSchema + ";" + grant)
	c.setAfter(yamlMap{"after": "keep"}).start()
	c.insertEvents(1, 2)
	c.waitDelivered()
	c.pg.Exec(createNext + copyToNext + swapInNext + c.insertEvent("a", 3))
	answerCopies(t, c.proc, "--send")
	c.waitDelivered()
	c.pg.Exec(grant)
	c.finishAfter(3)
}

//test:extended
func TestAReplacementThatWasNeverReadMayHaveRows(t *testing.T) {
	t.Parallel()
	c := newScenarioWithoutOutbox(t).set(yamlMap{"snapshot": yamlMap{"exclude": []string{"public.next*"}}})
	c.startWithTwoEvents(yamlMap{"after": "mark"})
	c.stop()
	c.set(yamlMap{"source": yamlMap{"tables": []string{"public.next"}}})
	c.pg.Exec(createNext + inTable("next", c.insertEvent("a", 3)))
	c.catchUp()
	c.pg.Exec(swapInNext)
	c.catchUp()
	c.expectMissingEventsWarning(true)
}

//test:extended
func TestAnOutboxThatIsReplacedAndRenamedDuringOneStopLosesNoEvent(t *testing.T) {
	t.Parallel()
	c := newScenarioWithoutOutbox(t)
	c.useAllTables()
	c.startWithTwoEvents(yamlMap{"after": "keep", "snapshot": "none"})
	c.stop()
	c.pg.Exec(createNext + swapInNext + c.insertEvent("a", 3) + "ALTER TABLE outbox RENAME TO events")
	c.setAfter(yamlMap{"table": "public.events", "after": "keep", "snapshot": "none"}).start()
	answerCopies(t, c.proc, "--send")
	c.finishAfter(3)
}
