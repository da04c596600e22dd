package e2e

import (
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/command/check"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

// findings runs check, and returns the last finding with each id among those of all files.
func (u *newUser) findings(code int, args string) map[problem.ID]check.Finding {
	u.t.Helper()
	out := u.sh(code, "walrelay check -o json "+args)
	if !strings.HasPrefix(out, "[") {
		out = "[" + out + "]"
	}
	var reports []struct{ Findings check.Report }
	u.must(json.Unmarshal([]byte(out), &reports))
	found := map[problem.ID]check.Finding{}
	for _, report := range reports {
		for _, f := range report.Findings {
			if found[f.ID] = f; f.ID == "" {
				u.t.Errorf("no id: %s", f.Message)
			}
		}
	}
	return found
}

// requireIDs checks which findings exist. A minus sign precedes an id that must be absent.
func (u *newUser) requireIDs(found map[problem.ID]check.Finding, ids ...string) {
	u.t.Helper()
	for _, id := range ids {
		name, absent := strings.CutPrefix(id, "-")
		if _, exists := found[problem.ID(name)]; exists == absent {
			u.t.Fatalf("finding %s: exists is %t", name, exists)
		}
	}
}

func TestTheAnchorSlotDoesNotBlockFailoverSlotsUnnoticed(t *testing.T) {
	t.Parallel()
	const warning, list = "anchor-blocks-failover-slots", "pg_failover_slots.synchronize_slot_names"
	u, k := startNewUser(t), harness.Kafka(t)
	u.dsn, u.broker = u.pg.DSN(), k.Brokers()[0]
	set := func(assignment string) { u.pg.Exec("ALTER DATABASE " + u.pg.Name + " SET " + assignment) }
	name := k.Unique()
	initFile := fmt.Sprintf("walrelay init --yes --force --for tables --dsn '%s' --brokers %s --name %s -o new.yaml",
		u.dsn, u.broker, name)
	anchors := "SELECT count(*) FROM pg_replication_slots WHERE database = current_database() AND slot_name ~ '_anchor$'"
	runUntil := func(count string) {
		running := harness.Start(t, u.sh(0, "cat c.yaml"))
		u.pg.WaitValue(count, anchors)
		running.Term()
		running.Wait(harness.DefaultTimeout)
	}
	u.configure(name, "", "", "")
	set(list + " = 'name_like:%%'") // left behind, without the extension
	u.requireIDs(u.findings(0, "-c c.yaml"), "-"+warning)

	set("pg_failover_slots.version = '1.2.1'")
	u.sh(0, initFile+"; cat new.yaml", "replay is turned off: pg_failover_slots", "retain-wal: 0")
	u.requireIDs(u.findings(0, "-c new.yaml"), "-"+warning, "-replay-reach")

	runUntil("1")
	other := "other_" + u.pg.Name
	u.pg.Exec("SELECT pg_create_logical_replication_slot($1, 'pgoutput')", other)
	remedy := u.findings(0, "-c c.yaml")[warning].Remedy
	assignment := regexp.MustCompile(list + ` = '.*'`).FindString(remedy)
	if !strings.Contains(assignment, other) || !strings.Contains(assignment, "walrelay_") {
		t.Fatalf("the remedy would leave a slot uncopied: %q", remedy)
	}
	set(assignment)
	u.requireIDs(u.findings(0, "-c c.yaml"), "-"+warning)
	if strings.Contains(u.sh(0, initFile+"; cat new.yaml"), "retain-wal") {
		t.Error("init turns replay off, although the anchor slot is not copied")
	}

	set(list + " = 'plugin:pgoutput'")
	key := regexp.MustCompile(`replay\.(\S+: 0)`).FindStringSubmatch(u.findings(0, "-c c.yaml")[warning].Remedy)
	if key == nil {
		t.Fatal("the remedy names no key")
	}
	u.configure(name, "", "", "replay: {"+key[1]+"}")
	runUntil("0")
	u.requireIDs(u.findings(0, "-c c.yaml"), "-"+warning)
}

func TestCheckAddsUpTheSlotsOfItsFilesAndTheService(t *testing.T) {
	t.Parallel()
	u := startNewUser(t, harness.Dedicated(),
		harness.Setting("max_replication_slots", "5"), harness.Setting("max_wal_senders", "5"))
	u.fakeKafka()
	u.dsn = u.pg.DSN()
	write := func(more string) {
		for _, name := range []string{"a", "b"} {
			u.configure(name, "", "", more)
			u.sh(0, "mv c.yaml "+name+".yaml")
		}
	}
	const both = "-c a.yaml b.yaml"
	write("")
	u.requireIDs(u.findings(0, "-c b.yaml"), "slots-enough", "walsenders-enough")
	found := u.findings(0, both)
	u.requireIDs(found, "slots-too-few-for-replay", "-slots-too-few", "-walsenders-too-few-for-replay")

	u.pg.Exec("CREATE ROLE supabase_admin")
	u.requireIDs(u.findings(0, both), "slots-too-few", "walsenders-too-few-for-replay")
	write("replay: {retain-wal: 0}")
	u.requireIDs(u.findings(0, both), "-slots-too-few", "-slots-too-few-for-replay", "-walsenders-too-few-for-replay")
	u.pg.Exec("SELECT pg_create_logical_replication_slot('supabase_realtime_' || n, 'pgoutput') FROM generate_series(1, 2) n")
	u.sh(0, "walrelay run -c a.yaml --until-caught-up")
	u.requireIDs(u.findings(0, both), "-slots-too-few") // a slot that exists is counted once

	u.pg.Exec("DROP ROLE supabase_admin")
	write("")
	u.pg.Exec(u.findings(0, both)["slots-too-few"].Fix)
	u.must(u.pg.Server.Restart(t.Context(), nil))
	u.requireIDs(u.findings(0, both), "-slots-too-few", "-slots-too-few-for-replay")
}

func TestCheckPromisesNoRecoveryWithoutReadOnAnEventTopic(t *testing.T) {
	t.Parallel()
	u := startNewUser(t)
	u.fakeKafka(kfake.EnableSASL(), kfake.EnableACLs(), kfake.Superuser("PLAIN", "admin", "a"),
		kfake.User("PLAIN", "walrelay", "w"))
	u.dsn = u.pg.DSN()
	u.pg.Exec("ALTER TABLE outbox ADD created_at timestamptz DEFAULT now(), ADD aggregate_seq serial")
	u.configure("shop", ", tables: [], on-lost-slot: recover", ", sasl: {mechanism: plain, username: walrelay, password: w}",
		"outbox: [{table: public.outbox, after: keep, snapshot: all}]")
	acls := u.blocks("docs/reference/rights.md", "## Kafka", "sh")[0]
	const events = "--resource-pattern-type prefixed --topic outbox.event."
	u.grantACLs(strings.Replace(acls, "--operation Read "+events, events, 1))
	u.sh(0, "walrelay run -c c.yaml --until-caught-up")
	u.requireIDs(u.findings(0, "-c c.yaml"), "lost-slot-topics-unreadable", "-lost-slot-recoverable")

	// Now only the topic that exists is unreadable.
	u.grantACLs("kafka-acls.sh --allow-principal User:walrelay --operation Read --topic outbox.event.walrelay-check")
	found := u.findings(0, "-c c.yaml")
	u.requireIDs(found, "event-topics-unreadable", "lost-slot-topics-unreadable", "-lost-slot-recoverable")
	u.pg.CleanupSlots()
	u.pg.Exec("INSERT INTO outbox VALUES (2, 'order', '1', '{}')")
	u.sh(4, "walrelay recover -c c.yaml --yes", "cannot be read")
	u.grantACLs(u.sh(3, "walrelay check -c c.yaml --fix=kafka"))
	u.sh(0, "walrelay recover -c c.yaml --yes; walrelay run -c c.yaml --until-caught-up; walrelay verify -c c.yaml")
	u.requireIDs(u.findings(0, "-c c.yaml"), "lost-slot-recoverable", "-event-topics-unreadable")
}

//test:extended
func TestCheckDistrustsAServiceThatListsWrongOperations(t *testing.T) {
	t.Parallel()
	u := startNewUser(t)
	fake := u.fakeKafka()
	u.dsn = u.pg.DSN()
	u.configure("shop", ", tables: [public.orders]", "", "")
	u.sh(0, "walrelay run -c c.yaml --until-caught-up")
	client, err := kgo.NewClient(kgo.SeedBrokers(u.broker))
	u.must(err)
	defer client.Close()
	all, err := kmsg.NewPtrMetadataRequest().RequestWith(t.Context(), client)
	u.must(err)
	fake.ControlKey(kmsg.Metadata.Int16(), func(r kmsg.Request) (kmsg.Response, error, bool) {
		fake.KeepControl()
		req, resp := r.(*kmsg.MetadataRequest), *all
		resp.Version, resp.Topics = req.Version, nil
		for _, asked := range req.Topics {
			topic := kmsg.NewMetadataResponseTopic()
			topic.Topic, topic.ErrorCode = asked.Topic, kerr.UnknownTopicOrPartition.Code
			isAsked := func(t kmsg.MetadataResponseTopic) bool { return asked.Topic != nil && *t.Topic == *asked.Topic }
			if i := slices.IndexFunc(all.Topics, isAsked); i >= 0 {
				topic = all.Topics[i]
			}
			topic.AuthorizedOperations = 1 << kmsg.ACLOperationDescribe
			resp.Topics = append(resp.Topics, topic)
		}
		return &resp, nil, req.IncludeTopicAuthorizedOperations
	})
	u.requireIDs(u.findings(0, "-c c.yaml"), "acls-listed-wrongly", "topics-usable", "-table-topics-unreadable")
}

// The slot exists and is not ahead of the checkpoint. Only the server's history shows that it is a new one.
//
//test:extended
func TestCheckGrantsWhatARecoveryNeedsAfterLostCommits(t *testing.T) {
	t.Parallel()
	r := startRenter(t, harness.Dedicated())
	config := r.use(r.Config("  tables: [public.orders]"))
	r.SetUp(config)
	r.sh(0, "walrelay run --until-caught-up")
	r.asApp("REVOKE SELECT ON orders FROM " + r.Role)
	slot := r.PG.Value("SELECT min(slot_name::text) FROM pg_replication_slots WHERE slot_type = 'logical'")
	standby := r.PG.Standby(nil)
	standby.Exec("SELECT pg_promote()")
	standby.Exec("SELECT pg_create_logical_replication_slot($1, 'pgoutput')", slot)
	for range 3 { // the former primary gets far ahead
		r.PG.Exec("UPDATE orders SET note = note || 'x'; SELECT pg_switch_wal()")
	}
	r.sh(0, "walrelay run --until-caught-up")

	r.use(strings.Replace(config, r.PG.Server.Addr(), standby.Server.Addr(), 1))
	r.sh(4, "walrelay recover --accept-source --yes", "cannot read all rows")
	standby.Exec(r.sh(3, "walrelay check --fix=sql"))
	r.sh(0, "walrelay recover --accept-source --yes")
}

func TestCheckGrantsWhatARecoveryNeedsAndNoMore(t *testing.T) {
	t.Parallel()
	r := startRenter(t)
	config := r.use(r.Config("  tables: [public.orders]"))
	r.SetUp(config)
	running := harness.Start(t, config)
	r.Kafka.WaitCommitted(t, r.Name+".public.orders", 1)
	const slots = " FROM pg_replication_slots WHERE database = current_database()"
	r.PG.WaitValue("2", "SELECT count(*)"+slots)
	running.Term()
	running.Wait(harness.DefaultTimeout)
	r.sh(0, "walrelay run --until-caught-up")
	r.PG.WaitValue("0", "SELECT count(*)"+slots+" AND active")
	r.asApp("REVOKE SELECT ON orders FROM " + r.Role)
	status := func() string { return r.findings(3, "")["table-unreadable"].Status }

	r.PG.Exec("SELECT pg_drop_replication_slot(slot_name)" + slots + " AND slot_name !~ '_anchor$'")
	if got := status(); got != check.Warning {
		t.Errorf("the anchor slot has all changes, and the missing right is a %q", got)
	}
	r.PG.CleanupSlots()
	if got := status(); got != check.Problem {
		t.Errorf("recover must compare the table, and the missing right is a %q", got)
	}
	r.SQL(r.sh(3, "walrelay check --fix=sql"))
	r.sh(0, "walrelay recover --yes")
}
