package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/connector/gapstate"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

// riskReport returns what needs attention in the status of p.
func riskReport(t *testing.T, p *harness.Proc) (r problem.Report) {
	t.Helper()
	_, body := p.Admin().Get("/status")
	if err := json.Unmarshal([]byte(body), &r); err != nil {
		t.Fatal(err)
	}
	return r
}

// riskIDs returns the sorted ids of a list, each with its table, as accept takes them.
func riskIDs(list []problem.Problem) (ids []string) {
	for _, p := range list {
		ids = append(ids, string(p.ID)+":"+p.Table())
	}
	return slices.Sorted(slices.Values(ids))
}

// waitRisks waits until the status has exactly these warnings, and at least these notes.
func waitRisks(t *testing.T, p *harness.Proc, warnings []string, notes ...string) {
	t.Helper()
	var r problem.Report
	defer func() {
		t.Logf("the status has the warnings %q and the notes %q", riskIDs(r.Details), riskIDs(r.Notes))
	}()
	harness.WaitFor(t, fmt.Sprintf("the warnings %q and the notes %q", warnings, notes), longTimeout, func() (bool, error) {
		r = riskReport(t, p)
		isMissing := func(id string) bool { return !slices.Contains(riskIDs(r.Notes), id) }
		return slices.Equal(riskIDs(r.Details), slices.Sorted(slices.Values(warnings))) &&
			!slices.ContainsFunc(notes, isMissing), nil
	})
}

// waitIncident waits until the committed checkpoint has an incident.
func (c *testConnector) waitIncident(id problem.ID) {
	c.t.Helper()
	store := c.store()
	harness.WaitFor(c.t, "the incident "+string(id), longTimeout, func() (bool, error) {
		cp, _, err := store.Peek(c.t.Context())
		state, stateErr := gapstate.Of(cp)
		found := slices.ContainsFunc(state.Incidents, func(i gapstate.Incident) bool { return i.ID == id })
		return found, errors.Join(err, stateErr)
	})
}

func (c *scenario) reloadWith(overlay yamlMap) {
	c.t.Helper()
	text, err := json.Marshal(c.set(overlay).config)
	if err = errors.Join(err, os.WriteFile(c.proc.ConfigFile, text, 0o600)); err != nil {
		c.t.Fatal(err)
	}
	from := len(c.proc.Lines())
	c.proc.Signal(syscall.SIGHUP)
	c.proc.WaitLogAfter(from, longTimeout, exactMessage(logmsg.Reloaded))
}

func (c *scenario) growTopics(partitions int, topics ...string) {
	c.t.Helper()
	admin := kadm.NewClient(c.kafka.Client(c.t))
	if _, err := admin.UpdatePartitions(c.t.Context(), partitions, topics...); err != nil {
		c.t.Fatal(err)
	}
	harness.WaitFor(c.t, "the new partitions", longTimeout, func() (bool, error) {
		list, err := admin.ListTopics(c.t.Context(), topics...)
		return !slices.ContainsFunc(topics, func(name string) bool { return len(list[name].Partitions) != partitions }), err
	})
}

const riskOutbox = `CREATE TABLE outbox (id uuid PRIMARY KEY DEFAULT gen_random_uuid(), aggregate_id text NOT NULL,
	event_type text NOT NULL DEFAULT 'paid', payload jsonb NOT NULL DEFAULT '{}');`

func newRiskScenario(t *testing.T, schema string, options ...harness.PGOption) *scenario {
	c := newScenario(t, options...)
	c.pg.Exec(riskOutbox + schema)
	return c.set(yamlMap{
		"admin":  yamlMap{"listen": "127.0.0.1:0"},
		"outbox": []any{yamlMap{"table": "public.outbox", "topic": c.name + ".events"}},
	})
}

func TestRisksAreTicketsOrNotesUntilTheFileAcceptsThem(t *testing.T) {
	t.Parallel()
	c := newRiskScenario(t, `CREATE TABLE t (id int PRIMARY KEY); CREATE TABLE child () INHERITS (outbox);
		CREATE TABLE days (day int) PARTITION BY RANGE (day); ALTER TABLE days REPLICA IDENTITY FULL`,
		harness.Dedicated()) // every connector of a server sees its Patroni
	c.pg.Exec("ALTER SYSTEM SET max_slot_wal_keep_size = '900MB'")
	c.pg.Exec("SELECT pg_reload_conf()")
	c.kafka.CreateTopic(t, c.name+".public.t", 1, "unclean.leader.election.enable", "true", "cleanup.policy", "delete",
		"retention.ms", "86400000")
	c.set(yamlMap{
		"source": yamlMap{"tables": []string{"public.t", "public.days", "!public.child", "!public.a, !public.b"}},
		"topics": yamlMap{"config": yamlMap{"cleanup.policy": "delete"}},
	})
	patroni, err := pgx.Connect(t.Context(), c.pg.DSN())
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = patroni.Close(t.Context()) }() // it has written nothing
	if _, err := patroni.Exec(t.Context(), "SET application_name = 'Patroni heartbeat'"); err != nil {
		t.Fatal(err)
	}
	c.start()
	tickets := []string{
		"entry-matches-nothing:", "new-partitions-lack-identity:public.days", "outbox-children-not-sent:public.outbox",
		"patroni-drops-slots:", "unclean-elections:",
	}
	waitRisks(t, c.proc, tickets, "wal-retention-small:", "retention-removes-rows:", "lost-slot-messages:")
	if n := c.metric("walrelay_setup_risks"); int(n) != len(tickets) {
		t.Errorf("walrelay_setup_risks is %v, want %d", n, len(tickets))
	}
	c.expectOutput("status --addr "+c.proc.Admin().URL(), 0, "id: patroni-drops-slots;", "\nnote ", "ignore_slots")

	c.reloadWith(yamlMap{"accept": []string{
		"entry-matches-nothing", "new-partitions-lack-identity:public.other", tickets[2], "patroni-drops-slots",
	}})
	waitRisks(t, c.proc, []string{tickets[1], tickets[4]}, tickets[0], tickets[2], tickets[3])
	if n := c.metric("walrelay_setup_risks"); n != 2 {
		t.Errorf("walrelay_setup_risks is %v, want 2", n)
	}

	c.pg.Exec("ALTER TABLE days ADD PRIMARY KEY (day)")
	off := []kadm.AlterConfig{{Name: "unclean.leader.election.enable", Value: new("false")}}
	if _, err := kadm.NewClient(c.kafka.Client(t)).AlterTopicConfigs(t.Context(), off, c.name+".public.t"); err != nil {
		t.Fatal(err)
	}
	waitRisks(t, c.proc, nil, tickets[3])
}

func TestAddedPartitionsStayInTheStatusUntilTheirRemedyOrADismissal(t *testing.T) {
	t.Parallel()
	c := newRiskScenario(t, "CREATE TABLE t (id int PRIMARY KEY); CREATE TABLE log (n int); ALTER TABLE log REPLICA IDENTITY FULL")
	c.set(yamlMap{"topics": yamlMap{"partitions": 2}})
	table, events := c.name+".public.t", c.name+".events"
	write := func(n int) {
		c.pg.Exec(fmt.Sprintf("INSERT INTO t VALUES (%d); INSERT INTO log VALUES (1); INSERT INTO outbox (aggregate_id) VALUES ('a')", n))
	}
	c.catchUp()
	write(1)
	c.catchUp()
	c.growTopics(4, table, events, c.name+".public.log")
	write(2)
	c.catchUp()
	c.start()
	waitRisks(t, c.proc, []string{"partitions-added:" + events, "partitions-added:public.t"})
	if n := c.metric("walrelay_problems", `code="incident"`); n != 2 {
		t.Errorf("walrelay_problems counts %v incidents, want 2", n)
	}
	c.expectOutput("status --addr "+c.proc.Admin().URL(), 0, "keep the topic", "partitions-added --table public.t")
	c.expectOutput("dismiss partitions-added --yes --table "+events, 0)
	waitRisks(t, c.proc, []string{"partitions-added:public.t"})

	// The remedy for a table. The new topic has yet another count, which moves no key.
	c.stop()
	c.deleteTopic(table)
	c.set(yamlMap{"topics": yamlMap{"partitions": 8}}).start()
	c.kafka.WaitCommitted(t, table, 2)
	c.waitDelivered()
	waitRisks(t, c.proc, nil)
}

func TestADeletedEventTopicAndAnEditOfThePublicationAreStored(t *testing.T) {
	t.Parallel()
	c := newRiskScenario(t, "CREATE TABLE t (id int PRIMARY KEY, v text)")
	events, pay := c.name+".events", "INSERT INTO outbox (aggregate_id) VALUES ('a')"
	c.catchUp()
	c.pg.Exec(pay)
	c.catchUp()
	c.deleteTopic(events)
	c.pg.Exec(pay)
	c.catchUp()
	c.start()
	waitRisks(t, c.proc, []string{"event-topic-deleted:" + events})
	if n := len(c.kafka.WaitCommitted(t, events, 1)); n != 1 {
		t.Errorf("the topic has %d events; the earlier one must not be sent unasked", n)
	}
	c.expectOutput("status --addr "+c.proc.Admin().URL(), 0, "recover -c FILE --accept-kafka")
	c.expectOutput("outbox replay --table public.outbox --all --in-place --yes", 0) // it may precede the anchor slot
	c.kafka.WaitCommitted(t, events, 2)
	c.expectOutput("dismiss event-topic-deleted --yes", 0)
	waitRisks(t, c.proc, nil)
	if c.pg.Value("SELECT current_setting('server_version_num')::int >= 150000") != "true" {
		return // no row filters
	}

	// A filter that the file adds and removes is no edit by hand.
	c.reloadWith(yamlMap{"source": yamlMap{"rows": yamlMap{"public.t": "id > 0"}}})
	c.waitDelivered()
	delete(c.config["source"].(yamlMap), "rows")
	c.reloadWith(nil)
	c.waitDelivered()
	waitRisks(t, c.proc, nil)
	c.stop()
	c.pg.Exec(fmt.Sprintf("ALTER PUBLICATION walrelay_%s DROP TABLE t; ALTER PUBLICATION walrelay_%[1]s ADD TABLE t (id)", c.name))
	c.start()
	c.waitIncident("publication-edit-undone")
}

func TestOnlyAnOutboxThatIsReplacedWithCopiesIsAnIncident(t *testing.T) {
	t.Parallel()
	c := newRiskScenario(t, "ALTER TABLE outbox ADD seq bigserial, ADD published_at timestamptz")
	c.set(yamlMap{
		"source": yamlMap{"tables": []string{"public.none*"}}, "dead-letter": yamlMap{"events": "on-error"},
		"outbox": []any{yamlMap{"table": "public.outbox", "topic": c.name + ".events", "after": "mark", "snapshot": "pending"}},
	})
	const pay = "INSERT INTO outbox (aggregate_id) VALUES ('a');"
	const swap = "ALTER TABLE outbox RENAME TO %[1]s; CREATE TABLE outbox (LIKE %[1]s INCLUDING ALL);"
	c.start()
	c.stop()
	c.pg.Exec(fmt.Sprintf(swap, "first"))
	c.pg.Exec(pay)
	c.catchUp()
	if _, out, _ := c.command("dismiss"); strings.Contains(out, "outbox-replaced") {
		t.Errorf("a table that began empty has no copies: %s", out)
	}
	c.pg.Exec(fmt.Sprintf(swap, "second") + pay)
	c.catchUp()
	c.waitIncident("outbox-replaced")

	// psql without a transaction: the copies are older than the new name.
	c.expectCommand(0, "", "dismiss", "outbox-replaced", "--yes")
	c.catchUp()
	if _, out, _ := c.command("dismiss"); strings.Contains(out, "outbox-replaced") {
		t.Errorf("the warning has outlived its dismissal: %s", out)
	}
	c.pg.Exec(pay + "CREATE TABLE next (LIKE outbox INCLUDING ALL); INSERT INTO next TABLE outbox")
	c.pg.Exec("ALTER TABLE outbox RENAME TO third; ALTER TABLE next RENAME TO outbox")
	c.catchUp()
	c.waitIncident("outbox-replaced")
}

func TestAFileForEventsCanFollowTheAdviceAboutChildrenAndNumbers(t *testing.T) {
	t.Parallel()
	c := newRiskScenario(t, "ALTER TABLE outbox ADD version int DEFAULT 1; CREATE TABLE child () INHERITS (outbox)")
	c.set(yamlMap{"source": yamlMap{"tables": []string{}}})
	c.expectCommand(3, `set source.tables to \[public.outbox, "!public.child"\]`, "check")
	c.set(yamlMap{"source": yamlMap{"tables": []string{"public.outbox", "!public.child"}}})
	const twice = "INSERT INTO outbox (aggregate_id) VALUES ('a'), ('a')"
	c.catchUp()
	c.pg.Exec(twice)
	c.catchUp()
	c.expectCommand(1, "irregular-aggregate-seq", "status")

	c.set(yamlMap{"accept": []string{"irregular-aggregate-seq:public.outbox"}})
	c.expectCommand(0, "", "dismiss", "events-out-of-sequence", "--yes")
	c.catchUp()
	c.pg.Exec(twice)
	c.catchUp()
	c.expectCommand(0, "no warning is stored", "dismiss")
}

func TestAnAttachedPartitionThatIsNotReadStaysInTheStatus(t *testing.T) {
	t.Parallel()
	c := newRiskScenario(t, `CREATE TABLE p (id int PRIMARY KEY) PARTITION BY RANGE (id);
		CREATE TABLE p_1 PARTITION OF p FOR VALUES FROM (0) TO (10);
		CREATE TABLE p_2 (LIKE p INCLUDING ALL); INSERT INTO p_2 VALUES (11)`)
	c.set(yamlMap{"source": yamlMap{"tables": []string{"public.p"}}, "snapshot": yamlMap{"mode": "never"}}).start()
	c.pg.Exec("ALTER TABLE p ATTACH PARTITION p_2 FOR VALUES FROM (10) TO (20)")
	waitRisks(t, c.proc, []string{"partition-rows-differ:public.p"})
	c.expectOutput("snapshot --table public.p --replace", 0)
	waitRisks(t, c.proc, nil)
}

func TestAPollerShowsUncleanElections(t *testing.T) {
	t.Parallel()
	c := newPollingScenario(t, 100).set(yamlMap{"admin": yamlMap{"listen": "127.0.0.1:0"}})
	c.kafka.CreateTopic(t, c.eventTopic(), 2, "unclean.leader.election.enable", "true")
	c.pollingFill(1, 1)
	c.launch()
	c.kafka.WaitCommitted(t, c.eventTopic(), 1)
	waitRisks(t, c.proc, []string{"unclean-elections:"})
}

// wantNoTicket fails if a connector of the guide would raise a ticket. The status takes its risks from check's code.
func (r *guideReader) wantNoTicket(files ...string) {
	for _, file := range files {
		var report struct{ Findings []struct{ ID problem.ID } }
		r.must(json.Unmarshal([]byte(r.sh(0, "walrelay check -o json -c "+file)), &report))
		for _, f := range report.Findings {
			if f.ID.Class() == problem.Ticket {
				r.t.Errorf("%s raises the ticket %s", file, f.ID)
			}
		}
		r.sh(0, "walrelay dismiss -c "+file, "no warning is stored")
	}
}
