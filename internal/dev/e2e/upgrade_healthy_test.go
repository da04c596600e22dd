package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

// releasedApp is an application whose connector a release has set up, with the rights that its check prints.
type releasedApp struct {
	*releasedBank
	layout  appLayout
	written int // rounds of events
}

// appLayout is a way to write events.
type appLayout struct {
	schema string   // replaces the bank's outbox, unless it is empty
	insert string   // writes one round of events; $TYPE is their aggregate type, and $N the round's number
	each   int      // events in a round, if more than 1
	job    string   // for init --for
	edits  []string // of the file
	// history is what happens under the release, between two rounds.
	history func(a *releasedApp)
	// tickets are the risks that the changelog announces for this layout, as riskIDs prints them, and those that the
	// release would report too. $TYPE is as in insert.
	tickets []string
	// topics are the endings of the event topics' names, if the file of init adds any.
	topics []string
}

const (
	appFile      = "walrelay.yaml"
	serialInsert = `INSERT INTO outbox (aggregate_type, aggregate_id, aggregate_seq, event_type, payload)
VALUES ('$TYPE', 'a', $N, 'paid', '$N')`
	tenantOutbox = `CREATE SCHEMA @; CREATE TABLE @.outbox (id bigserial PRIMARY KEY, aggregate_type text NOT NULL,
  aggregate_id text NOT NULL, event_type text NOT NULL DEFAULT 'paid', payload jsonb NOT NULL);`
	tenantInsert = "INSERT INTO @.outbox (aggregate_type, aggregate_id, payload) VALUES ('$TYPE', '@', '$N');"
)

func debeziumLayout() appLayout {
	return appLayout{
		schema: `CREATE TABLE outbox (id uuid PRIMARY KEY, aggregatetype varchar(255) NOT NULL,
  aggregateid varchar(255) NOT NULL, type varchar(255) NOT NULL, payload jsonb)`,
		insert: "INSERT INTO outbox VALUES (gen_random_uuid(), '$TYPE', 'a', 'paid', '$N')",
	}
}

// hibernateLayout has two instances, which take turns, and each have a block of ids.
func hibernateLayout() appLayout {
	return appLayout{
		schema: `CREATE SEQUENCE outbox_seq INCREMENT 50; CREATE TABLE outbox (id bigint PRIMARY KEY,
  aggregate_type text NOT NULL, aggregate_id text NOT NULL, event_type text NOT NULL, payload jsonb NOT NULL,
  created_at timestamptz NOT NULL, published_at timestamptz)`,
		insert: "INSERT INTO outbox VALUES ($N + $N % 2 * 1000, '$TYPE', 'a', 'paid', '$N', clock_timestamp())",
	}
}

func healthyLayouts(release string) map[string]appLayout {
	deleting := debeziumLayout()
	deleting.insert += "; DELETE FROM outbox"
	tenants := appLayout{
		schema: inSchema("a", tenantOutbox) + inSchema("b", tenantOutbox),
		insert: inSchema("a", tenantInsert) + inSchema("b", tenantInsert), each: 2,
	}
	changedTopics := appLayout{insert: serialInsert, history: (*releasedApp).changeTopics}
	if release == release0100 { // its init gives all tenants one topic, and it does not watch its topics
		tenants.tickets = []string{"outbox-ids-collide:a.outbox"}
	} else {
		tenants.topics = []string{".a", ".b"}
		changedTopics.tickets = []string{
			"event-topic-deleted:outbox.event.$TYPE-renewed", "event-topic-deleted:outbox.event.$TYPE-retired",
			"partitions-added:outbox.event.$TYPE", "partitions-added:public.accounts",
		}
	}
	return map[string]appLayout{
		"debezium":             debeziumLayout(),
		"debezium, rows leave": deleting,
		"hibernate":            hibernateLayout(),
		"polling": {
			insert: serialInsert, job: "events",
			edits: []string{"after: keep", "after: mark", "  tables: []", "  mode: polling"},
		},
		"tenants": tenants,
		"later migrations": {
			insert: serialInsert, edits: []string{"after: keep", "after: mark"}, history: (*releasedApp).migrate,
			tickets: []string{"column-undecided:public.api_keys", "new-partitions-lack-identity:public.days"},
		},
		"numbers skip": {
			insert:  strings.Replace(serialInsert, "'a', $N", "'a', 2 * $N", 1),
			tickets: []string{"events-out-of-sequence:public.outbox"},
		},
		"topics have changed": changedTopics,
	}
}

func newReleasedApp(t *testing.T, release string, layout appLayout) *releasedApp {
	a := &releasedApp{releasedBank: newReleasedBank(t, release), layout: layout}
	a.layout.tickets = nil
	for _, ticket := range layout.tickets {
		a.layout.tickets = append(a.layout.tickets, strings.ReplaceAll(ticket, "$TYPE", a.Name))
	}
	if layout.schema != "" {
		a.PG.Exec(fmt.Sprintf("GRANT CREATE ON DATABASE %s TO %s", a.PG.Name, a.app))
		a.asApp("DROP TABLE outbox; " + layout.schema)
	}
	return a
}

// emit commits rounds of events, each in a transaction of its own.
func (a *releasedApp) emit(rounds int) {
	for range rounds {
		a.written++
		a.PG.Exec(strings.NewReplacer("$TYPE", a.Name, "$N", fmt.Sprint(a.written)).Replace(a.layout.insert))
	}
}

// changeTopics adds partitions to the topics of events and of the table. It deletes two other topics of events, and
// the release creates one of them again.
func (a *releasedApp) changeTopics() {
	deliver := func(suffix string, n int) {
		a.PG.Exec(strings.NewReplacer("$TYPE", a.Name+suffix, "$N", fmt.Sprint(n)).Replace(serialInsert))
		a.catchUpWith(a.old, appFile)
	}
	deliver("-retired", 1)
	deliver("-renewed", 1)
	admin, accounts := kadm.NewClient(a.Kafka.Client(a.t)), a.Name+".public.accounts"
	deleted, err := admin.DeleteTopics(a.t.Context(), a.topic()+"-retired", a.topic()+"-renewed")
	a.must(errors.Join(err, deleted.Error()))
	grown, err := admin.UpdatePartitions(a.t.Context(), 3, a.topic(), accounts)
	a.must(errors.Join(err, grown.Error()))
	harness.WaitFor(a.t, "the changed topics", longTimeout, func() (bool, error) {
		list, err := admin.ListTopics(a.t.Context())
		haveGrown := len(list[a.topic()].Partitions) == 3 && len(list[accounts].Partitions) == 3
		return haveGrown && !slices.ContainsFunc(deleted.Sorted(), func(d kadm.DeleteTopicResponse) bool {
			return list.Has(d.Topic)
		}), err
	})
	a.PG.Exec("UPDATE accounts SET n = 1")
	deliver("-renewed", 2)
}

// migrate adds a table with a secret, and a partitioned table without a primary key.
func (a *releasedApp) migrate() {
	a.asApp(`CREATE TABLE api_keys (id int PRIMARY KEY, token text); INSERT INTO api_keys VALUES (1, 'k');
CREATE TABLE days (day int) PARTITION BY RANGE (day); CREATE TABLE days_1 PARTITION OF days DEFAULT;
ALTER TABLE days REPLICA IDENTITY FULL; ALTER TABLE days_1 REPLICA IDENTITY FULL`)
	a.SQL(a.shWith(a.old, 3, "walrelay check --fix=sql"))
}

// waitEvents returns the payloads of the topics, once they have as many as were written.
func (a *releasedApp) waitEvents() (payloads []string) {
	a.t.Helper()
	want := a.written * max(a.layout.each, 1)
	endings := a.layout.topics
	if endings == nil {
		endings = []string{""}
	}
	for _, ending := range endings {
		for _, r := range a.Kafka.WaitCommitted(a.t, a.topic()+ending, want/len(endings)) {
			payloads = append(payloads, string(r.Value))
		}
	}
	if len(payloads) != want {
		a.t.Fatalf("the topic has the events %v, want %d", payloads, want)
	}
	return payloads
}

// wantNoOtherTicket requires that check passes, and foresees only the layout's tickets. A running connector repeats
// some of those checks only after a while.
func (a *releasedApp) wantNoOtherTicket() {
	a.t.Helper()
	var report struct {
		Findings []struct {
			ID              problem.ID
			Status, Message string
		}
	}
	a.must(json.Unmarshal([]byte(a.sh(0, "walrelay check -o json")), &report))
	if len(report.Findings) == 0 {
		a.t.Fatal("check has no findings")
	}
	for _, f := range report.Findings {
		isAnnounced := slices.ContainsFunc(a.layout.tickets, func(ticket string) bool {
			return strings.HasPrefix(ticket, string(f.ID)+":")
		})
		if f.Status == "warning" && f.ID.Class() == problem.Ticket && !isAnnounced {
			a.t.Errorf("check warns of %s: %s", f.ID, f.Message)
		}
	}
}

//test:extended
func TestAHealthyConnectorOfAReleaseIsNeitherRefusedNorAlarmedByTheUpgrade(t *testing.T) {
	t.Parallel()
	eachRelease(t, releasesSince(release0100), upgradeHealthyConnectors)
}

func upgradeHealthyConnectors(t *testing.T, release string) {
	for name, layout := range healthyLayouts(release) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a := newReleasedApp(t, release, layout)
			a.setUp(layout.job, appFile, layout.edits)
			a.emit(2)
			a.catchUpWith(a.old, appFile)
			if layout.history != nil {
				layout.history(a)
			}
			a.emit(2)
			a.catchUpWith(a.old, appFile)
			a.shWith(a.old, 0, "walrelay check")
			a.emit(2)

			a.wantNoOtherTicket()
			p := harness.Start(t, a.read(appFile))
			a.waitEvents()
			a.emit(2)
			a.waitEvents()
			harness.WaitFor(t, "readiness", longTimeout, func() (bool, error) {
				code, _ := p.Admin().Get("/readyz")
				return code == http.StatusOK, nil
			})
			var tickets []problem.Problem
			harness.WaitFor(t, "the expected number of tickets", longTimeout, func() (bool, error) { // the watch asks twice
				tickets = slices.DeleteFunc(riskReport(t, p).Details, func(p problem.Problem) bool { return p.Harmless })
				return len(riskIDs(tickets)) >= len(a.layout.tickets), nil
			})
			if got := riskIDs(tickets); !slices.Equal(got, a.layout.tickets) {
				t.Errorf("the status has the tickets %q, want %q: %+v", got, a.layout.tickets, tickets)
			}
			p.Term()
			p.Wait(longTimeout)

			a.emit(1)
			a.catchUpWith(a.current, appFile)
			a.waitEvents()
		})
	}
}

// The order of a read is part of its progress, so this build may not change the order that a release has chosen.
//
//test:extended
func TestAReadOfPooledIDsKeepsItsOrderThroughAnUpgrade(t *testing.T) {
	t.Parallel()
	eachRelease(t, releasesSince(release0100), func(t *testing.T, release string) {
		a := newReleasedApp(t, release, hibernateLayout())
		a.emit(120)
		a.prepare("events", appFile, smallEventBatches())
		a.sendPart(a.old, appFile, a.topic())
		a.sendPart(a.current, appFile, a.topic())
		a.catchUpWith(a.current, appFile)

		var want, even, odd []string
		for n := 1; n <= a.written; n += 2 {
			want = append(want, fmt.Sprint(n), fmt.Sprint(n+1))
			odd, even = append(odd, fmt.Sprint(n)), append(even, fmt.Sprint(n+1))
		}
		if release == release0100 { // it reads by id, not by time
			want = slices.Concat(even, odd)
		}
		if got := a.waitEvents(); !slices.Equal(got, want) {
			t.Errorf("the events are %v, want %v", got, want)
		}
	})
}

// The ids of Debezium's table have no order, so a release stores a list of them.
//
//test:extended
func TestARecoveryOfAReleaseIsFinishedForRowsWithoutAnOrder(t *testing.T) {
	t.Parallel()
	eachRelease(t, releasesSince(release0100), func(t *testing.T, release string) {
		layout := debeziumLayout()
		layout.schema += "; ALTER TABLE outbox ADD created_at timestamptz NOT NULL DEFAULT now()"
		a := newReleasedApp(t, release, layout)
		a.setUp("events", appFile, smallEventBatches())
		a.emit(2)
		a.catchUpWith(a.old, appFile)
		a.PG.CleanupSlots()
		a.emit(100)
		a.shWith(a.old, 0, "walrelay recover --yes", "100 rows are sent")
		a.sendPart(a.old, appFile, a.topic())
		saveSample(t, a.Kafka, "_walrelay."+a.Name+"-events", release, "recovery-by-keys")
		a.emit(1)
		a.catchUpWith(a.current, appFile)
		for i, payload := range a.waitEvents() {
			if payload != fmt.Sprint(i+1) {
				t.Fatalf("event %d has the payload %s", i+1, payload)
			}
		}
		a.warns(appFile, "")
	})
}
