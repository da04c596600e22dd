package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/base/testhook"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

// bank is an application with the two files of init, and only the rights that check prints. Its event ids are serial.
type bank struct {
	*renter
	t *testing.T
}

const bothFiles = " -c shop-events.yaml shop.yaml"

// bankFiles maps the values of init --for to their files.
var bankFiles = map[string]string{"events": "shop-events.yaml", "tables": "shop.yaml"}

// startBank delivers two events for each account. edits are pairs of old and new text in the files.
func startBank(t *testing.T, edits []string, options ...harness.PGOption) *bank {
	b := newBank(t, options...)
	for _, job := range []string{"events", "tables"} {
		b.SetUp(b.initFile(harness.Binary(t), job, bankFiles[job], edits))
	}
	b.catchUp()
	b.pay(2)
	b.catchUp()
	return b
}

// newBank has the tables, and no connector.
func newBank(t *testing.T, options ...harness.PGOption) *bank {
	b := &bank{startRenter(t, options...), t}
	b.asApp(`DROP TABLE outbox, orders; CREATE TABLE accounts (id int PRIMARY KEY, n int);
INSERT INTO accounts SELECT generate_series(1, 100), 0; ANALYZE accounts;
CREATE TABLE outbox (id bigserial PRIMARY KEY, aggregate_type text NOT NULL, aggregate_id text NOT NULL,
  aggregate_seq bigint NOT NULL, event_type text NOT NULL, payload jsonb NOT NULL,
  created_at timestamptz NOT NULL DEFAULT now(), published_at timestamptz)`)
	return b
}

// initFile writes a file with the init of a binary, and returns its edited text. An empty job leaves out --for.
func (b *bank) initFile(binary, job, file string, edits []string) string {
	b.t.Helper()
	flags := "--name " + b.Name
	if job != "" {
		flags += "-" + job + " --for " + job
	}
	b.shWith(binary, 3, fmt.Sprintf("walrelay init --yes %s --dsn %s --brokers %s -o %s",
		flags, b.DSN(), b.Kafka.Brokers()[0], file))
	text := regexp.MustCompile(`(?m)^(admin:|  listen:).*\n`).ReplaceAllString(b.read(file), "")
	edit := strings.NewReplacer(append(slices.Clone(edits), "  # tls:", "  sasl: "+b.SASL()+"\n  # tls:",
		"partitions: 6", "partitions: 2")...)
	text = edit.Replace(text) + "admin: {listen: '127.0.0.1:0'}\n"
	b.write(file, text)
	return text
}

func (b *bank) read(file string) string {
	text, err := os.ReadFile(filepath.Join(b.dir, file))
	b.must(err)
	return string(text)
}

const bankAccounts = 4 // that get payments

func (b *bank) payment(accounts string) string {
	return fmt.Sprintf(`WITH a AS (UPDATE accounts SET n = n + 1 WHERE %s RETURNING *)
INSERT INTO outbox (aggregate_type, aggregate_id, aggregate_seq, event_type, payload)
SELECT '%s', id, n, 'paid', to_jsonb(n) FROM a ORDER BY id`, accounts, b.Name)
}

func (b *bank) pay(rounds int) {
	for range rounds {
		b.PG.Exec(b.payment(fmt.Sprint("id <= ", bankAccounts)))
	}
}

func (b *bank) catchUp() {
	b.t.Helper()
	b.sh(0, "walrelay run -c shop-events.yaml --until-caught-up; walrelay run -c shop.yaml --until-caught-up")
}

func (b *bank) topic() string { return "outbox.event." + b.Name }

// wantEvents requires that each account has exactly these events, in this order.
func (b *bank) wantEvents(numbers string) {
	b.t.Helper()
	b.Kafka.WaitCommitted(b.t, b.topic(), bankAccounts*len(strings.Fields(numbers)))
	got := map[string][]string{}
	for _, r := range b.Kafka.Committed(b.t, b.topic()) {
		got[string(r.Key)] = append(got[string(r.Key)], string(r.Value))
	}
	for account, list := range got {
		if strings.Join(list, " ") != numbers {
			b.t.Errorf("account %s has the events %v, want %s", account, list, numbers)
		}
	}
}

// warns requires that the status of a stopped connector has a warning with this text, or none at all for "".
func (b *bank) warns(file, text string) {
	b.t.Helper()
	var status struct{ Warnings []string }
	b.must(json.Unmarshal([]byte(b.sh(1, "walrelay status -o json -c "+file)), &status))
	if all := strings.Join(status.Warnings, "\n"); (all == "") != (text == "") || !strings.Contains(all, text) {
		b.t.Errorf("%s has the warnings %q, want %q", file, all, text)
	}
}

// copyServer returns a promoted copy of the server, without slots.
func (b *bank) copyServer() *harness.PG {
	standby := b.PG.Standby(nil)
	standby.Exec("SELECT pg_promote()")
	standby.CleanupSlots()
	return standby
}

func (b *bank) moveTo(pg *harness.PG) {
	for _, file := range []string{"shop-events.yaml", "shop.yaml"} {
		b.write(file, strings.ReplaceAll(b.read(file), b.PG.Server.Addr(), pg.Server.Addr()))
	}
	b.PG = pg
}

//test:real-kafka
func TestTheRunbookRecoversBothConnectorsWithOneCommand(t *testing.T) {
	t.Parallel()
	b := startBank(t, []string{"\ntopics:\n", "\nsnapshot:\n  reread-limit: 10\ntopics:\n"})
	command := "echo yes | " + b.blocks("docs/runbook.md", "## The slot is missing, lost or ahead", "sh")[0]
	b.sh(0, command, "needs no recovery")

	// One payment has a lower id and an earlier time than the last delivered ones, and commits in the gap.
	slow, err := pgx.Connect(t.Context(), b.PG.DSN())
	b.must(err)
	defer slow.Close(t.Context())
	_, err = slow.Exec(t.Context(), "BEGIN; "+b.payment("id = 1"))
	b.must(err)
	b.PG.Exec(b.payment("id IN (2, 3, 4)"))
	b.catchUp()
	b.PG.CleanupSlots()
	_, err = slow.Exec(t.Context(), "COMMIT; DELETE FROM accounts WHERE id = 100")
	b.must(err)
	b.pay(1)
	accounts := b.Name + "-tables.public.accounts"
	before := len(b.Kafka.Committed(t, accounts))

	b.sh(4, "walrelay run -c shop-events.yaml", "walrelay recover -c shop-events.yaml")
	b.sh(0, "walrelay recover --dry-run"+bothFiles, "5 rows are sent before newer events", "public.accounts")
	b.sh(2, "echo no | walrelay recover"+bothFiles, "not confirmed")
	b.PG.WaitValue("0", "SELECT count(*) FROM pg_replication_slots WHERE database = current_database()")
	b.asApp("REVOKE SELECT ON accounts FROM " + b.Role)
	b.sh(4, "walrelay recover --yes -c shop.yaml", "cannot read all rows of public.accounts", "nothing was changed")
	b.SQL(b.sh(3, "walrelay check -c shop.yaml --fix=sql"))
	b.sh(0, command)
	b.warns("shop.yaml", "is to be compared")
	b.warns("shop-events.yaml", "has yet to send the events")
	b.sh(0, "walrelay run -c shop.yaml --until-caught-up")
	if sent := len(b.Kafka.Committed(t, accounts)) - before; sent != bankAccounts+2 {
		t.Errorf("%d records repair the table, want the changed rows, a delete and its tombstone", sent)
	}
	b.pay(1)
	b.catchUp()
	b.wantEvents("1 2 3 4 5")
	b.warns("shop.yaml", "")
	b.warns("shop-events.yaml", "")
}

func TestARecoveryIsRepeatedAfterAKillAtAnyStep(t *testing.T) {
	t.Parallel()
	for _, after := range []string{"keep", "mark", "delete"} {
		t.Run(after, func(t *testing.T) {
			t.Parallel()
			b := startBank(t, []string{"after: keep", "after: " + after})
			const command = " walrelay recover --yes -c shop-events.yaml"
			b.PG.CleanupSlots()
			for _, step := range []testhook.Step{testhook.SlotsDropped, testhook.SlotCreated, testhook.CheckpointAcked, testhook.Committed} {
				b.pay(1)
				b.sh(137, "export "+testhook.KillEnv+"="+testhook.KillSpec(step, 1)+";"+command)
			}
			b.sh(0, command, "needs no recovery")
			b.pay(1)
			b.PG.CleanupSlots() // before the first gap is closed
			b.sh(0, command, "20 rows are sent")
			b.pay(1)
			b.sh(0, "walrelay run -c shop-events.yaml --until-caught-up")
			b.wantEvents("1 2 3 4 5 6 7 8")
			b.warns("shop-events.yaml", "")
		})
	}
}

// The topics of the first rows are read beside the other rows, and any others afterwards.
//
//test:extended
func TestATopicThatOnlyLateRowsHaveIsComparedToo(t *testing.T) {
	t.Parallel()
	b := startBank(t, nil)
	insert := func(suffix string, first, last int) {
		b.PG.Exec(fmt.Sprintf(`INSERT INTO outbox (aggregate_type, aggregate_id, aggregate_seq, event_type, payload)
SELECT '%s', 'x', g, 'paid', to_jsonb(g) FROM generate_series(%d, %d) g`, b.Name+suffix, first, last))
	}
	insert("-early", 1, 3000)
	insert("-late", 1, 3)
	b.catchUp()
	b.PG.CleanupSlots()
	insert("-early", 3001, 3002)
	insert("-late", 4, 5)
	b.sh(0, "walrelay recover --yes -c shop-events.yaml", " 4 rows are sent")
	b.sh(0, "walrelay run -c shop-events.yaml --until-caught-up")
	for suffix, want := range map[string]int{"-early": 3002, "-late": 5} {
		if got := len(b.Kafka.Committed(t, b.topic()+suffix)); got != want {
			t.Errorf("%s has %d events, want %d", b.topic()+suffix, got, want)
		}
	}
	b.warns("shop-events.yaml", "")
}

func TestARecoveryUsesTheAnchorSlotOrReplacesThePublications(t *testing.T) {
	t.Parallel()
	b := startBank(t, nil)
	slot := "walrelay_" + strings.ReplaceAll(b.Name, "-", "_") + "_events"
	running := harness.Start(t, b.read("shop-events.yaml"))
	b.PG.WaitValue("1", "SELECT count(confirmed_flush_lsn) FROM pg_replication_slots WHERE slot_name = $1", slot+"_anchor")
	waitStreaming(running)
	b.sh(0, "walrelay recover -c shop-events.yaml", "needs no recovery")
	running.Kill()
	b.PG.WaitValue("f", "SELECT active FROM pg_replication_slots WHERE slot_name = $1", slot)
	b.PG.Exec("SELECT pg_drop_replication_slot($1)", slot)
	b.pay(1)
	b.PG.Exec("DELETE FROM outbox")
	b.sh(0, "walrelay recover --yes -o json"+bothFiles, `"from-anchor"`, `"nothing"`)
	b.pay(1)
	b.catchUp()
	b.wantEvents("1 2 3 4")

	b.PG.Exec("DROP PUBLICATION " + slot + ", " + slot + "_insert")
	b.pay(1)
	b.sh(4, "walrelay recover --yes -c shop-events.yaml", "check -c shop-events.yaml --fix=sql")
	b.PG.WaitValue("1", "SELECT count(*) FROM pg_replication_slots WHERE slot_name = $1", slot)
	b.SQL(b.sh(3, "walrelay check -c shop-events.yaml --fix=sql"))
	b.sh(0, "walrelay recover --yes -c shop-events.yaml")
	b.pay(1)
	b.catchUp()
	b.wantEvents("1 2 3 4 5 6")
	b.warns("shop-events.yaml", "")
}

func TestARecoveryNeedsTheRightToReadTheTopicsOfTables(t *testing.T) {
	t.Parallel()
	b := startBank(t, nil)
	admin := kadm.NewClient(b.Kafka.Client(t))
	deny := kadm.NewACLs().Deny("User:" + b.Name).DenyHosts("*").Operations(kadm.OpRead).
		ResourcePatternType(kadm.ACLPatternLiteral).Topics(b.Name + "-tables.public.accounts")
	_, err := admin.CreateACLs(t.Context(), deny)
	b.must(err)
	b.PG.CleanupSlots()
	b.sh(4, "walrelay recover --yes -c shop.yaml", "not authorized to read", "walrelay check -c shop.yaml")
	b.PG.WaitValue("0", "SELECT count(*) FROM pg_replication_slots WHERE database = current_database()")
	b.sh(3, "walrelay check -c shop.yaml", "--operation Read")
	_, err = admin.DeleteACLs(t.Context(), deny)
	b.must(err)
	b.sh(0, "walrelay recover --yes -c shop.yaml")
}

func TestPurgedEventsAreReportedUntilTheyAreDismissed(t *testing.T) {
	t.Parallel()
	b := startBank(t, nil)
	b.PG.CleanupSlots()
	b.pay(2)
	b.PG.Exec("DELETE FROM outbox WHERE aggregate_seq = 3")
	b.sh(0, "walrelay recover --yes"+bothFiles, "4 numbers")
	running := harness.Start(t, b.read("shop-events.yaml"))
	b.wantEvents("1 2 4")
	b.sh(4, "walrelay verify -c shop-events.yaml --repair --table public.outbox", "INCOMPLETE", "recovery-loss")
	running.Kill()
	b.warns("shop-events.yaml", "recovery-loss")
	b.sh(0, "walrelay dismiss -c shop-events.yaml recovery-loss --table public.outbox --yes")
	b.catchUp()
	b.warns("shop-events.yaml", "")
}

//test:extended
func TestRowsThatTheApplicationDeletesFirstAreNamedBeforehandAndAfterwards(t *testing.T) {
	t.Parallel()
	b := startBank(t, []string{"after: keep", "after: delete"})
	const check, risk = "walrelay check -c shop-events.yaml", "seems to delete its rows at once"
	if said := b.sh(0, check); strings.Contains(said, risk) {
		t.Errorf("check takes the connector's deletes for the application's:\n%s", said)
	}
	b.PG.Exec(b.payment("id = 1") + "; DELETE FROM outbox")
	b.catchUp()
	b.sh(0, check, risk)
	b.PG.CleanupSlots()
	b.sh(0, "walrelay recover --dry-run -c shop-events.yaml", "cannot be repaired", "before the connector does")
}

//test:extended
func TestAnOutboxThatIsRenamedInTheGapLosesNoEventAndOneThatIsDroppedIsNamed(t *testing.T) {
	t.Parallel()
	b := startBank(t, nil)
	rename := func(from, to string) {
		b.asApp("ALTER TABLE " + from + " RENAME TO " + to)
		b.write("shop-events.yaml", strings.ReplaceAll(b.read("shop-events.yaml"), "public."+from, "public."+to))
	}
	const command, catchUp = "walrelay recover --yes -c shop-events.yaml 2>&1", "walrelay run -c shop-events.yaml --until-caught-up"
	b.PG.CleanupSlots()
	b.pay(1)
	rename("outbox", "events")
	b.sh(0, command, "public.events begins again: 4 rows")
	b.sh(0, catchUp)
	b.wantEvents("1 2 3")
	b.warns("shop-events.yaml", "")

	b.PG.CleanupSlots()
	b.asApp("CREATE TABLE next (LIKE events INCLUDING ALL); DROP TABLE events CASCADE")
	b.write("shop-events.yaml", strings.ReplaceAll(b.read("shop-events.yaml"), "public.events", "public.next"))
	b.SQL(b.sh(3, "walrelay check -c shop-events.yaml --fix=sql"))
	b.sh(0, command)
	b.sh(0, catchUp)
	b.warns("shop-events.yaml", "outbox public.events got")
}

//test:extended
func TestEventsAreNotSentAgainToTheTopicOfARenamedTenant(t *testing.T) {
	t.Parallel()
	c := newScenarioWithoutOutbox(t)
	c.pg.Exec(strings.ReplaceAll(outboxSchema, "outbox", "outbox_a"))
	c.set(yamlMap{"outbox": []any{yamlMap{"table": "public.outbox_*", "topic": c.name + ".{table}", "after": "keep"}}})
	c.catchUp()
	c.pg.Exec(inTable("outbox_a", c.insertEvent("a", 1)))
	c.catchUp()
	c.pg.CleanupSlots()
	c.pg.Exec("ALTER TABLE outbox_a RENAME TO outbox_b;" + inTable("outbox_b", c.insertEvent("a", 2)))
	if code, out, log := c.command("recover", "--dry-run"); code != 0 || !strings.Contains(out, ": 1 rows are sent") {
		t.Errorf("exit code %d, want a plan with only the new row:\n%s%s", code, out, log)
	}
}

//test:extended
func TestTheEventsOfADeletedTopicAreNotSentAgain(t *testing.T) {
	t.Parallel()
	b := startBank(t, nil)
	_, err := kadm.NewClient(b.Kafka.Client(t)).DeleteTopic(t.Context(), b.topic())
	b.must(err)
	b.Kafka.CreateTopic(t, b.topic(), 2)
	b.pay(1)
	running := harness.Start(t, b.read("shop-events.yaml"))
	b.wantEvents("3")
	b.sh(4, "walrelay verify -c shop-events.yaml --repair --table public.outbox", "may have removed")
	running.Kill()
	b.PG.CleanupSlots()
	b.sh(0, "walrelay recover --yes -c shop-events.yaml", " 0 rows are sent before")
}

func TestACopyIsRefusedWhileProductionRunsAndLostCommitsAreNamed(t *testing.T) {
	t.Parallel()
	b := startBank(t, nil, harness.Dedicated())
	backup := b.copyServer()
	b.pay(2)
	b.catchUp()
	production := harness.Start(t, b.read("shop-events.yaml")+"on-fenced: exit\n")
	waitStreaming(production)
	original := b.PG
	b.moveTo(backup)
	b.pay(1) // with the ids, keys and payloads of delivered events
	b.sh(4, "walrelay recover --yes --accept-source -c shop-events.yaml", "running on another server")
	slot := "walrelay_" + strings.ReplaceAll(b.Name, "-", "_") + "_events"
	begins := b.PG.Value("SELECT lsn::text FROM pg_create_logical_replication_slot($1, 'pgoutput')", slot)
	b.sh(4, "walrelay recover --yes --accept-source -c shop-events.yaml", "running on another server")
	b.sh(4, "walrelay checkpoint set --yes -c shop-events.yaml --lsn "+begins, "running on another server")
	original.Exec(b.payment("id <= 4"))
	b.wantEvents("1 2 3 4 5")
	production.Kill()

	b.sh(4, "walrelay run -c shop-events.yaml", "walrelay recover -c shop-events.yaml --accept-source")
	b.sh(4, "walrelay recover --yes"+bothFiles, "has lost commits")
	said := b.sh(0, "walrelay recover --yes --accept-source 2>&1"+bothFiles, "keep 12 of their events", "ids 9 to 20")
	b.asApp(regexp.MustCompile(`SELECT setval[^;]*`).FindString(said))
	b.pay(1)
	b.PG.WaitValue("24", "SELECT max(id) FROM outbox")
	b.catchUp()
	b.wantEvents("1 2 3 4 5 3 4")
	b.warns("shop-events.yaml", "has lost commits")
	b.warns("shop.yaml", "has lost commits")
	b.sh(0, "walrelay dismiss recovery-loss --yes -c shop.yaml")
	b.catchUp()
	b.warns("shop.yaml", "")

	// The outbox has a warning about the lost commits, and one about repeated ids. One command ends both.
	const dismiss = "walrelay dismiss -c shop-events.yaml"
	b.sh(0, dismiss, "to end it: "+dismiss+" recovery-loss --table public.outbox")
	b.sh(1, dismiss+" events-missed --yes", "no stored warning has the id")
	b.sh(1, dismiss+" recovery-loss --table orders --yes", "no stored warning has the id")
	b.sh(2, dismiss+" recovery-loss", "has lost commits", "not confirmed")
	b.sh(0, dismiss+" recovery-loss --yes -o json", `"pending": true`)
	b.catchUp()
	b.warns("shop-events.yaml", "")
	b.sh(0, dismiss, "no warning is stored")
}

//test:extended
func TestRepeatedIDsAreNamedForAnOutboxWithoutRows(t *testing.T) {
	t.Parallel()
	b := startBank(t, []string{"after: keep", "after: delete"}, harness.Dedicated())
	backup := b.copyServer()
	b.pay(2)
	b.catchUp()
	b.moveTo(backup)
	b.sh(0, "walrelay recover --yes --accept-source -c shop-events.yaml 2>&1", "keep 8 of their events", "ids 9 to 16")
}

func TestTwoInstancesRecoverOnceWithoutAPerson(t *testing.T) {
	t.Parallel()
	b := startBank(t, []string{"\nsource:\n", "\nsource:\n  on-lost-slot: recover\n"}, harness.Dedicated())
	b.sh(0, "walrelay check -c shop-events.yaml", "after a lost slot, outbox public.outbox sends")
	b.PG.Exec("ALTER ROLE " + b.Role + " CONNECTION LIMIT -1") // the limit is for one instance
	standby := b.PG.Standby(nil)
	address := harness.StartProxy(t, b.PG.Server.Addr())
	file := strings.Replace(b.read("shop-events.yaml"), b.PG.Server.Addr(), address.Addr(), 1)
	first := harness.Start(t, file)
	waitStreaming(first)
	second := harness.Start(t, file)
	second.WaitLog(longTimeout, harness.Message(logmsg.SlotStandby))

	address.Refuse()
	address.Cut()
	b.pay(1)
	standby.WaitValue("12", "SELECT count(*) FROM outbox")
	standby.Exec("SELECT pg_promote()")
	standby.CleanupSlots()
	b.moveTo(standby)
	b.pay(1)
	address.SetTarget(standby.Server.Addr())
	address.Accept()
	const metric = `walrelay_recoveries_total{cause="missing"}`
	recoveries := func() float64 { return first.Admin().Metrics()[metric] + second.Admin().Metrics()[metric] }
	harness.WaitFor(t, "a recovery", longTimeout, func() (bool, error) { return recoveries() > 0, nil })
	b.pay(1)
	b.wantEvents("1 2 3 4 5")
	for _, p := range []*harness.Proc{first, second} {
		harness.WaitFor(t, "both instances to be ready", longTimeout, func() (bool, error) {
			code, _ := p.Admin().Get("/readyz")
			return code == 200, nil
		})
	}
	if n := recoveries(); n != 1 {
		t.Errorf("%v recoveries, want 1", n)
	}
	first.Kill()
	second.Kill()
	b.sh(1, "walrelay status -c shop-events.yaml", "by the connector; cause: missing")
	b.PG.CleanupSlots()
	b.sh(4, "walrelay run -c shop-events.yaml", "does not recover by itself", "walrelay recover")
}

func TestLostMessagesAreNamedBeforehandAndAfterwards(t *testing.T) {
	t.Parallel()
	eachEventSource(t, "messages", func(s *eventShop) {
		s.command(0, "check", `after a lost slot, message outbox "outbox" would lose events`)
		s.config = strings.Replace(s.config, "tables: []", "tables: []\n  on-lost-slot: recover", 1)
		s.command(0, "check", "source.on-lost-slot may not recover")
		s.PG.CleanupSlots()
		s.command(0, "recover --yes", "logical messages (outbox)")
		s.start()
		s.shows("logical messages (outbox)", true)
		s.command(0, "dismiss recovery-loss --yes")
		s.shows("logical messages (outbox)", false)
	})
}

//test:extended
func TestATenantThatIsCreatedInTheGapLosesNoEvent(t *testing.T) {
	t.Parallel()
	c := newScenario(t)
	c.set(yamlMap{"outbox": []any{yamlMap{"table": "public.outbox_*", "topic": c.name + ".events", "snapshot": "none"}}})
	create := func(tenant string) {
		c.pg.Exec("CREATE TABLE outbox_" + tenant + ` (id serial PRIMARY KEY, aggregate_id text, payload jsonb,
  created_at timestamptz DEFAULT now())`)
	}
	insert := func(tenant string) {
		c.pg.Exec("INSERT INTO outbox_"+tenant+" (aggregate_id, payload) VALUES ($1::text, to_jsonb($1::text))", tenant)
	}
	create("old")
	create("unused")
	c.start()
	insert("old")
	c.waitDelivered()
	c.stop()
	c.pg.CleanupSlots()
	create("new")
	insert("new")
	if code, out, stderr := c.command("recover", "--yes", "-o", "json"); code != 0 || strings.Contains(out, "of outbox") {
		t.Fatalf("recover: exit code %d, %s%s; want no loss of an outbox", code, out, stderr)
	}
	insert("new")
	c.start()
	c.waitDelivered()
	if n := len(c.kafka.WaitCommitted(t, c.name+".events", 3)); n != 3 {
		t.Errorf("%d events, want 3", n)
	}
}

// Neither table shows when its rows were written: one has no time, and a migration gives the other's old rows a new one.
//
//test:extended
func TestSkippedRowsStaySkippedAndAnOutboxThatBeganEmptyHasNone(t *testing.T) {
	t.Parallel()
	c := newScenario(t)
	c.set(yamlMap{"outbox": []any{yamlMap{"table": "public.outbox_*", "topic": c.name + ".events", "snapshot": "none"}}})
	c.pg.Exec(`CREATE TABLE outbox_empty (id uuid PRIMARY KEY DEFAULT gen_random_uuid(), payload jsonb DEFAULT '{}');
CREATE TABLE outbox_skipped (LIKE outbox_empty INCLUDING ALL); INSERT INTO outbox_skipped SELECT FROM generate_series(1, 9)`)
	c.start()
	c.pg.Exec("INSERT INTO outbox_empty DEFAULT VALUES")
	c.waitDelivered()
	c.stop()
	c.pg.CleanupSlots()
	c.pg.Exec(`INSERT INTO outbox_empty DEFAULT VALUES; UPDATE outbox_empty SET payload = payload;
ALTER TABLE outbox_skipped ADD created_at timestamptz NOT NULL DEFAULT now() + '1 min'; UPDATE outbox_skipped SET id = id`)
	c.mustRecover(c.startRefused("does not exist"))
	c.pg.Exec("INSERT INTO outbox_empty DEFAULT VALUES; INSERT INTO outbox_skipped DEFAULT VALUES")
	c.start()
	c.waitDelivered()
	if n := len(c.kafka.WaitCommitted(t, c.name+".events", 4)); n != 4 {
		t.Errorf("%d events, want 4", n)
	}
}
