package e2e

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/internal/dev/hosting"
	"github.com/walrelay/walrelay/replication"
)

func TestTheFewestConnectionsThatCheckAcceptsAreEnough(t *testing.T) {
	t.Parallel()
	r := startRenter(t)
	r.asApp("INSERT INTO orders SELECT generate_series(2, 200)")
	config := r.use(r.Config("  heartbeat-query: SELECT 1\nsnapshot: {readers: 4, chunk-rows: 50}\n" + markedOutbox))
	r.PG.Exec("ALTER ROLE " + r.Role + " CONNECTION LIMIT 3; ALTER DATABASE " + r.PG.Name + " CONNECTION LIMIT 4")
	report := r.sh(3, "walrelay check", "the connection limit of role", "the connection limit of database")
	if r.PG.Server.Version() < 16 { // the administrator may not raise the role's limit, but gets through the script
		r.SQL(r.sh(3, "walrelay check --fix=sql"))
		r.PG.Exec(regexp.MustCompile(`ALTER ROLE .* CONNECTION LIMIT .*only a superuser.*`).FindString(report))
	}
	r.SetUp(config)
	least := regexp.MustCompile(`limit of role.*the connector needs (\d+)`).FindStringSubmatch(report)[1]
	r.PG.Exec("ALTER ROLE " + r.Role + " CONNECTION LIMIT " + least)
	r.sh(0, "walrelay check", "may wait")
	wantServerKeepalive(t, r.PG.DSN())

	harness.Start(t, config)
	topic := r.Name + ".public.orders"
	r.Kafka.WaitCommitted(t, topic, 200)
	r.PG.WaitValue("1", "SELECT count(published_at) FROM outbox")
	r.PG.WaitValue("2", "SELECT count(*) FROM pg_replication_slots WHERE database = current_database() AND NOT temporary")
	r.asApp("ALTER TABLE orders ALTER note TYPE text USING 'rewritten'") // is compared, and then read
	r.Kafka.WaitCommitted(t, topic, 400)
	if !strings.Contains(r.PG.Server.Log(), `too many connections for role "`+r.Role) {
		t.Error("the limit was never reached")
	}
}

// wantServerKeepalive requires that the sessions of a vanished instance would free their places within a minute.
func wantServerKeepalive(t *testing.T, dsn string) {
	conn, err := replication.Connect(t.Context(), dsn, "keepalive")
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close(t.Context())
	var seconds int
	err = conn.QueryRow(t.Context(), `SELECT current_setting('tcp_keepalives_idle')::int +
  current_setting('tcp_keepalives_interval')::int * current_setting('tcp_keepalives_count')::int`).Scan(&seconds)
	if err != nil || seconds != 60 {
		t.Errorf("the server's keepalive takes %d s; error %v", seconds, err)
	}
}

func TestCheckFindsATopicThatIsNotAsTheFileAsks(t *testing.T) {
	t.Parallel()
	r := startRenter(t)
	r.Kafka.CreateTopic(t, r.Name+".public.orders", 1)
	r.must(r.Kafka.Client(t).ProduceSync(t.Context(), &kgo.Record{Topic: r.Name + ".public.orders"}).FirstErr())
	r.SetUp(r.use(r.Config("topics: {partitions: 2, config: {cleanup.policy: compact, retention.ms: '60000'}}")))
	script := r.sh(0, "walrelay check --fix=kafka", "retention removes its rows", "has 1 partitions")
	byHand := regexp.MustCompile(`# by hand: (kafka-configs.sh .*compact.*)`).FindStringSubmatch(script)
	if byHand == nil {
		t.Fatal("the script does not leave the compaction to its reader")
	}
	r.KafkaScript(byHand[1])
	if report := r.sh(0, "walrelay check", "asks for 60000"); strings.Contains(report, "asks for compact") {
		t.Error("the command has not compacted the topic")
	}
}

// The quota allows a burst of 55 partitions. The tables need 90, which leaves a margin for the quota's refill.
//
//test:real-kafka
func TestQuotasOnlySlowTheConnectorDown(t *testing.T) {
	t.Parallel()
	r := startRenter(t)
	for i := range 13 {
		r.asApp(fmt.Sprintf("CREATE TABLE t%d (id int PRIMARY KEY)", i))
	}
	r.asApp(`INSERT INTO orders SELECT i, (SELECT string_agg(md5(i || ':' || j), '') FROM generate_series(1, 30) j)
  FROM generate_series(2, 1500) i`)
	r.SetUp(r.use(r.Config("batch: {max-bytes: 256KiB}")))
	r.SetQuotas(hosting.Quotas{ConsumedBytes: 100 << 10, CreatedPartitions: 5})
	var throttled []string
	if r.Kafka.IsReal() {
		throttled = []string{"a broker throttles this client"}
	}
	r.sh(0, "walrelay run --until-caught-up", throttled...)
	r.sh(0, "walrelay verify --table public.orders", append(throttled, "equal: 1500 rows")...)
}

func TestCheckRecognizesAServiceByItsRole(t *testing.T) {
	t.Parallel()
	r := startRenter(t)
	r.use(r.Config(""))
	for role, service := range map[string]string{"supabase_admin": "Supabase: ", "crunchy_superuser": "Crunchy Bridge: "} {
		func() {
			r.PG.Exec("CREATE ROLE " + role)
			defer r.PG.Exec("DROP ROLE " + role)
			if strings.Contains(r.sh(3, "walrelay check --fix=sql", service), "ALTER SYSTEM") {
				t.Error(service + "the script has ALTER SYSTEM")
			}
		}()
	}
}

func TestTheScriptCoversEventTopicsThatAnOperatorCreates(t *testing.T) {
	t.Parallel()
	r := startRenter(t)
	topic := r.Name + "-events.paid"
	r.Kafka.CreateTopic(t, topic, 1)
	config := r.use(r.Config("topics: {create: false, partitions: 1}\n" +
		"outbox: [{table: public.outbox, after: mark, topic: '{prefix}-events.{event_type}'}]"))
	script := r.sh(3, "walrelay check --fix=kafka")
	granted := regexp.MustCompile(`\nkafka-acls.sh .*Write.*-events\. `).MatchString(script)
	if !granted || strings.Contains(script, "TOPIC_AUTHORIZATION_FAILED") {
		t.Errorf("the script lacks the grant, or has an error without a remedy:\n%s", script)
	}
	r.KafkaScript("kafka-acls.sh --add --allow-principal User:" + r.Name + " --operation Read --topic " + topic)
	r.sh(3, "walrelay check --fix=kafka", "problem: not authorized for topic "+r.Name+"-events.*")
	r.SetUp(config)
	r.sh(0, "walrelay run --until-caught-up")
	r.Kafka.WaitCommitted(t, topic, 1)
}

func TestPollingHoldsNoLockWhileATopicWaitsForTheQuota(t *testing.T) {
	t.Parallel()
	r := startRenter(t)
	if r.Kafka.IsReal() {
		t.Skip("only kfake can refuse a topic until the test allows it")
	}
	config, topic := r.use(r.Config("  mode: polling\n"+markedOutbox)), r.Name+".events"
	r.SetUp(config)
	quota := r.Kafka.Fake().Fault(kfake.Fault{
		Keys: []kmsg.Key{kmsg.CreateTopics}, Topic: topic, Err: kerr.ThrottlingQuotaExceeded, Count: -1,
	})
	harness.Start(t, config)
	harness.WaitFor(t, "the quota to act", harness.DefaultTimeout, func() (bool, error) { return quota.Hits() > 0, nil })
	r.asApp("SET LOCAL lock_timeout = '20s'; LOCK TABLE outbox")
	quota.Remove()
	r.PG.WaitValue("1", "SELECT count(published_at) FROM outbox")
	r.Kafka.WaitCommitted(t, topic, 1)
}
