package e2e

import (
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/internal/dev/harness"
)

const (
	eventsFile    = " -c shop-events.yaml"
	catchUpEvents = "walrelay run --until-caught-up" + eventsFile
)

// timelessBank is a bank whose outbox has Debezium's five columns, and keeps its rows.
type timelessBank struct{ *bank }

// startTimelessBank delivers two events for each account, of which the first has expired.
func startTimelessBank(t *testing.T, options ...harness.PGOption) *timelessBank {
	b := &timelessBank{bank: newBank(t, options...)}
	b.asApp(`DROP TABLE outbox; CREATE TABLE outbox (id uuid PRIMARY KEY, aggregatetype varchar(255) NOT NULL,
  aggregateid varchar(255) NOT NULL, type varchar(255) NOT NULL, payload jsonb)`)
	b.sh(3, fmt.Sprintf("walrelay init --yes --name %s --for events --dsn %s --brokers %s -o draft.yaml",
		b.Name, b.DSN(), b.Kafka.Brokers()[0]), "could lose events", "DEFAULT 'epoch'")
	b.SetUp(b.initFile(harness.Binary(t), "events", "shop-events.yaml", nil))
	b.write("shop.yaml", "") // for moveTo
	b.sh(0, catchUpEvents)
	b.deliver()
	admin := kadm.NewClient(b.Kafka.Client(t))
	ends, err := admin.ListEndOffsets(t.Context(), b.topic())
	b.must(err)
	deleted, err := admin.DeleteRecords(t.Context(), ends.Offsets())
	b.must(err)
	b.must(deleted.Error())
	b.deliver()
	return b
}

func (b *timelessBank) pay() {
	b.PG.Exec(fmt.Sprintf(`WITH a AS (UPDATE accounts SET n = n + 1 WHERE id <= %d RETURNING *)
INSERT INTO outbox (id, aggregatetype, aggregateid, type, payload)
SELECT gen_random_uuid(), '%s', id, 'paid', to_jsonb(n) FROM a`, bankAccounts, b.Name))
}

func (b *timelessBank) deliver() {
	b.t.Helper()
	b.pay()
	b.sh(0, catchUpEvents)
}

// failOver also resets the statistics. A real standby has none, but the harness copies a stopped server with them.
func (b *timelessBank) failOver() {
	b.moveTo(b.copyServer())
	b.PG.Exec("SELECT pg_stat_reset()")
}

func TestAfterAFailoverTheLikelyRowsAreSentOnAYes(t *testing.T) {
	t.Parallel()
	b := startTimelessBank(t, harness.Dedicated())
	b.pay()
	b.failOver()
	b.sh(2, "echo no | walrelay recover"+eventsFile, "after a failover", "long so far",
		": 4 rows are sent", "For 4 of the rows that is likely")
	b.sh(0, "walrelay recover --yes"+eventsFile)
	b.deliver()
	b.wantEvents("2 3 4")
}

// A promotion resets the statistics, so only the checkpoint shows that this application updates its rows.
//
//test:extended
func TestAfterAFailoverAnOutboxThatWasEverUpdatedGetsACommandInstead(t *testing.T) {
	t.Parallel()
	b := startTimelessBank(t, harness.Dedicated())
	const scrub = "UPDATE outbox SET type = type WHERE payload = '1'"
	b.PG.Exec(scrub)
	b.PG.WaitValue("t", "SELECT pg_stat_get_tuples_updated('outbox'::regclass) > 0")
	running := harness.Start(t, b.read("shop-events.yaml"))
	harness.WaitFor(t, "the checkpoint to remember the update", longTimeout, func() (bool, error) {
		hasUpdate := func(r *kgo.Record) bool { return strings.Contains(string(r.Value), `"updated":[`) }
		return slices.ContainsFunc(b.Kafka.Committed(t, "_walrelay."+b.Name+"-events"), hasUpdate), nil
	})
	running.Kill()
	b.sh(0, catchUpEvents) // the position passes the last catalog poll
	b.PG.Exec(scrub)
	b.pay()
	b.failOver()
	said := b.sh(0, "walrelay recover --yes 2>&1"+eventsFile, ": 0 rows are sent", "8 rows of outbox")
	b.deliver()
	b.wantEvents("2 4")
	b.warns("shop-events.yaml", "rows of outbox public.outbox are not sent")
	b.replayAsPrinted(said)
	if got := len(b.Kafka.Committed(t, b.topic())); got != 4*bankAccounts {
		t.Errorf("%d events, want the earlier ones and one for each row that was not judged", got)
	}
}

//test:extended
func TestAFewRowsThatCannotBeJudgedAreNamedInTheCommandThatSendsThem(t *testing.T) {
	t.Parallel()
	b := startTimelessBank(t)
	b.PG.CleanupSlots()
	b.pay()
	b.PG.Exec("DELETE FROM outbox WHERE payload = '1'")
	b.PG.Exec("ALTER TABLE outbox ADD note text") // this may have rewritten the rows
	said := b.sh(0, "walrelay recover --yes 2>&1"+eventsFile, ": 0 rows are sent", "4 rows of outbox", "IN (VALUES")
	b.deliver()
	b.replayAsPrinted(said)
	b.wantEvents("2 4 3")
}

// replayAsPrinted runs the command for the unjudged rows that recover has printed.
func (b *timelessBank) replayAsPrinted(said string) {
	b.t.Helper()
	running := harness.Start(b.t, b.read("shop-events.yaml"))
	defer running.Kill()
	command := regexp.MustCompile(`walrelay outbox replay .* --in-place`).FindString(said)
	b.sh(0, strings.Replace(command, " -c FILE", eventsFile, 1)+" --yes")
}

// The horizon of the last catalog poll is lost with the commits, so the delivered rows date the others.
func TestTheEventsOfLostCommitsAreListedAndVerifyWaitsForTheirDismissal(t *testing.T) {
	t.Parallel()
	b := startTimelessBank(t, harness.Dedicated())
	b.PG.Exec("DELETE FROM outbox WHERE payload = '1'")
	backup := b.copyServer()
	b.deliver()
	lost := strings.Fields(b.PG.Value("SELECT string_agg(id::text, ' ') FROM outbox WHERE payload = '3'"))
	b.moveTo(backup)
	b.pay()

	var plan struct {
		Undone []struct{ ID, Topic string } `json:"undone_events"`
	}
	b.must(json.Unmarshal([]byte(b.sh(0, "walrelay recover --accept-source --dry-run -o json"+eventsFile)), &plan))
	if len(plan.Undone) != bankAccounts || plan.Undone[0].Topic != b.topic() {
		t.Errorf("the plan lists %v, want the events %v", plan.Undone, lost)
	}
	b.sh(0, "walrelay recover --accept-source --yes 2>&1"+eventsFile, append(lost, "consumers must undo", ": 4 rows are sent")...)
	b.deliver()
	b.wantEvents("2 3 3 4")
	for _, id := range lost {
		b.warns("shop-events.yaml", id)
	}
	const verify = "walrelay verify --accept-duplicates" + eventsFile
	b.sh(4, verify, "INCOMPLETE", "recovery-loss --table public.outbox")
	b.sh(0, "walrelay dismiss recovery-loss --table public.outbox --yes"+eventsFile)
	b.sh(0, catchUpEvents)
	b.sh(0, verify)
}

//test:extended
func TestLostCommitsAreListedForTopicsThatNoRowLeadsTo(t *testing.T) {
	t.Parallel()
	b := startBank(t, []string{"after: keep", "after: delete", "\noutbox:\n", "\noutbox:\n  - {message-prefix: notes, topic: notes}\n"},
		harness.Dedicated())
	backup := b.copyServer()
	b.pay(1)
	b.sh(0, catchUpEvents)
	b.moveTo(backup)
	b.sh(0, "walrelay recover --accept-source --dry-run"+eventsFile, "keep 4 of their events", "12 in topic "+b.topic())
}

//test:extended
func TestTheColumnThatCheckAdvisesKeepsEventsExactInAMove(t *testing.T) {
	t.Parallel()
	b := startTimelessBank(t)
	advice := regexp.MustCompile(`ALTER TABLE .*clock_timestamp\(\)`)
	printed := advice.FindString(b.findings(0, eventsFile)["lost-slot-no-time"].Remedy)
	b.asApp(printed)
	b.requireIDs(b.findings(0, eventsFile), "-lost-slot-no-time")
	block := b.blocks("docs/how-to/move-postgres.md", "## Give each outbox a time", "sql")[0]
	documented := strings.Join(strings.Fields(block), " ")
	if documented != strings.ReplaceAll(printed, `"`, "")+";" {
		t.Errorf("check prints %s, but the manual has %s", printed, documented)
	}
	b.deliver()
	b.PG.CleanupSlots()
	for range 3 {
		b.pay()
	}
	b.PG.Exec("UPDATE outbox SET id = id") // like a dump, this leaves one xmin and no default in the catalog
	b.PG.Exec("VACUUM FULL outbox")
	b.sh(0, "walrelay recover --yes 2>&1"+eventsFile, ": 12 rows are sent")
	b.deliver()
	b.wantEvents("2 3 4 5 6 7")
}

//test:extended
func TestATimeThatAMigrationHasFilledSendsNoExpiredEventAgain(t *testing.T) {
	t.Parallel()
	for name, migration := range map[string]string{
		"a default":          "ALTER TABLE outbox ADD created_at timestamptz NOT NULL DEFAULT now()",
		"a volatile default": "ALTER TABLE outbox ADD created_at timestamptz NOT NULL DEFAULT clock_timestamp()",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := startTimelessBank(t)
			b.expectEveryEvent()
			var written int64
			for _, r := range b.Kafka.Committed(t, b.topic()) {
				written = max(written, r.Timestamp.Unix())
			}
			b.PG.WaitValue("t", "SELECT extract(epoch FROM now()) > $1", written+4) // the margin for clocks
			b.asApp(migration)
			b.deliver()
			running := harness.Start(t, b.read("shop-events.yaml"))
			b.sh(4, "walrelay verify --repair --table public.outbox"+eventsFile, "may have removed")
			running.Kill()
			b.PG.CleanupSlots()
			b.pay()
			b.sh(0, "walrelay recover --yes 2>&1"+eventsFile, ": 4 rows are sent")
			b.deliver()
			b.wantEvents("2 3 4 5")
		})
	}
}

// The fill reaches the expired rows last, so their times follow those of all rows that have their events.
//
//test:extended
func TestAFillInBatchesSendsNoExpiredEventAgain(t *testing.T) {
	t.Parallel()
	for name, isInGap := range map[string]bool{"before the gap": false, "in the gap": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := startTimelessBank(t)
			b.expectEveryEvent()
			b.asApp("ALTER TABLE outbox ADD created_at timestamptz; ALTER TABLE outbox ALTER created_at SET DEFAULT now()")
			after := b.Kafka.Committed(t, b.topic())[bankAccounts-1].Timestamp.Unix() + 4 // the margin for clocks
			for i, batch := range []string{"aggregateid = '1' AND payload = '2'", "payload = '2'", "true"} {
				b.PG.WaitValue("t", "SELECT extract(epoch FROM now()) > $1", after+2*int64(i))
				b.PG.Exec("UPDATE outbox SET created_at = now() WHERE created_at IS NULL AND " + batch)
			}
			if isInGap {
				b.PG.CleanupSlots()
				b.sh(0, "walrelay recover --yes 2>&1"+eventsFile, ": 0 rows are sent")
			}
			b.deliver()
			harness.Start(t, b.read("shop-events.yaml"))
			b.sh(4, "walrelay verify --repair --table public.outbox"+eventsFile)
			b.wantEvents("2 3")
		})
	}
}

//test:extended
func TestRecoverJudgesNoRowOfAnExcludedChild(t *testing.T) {
	t.Parallel()
	b := newBank(t)
	b.SetUp(b.initFile(harness.Binary(t), "events", "shop-events.yaml", nil))
	const tables = `tables: [public.outbox, "!public.archive"]`
	b.write("shop-events.yaml", strings.Replace(b.read("shop-events.yaml"), "tables: []", tables, 1))
	b.sh(0, catchUpEvents)
	b.PG.CleanupSlots()
	b.asApp("CREATE TABLE archive () INHERITS (outbox)")
	for _, table := range []string{"outbox", "archive"} {
		b.PG.Exec("INSERT INTO " + table + ` (aggregate_type, aggregate_id, aggregate_seq, event_type, payload)
VALUES ('` + b.Name + "', '1', 1, 'paid', '1')")
	}
	b.sh(0, "walrelay recover --yes 2>&1"+eventsFile, ": 1 rows are sent")
}

func TestAGapWithIDsInBlocksIsSentByItsTime(t *testing.T) {
	t.Parallel()
	b := newBank(t)
	b.asApp(`ALTER TABLE outbox DROP aggregate_seq, ALTER id DROP DEFAULT; DROP SEQUENCE outbox_id_seq;
CREATE SEQUENCE outbox_seq INCREMENT 50`)
	b.SetUp(b.initFile(harness.Binary(t), "events", "shop-events.yaml", nil))
	pay := func(rounds ...int) { // two instances take turns
		for _, n := range rounds {
			b.PG.Exec(fmt.Sprintf(`INSERT INTO outbox (id, aggregate_type, aggregate_id, event_type, payload)
SELECT %d + g, '%s', g, 'paid', '%d' FROM generate_series(1, %d) g`, n%2*50+n/2*bankAccounts, b.Name, n, bankAccounts))
		}
	}
	pay(1, 2, 3)
	b.sh(0, catchUpEvents)
	b.PG.CleanupSlots()
	pay(4, 5, 6)
	b.sh(0, "walrelay recover --yes"+eventsFile)
	b.sh(0, catchUpEvents)
	b.wantEvents("1 2 3 4 5 6")
}
