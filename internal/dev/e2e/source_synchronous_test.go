package e2e

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/command/demo/pgserver"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

// newSynchronousScenario has a server on which only the commits of commitInBackground wait for a standby.
func newSynchronousScenario(t *testing.T, standbys string) *scenario {
	t.Helper()
	pg := harness.Postgres(t, harness.Dedicated(),
		harness.Setting("synchronous_standby_names", standbys), harness.Setting("synchronous_commit", "local"))
	pg.Exec(outboxSchema)
	return newScenarioOn(t, pg, harness.Kafka(t)).setAfter(yamlMap{"after": "mark"}).
		set(yamlMap{"admin": yamlMap{"listen": "127.0.0.1:0"}})
}

const waitingCommits = "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep'"

// commitInBackground returns once the commit of sql waits for a standby. end is behind that commit. release ends the
// wait, which makes the commit visible.
func (c *scenario) commitInBackground(dsn, sql string) (end checkpoint.LSN, release func()) {
	c.t.Helper()
	app, ended := openSession(c.t, dsn), make(chan error, 1)
	c.exec(app, "SET synchronous_commit = on")
	go func() {
		_, err := app.Exec(context.WithoutCancel(c.t.Context()), sql)
		ended <- err
	}()
	c.pg.WaitValue("1", waitingCommits)
	return c.lsn("SELECT pg_current_wal_flush_lsn()"), func() {
		c.t.Helper()
		if n := c.pg.Value("SELECT count(pg_cancel_backend(pid)) FROM pg_stat_activity WHERE wait_event = 'SyncRep'"); n != "1" {
			c.t.Errorf("%s commits wait, so the connector has released one in place of a standby", n)
		}
		if err := <-ended; err != nil {
			c.t.Fatal(err)
		}
	}
}

func (c *scenario) setStandbys(names string) {
	c.t.Helper()
	c.pg.Exec("ALTER SYSTEM SET synchronous_standby_names = '" + names + "'")
	c.pg.Exec("SELECT pg_reload_conf()")
	c.pg.WaitValue(names, "SHOW synchronous_standby_names")
}

// waitStatusUpdates waits until the server has read three more status updates of the connector.
func (c *scenario) waitStatusUpdates() {
	c.t.Helper()
	const repliedAt = "(SELECT max(reply_time) FROM pg_stat_replication)"
	for range 3 {
		c.pg.WaitValue("t", "SELECT "+repliedAt+" > $1::timestamptz", c.pg.Value("SELECT clock_timestamp()"))
	}
}

// hideStandbys has the connector miss synchronous_standby_names, as in the second after the setting gets a value. It
// then delivers commits that are not visible yet.
func hideStandbys(pg *harness.PG) {
	pg.Exec(`ALTER FUNCTION pg_catalog.current_setting(text) RENAME TO true_setting;
		CREATE FUNCTION pg_catalog.current_setting(text) RETURNS text STABLE LANGUAGE sql AS $$
		SELECT CASE WHEN $1 = 'synchronous_standby_names' AND pg_catalog.current_query() LIKE '%pg_catalog.age(%' THEN ''
		       ELSE pg_catalog.true_setting($1) END $$`)
}

func TestAnEventIsSentOnlyWhenItsCommitIsVisible(t *testing.T) {
	t.Parallel()
	c := newSynchronousScenario(t, "absent")
	p := c.start()
	from := c.walEnd()
	c.pg.Exec(c.insertEvent("a", 1))
	end, release := c.commitInBackground(c.pg.DSN(), c.insertEvent("a", 2))
	c.pg.Exec(c.insertEvent("a", 3))
	replay := harness.StartProgram(t, harness.Binary(t), nil, "replay", "-c", p.ConfigFile, "--from-lsn", from.String())

	p.WaitLog(longTimeout, exactMessage(logmsg.StandbyWaits))
	if _, status := p.Admin().Get("/status"); !strings.Contains(status, "waits for a synchronous standby") {
		t.Errorf("/status does not name the wait: %s", status)
	}
	if n := len(c.kafka.WaitCommitted(t, c.eventTopic(), 1)); n != 1 || !replay.Running() {
		t.Fatalf("%d events are sent, want only the one before the commit that waits; the replay runs: %t", n, replay.Running())
	}
	p.Kill()
	c.waitSlotReleased()
	c.launch().WaitLog(longTimeout, exactMessage(logmsg.StandbyWaits))
	if confirmed := c.confirmed(); confirmed >= end {
		t.Errorf("the slot is at %s, and a commit before %s waits", confirmed, end)
	}

	release()
	c.pg.WaitValue("3", "SELECT count(*) FROM outbox WHERE published_at IS NOT NULL")
	if n := len(c.deliveredIDs()); n != 3 {
		t.Errorf("%d events are sent, want 3", n)
	}
	if code := replay.Wait(longTimeout); code != 0 || !strings.Contains(replay.Stdout(), "3 records") {
		t.Errorf("the replay has exit code %d: %s%s", code, replay.Stdout(), replay.Stderr())
	}
	c.waitConfirmed(end)
	c.stop()
}

func TestTheConnectorReleasesNoCommitInPlaceOfAStandby(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct{ before, after string }{
		"any name":                  {"*", "*"},
		"a quorum":                  {"ANY 1 (*)", "ANY 1 (*)"},
		"a name that becomes any":   {"absent", "*"},
		"an empty setting at first": {"", "*"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newSynchronousScenario(t, tt.before)
			c.start()
			if tt.before == "" {
				c.setStandbys(tt.after)
				c.waitStatusUpdates()
			}
			from := c.walEnd()
			end, release := c.commitInBackground(c.pg.Server.DSN(), "CREATE TABLE in_another_database ()")
			c.pg.Exec(c.insertEvent("a", 1))
			c.pg.WaitValue("1", "SELECT count(*) FROM outbox WHERE published_at IS NOT NULL")
			c.waitCheckpoint(end)
			c.setStandbys(tt.after)
			c.waitStatusUpdates()
			c.mustReplay("--from-lsn", from.String())
			c.stop()
			c.catchUp()
			release()

			c.catchUp()
			if confirmed := c.confirmed(); confirmed < end {
				t.Errorf("the slot is at %s after a run that has caught up with %s", confirmed, end)
			}
		})
	}
}

// The connector connects first, so it would be the synchronous standby. Its confirmation waits for the mark, and the mark
// for the commit.
func TestCommitsReturnAndEventsArriveWhileAnyNameIsAStandby(t *testing.T) {
	t.Parallel()
	c := newSynchronousScenario(t, "*")
	standby := c.pg.Standby(nil)
	if err := standby.Server.Stop(pgserver.Fast); err != nil {
		t.Fatal(err)
	}
	c.start()
	if err := standby.Server.Restart(t.Context(), nil); err != nil {
		t.Fatal(err)
	}
	app := c.session()
	c.exec(app, "SET synchronous_commit = on")
	const events = 50
	for n := range events {
		ctx, cancel := context.WithTimeout(t.Context(), longTimeout)
		_, err := app.Exec(ctx, c.insertEvent("a", n+1))
		if cancel(); err != nil {
			t.Fatalf("commit %d: %v", n+1, err)
		}
	}
	c.pg.WaitValue(fmt.Sprint(events), "SELECT count(*) FROM outbox WHERE published_at IS NOT NULL")
	c.waitConfirmed(c.walEnd())
	if n := len(c.deliveredIDs()); n != events {
		t.Errorf("%d events are sent, want %d", n, events)
	}
	c.expectNoWarnings()
	c.stop()
}

// The slot is older than the second publication, as after a takeover. That publication is usable only if the slot is
// confirmed up to the last delivery, while the confirmed LSN follows a busy stream at a distance.
//
//test:extended
func TestAnAdoptedSlotGetsItsSecondPublicationOnABusyServer(t *testing.T) {
	t.Parallel()
	c := newSynchronousScenario(t, "absent")
	c.pg.Exec("CREATE PUBLICATION walrelay_" + c.name + " FOR TABLE outbox; CREATE TABLE late (LIKE outbox INCLUDING ALL)")
	c.pg.Exec("SELECT pg_create_logical_replication_slot($1, 'pgoutput')", "walrelay_"+c.name)
	c.set(yamlMap{"outbox": []yamlMap{
		{"table": "public.outbox", "topic": "outbox.event.{event_type}"}, {"table": "public.late", "topic": "late.{event_type}"},
	}})
	p := c.launch()
	both := fmt.Sprintf("[walrelay_%[1]s walrelay_%[1]s_insert]", c.name)
	open, other, n := c.session(), c.session(), 0
	c.exec(open, "BEGIN")
	harness.WaitFor(t, "the second publication to be named", longTimeout, func() (bool, error) {
		n++
		c.exec(other, "BEGIN;"+c.insertEvent("a", n)) // so a transaction is always running
		c.exec(open, "COMMIT")
		open, other = other, open
		return slices.ContainsFunc(p.Lines(), func(line harness.Line) bool {
			return line.Message() == logmsg.SlotHeld && fmt.Sprint(line.Fields["publications"]) == both
		}), nil
	})
	c.exec(open, "COMMIT")
	c.pg.Exec(strings.Replace(c.insertEvent("b", 1), "INTO outbox", "INTO late", 1))
	c.kafka.WaitCommitted(t, "late."+c.name, 1)
}
