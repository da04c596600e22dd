package e2e

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/walrelay/walrelay/internal/dev/harness"
)

// Each round trip of a start costs a distant user its latency, and each connection costs the server as much as ten
// queries. The limits are a few round trips above today's counts. Before you raise one, try postgres.Together.
var (
	restartLimit = traffic{connections: 3, roundTrips: 50}
	checkLimit   = traffic{connections: 2, roundTrips: 62}
)

// kafkaLimit is for the requests with which a restart reads the checkpoint and looks up topics.
const kafkaLimit = 60

// roundTripsPerSurvey are added if a start is so slow that it inspects the tables a second time.
const roundTripsPerSurvey = 24

//test:quick
func TestARestartAndCheckNeedFewConnectionsAndRoundTrips(t *testing.T) {
	t.Parallel()
	s := &eventShop{World: harness.RestrictedWith(t, harness.Postgres(t), harness.WithProxy()), t: t}
	s.SQL(`CREATE TABLE customers (id int PRIMARY KEY, name text, password_hash text);
		CREATE TABLE orders (id int PRIMARY KEY, customer int REFERENCES customers);
		CREATE TABLE outbox (id int PRIMARY KEY, aggregate_type text, payload text, published_at timestamptz);
		INSERT INTO customers VALUES (1, 'Grace', 'x1')`)
	s.config = s.Config("  tables: ['public.*']\n  columns: {public.customers: {exclude: [password_hash]}}\n" +
		"topics: {partitions: 1}\n" +
		"outbox: [{table: public.outbox, published: {column: published_at}, topic: '{prefix}.events'}]")
	s.SetUp(s.config)
	s.command(0, "run --until-caught-up")
	s.PG.WaitValue("0", "SELECT count(*) FROM pg_replication_slots WHERE active")
	direct := s.config
	throughGate := func() *pgGate {
		gate := newPGGate(t, s.PG.Server.Addr())
		s.config = strings.Replace(direct, s.PG.Server.Addr(), gate.addr(), 1)
		return gate
	}
	expect := func(name string, got, limit traffic) {
		t.Helper()
		t.Logf("%s: %+v", name, got)
		if got.roundTrips == 0 || got.connections > limit.connections || got.roundTrips > limit.roundTrips {
			t.Errorf("%s has needed %+v, want at most %+v", name, got, limit)
		}
	}

	gate := throughGate()
	s.command(0, "check")
	expect("check", gate.counted(), checkLimit)

	gate, broker := throughGate(), newKafkaGate(t, s.Kafka)
	gate.on(func(sql string, _ int) gateAction {
		if strings.Contains(sql, "synchronous_standby_names") { // the last query before the stream is read
			return gateHold
		}
		return gatePass
	})
	harness.Start(t, s.config)
	gate.waitHeld(t)
	surveys := gate.seen(func(sql string) bool { return strings.Contains(sql, "THEN 'temporary'") })
	limit := restartLimit
	limit.roundTrips += roundTripsPerSurvey * (len(surveys) - 1)
	expect("a restart", gate.counted(), limit)
	requests := 0
	for _, key := range []kmsg.Key{kmsg.Metadata, kmsg.ListOffsets, kmsg.Fetch, kmsg.DescribeConfigs} {
		requests += broker.count(key.Int16())
	}
	t.Logf("a restart: %d requests to Kafka", requests)
	if requests == 0 || requests > kafkaLimit {
		t.Errorf("a restart has sent Kafka %d requests, want at most %d", requests, kafkaLimit)
	}
}

func TestAFirstStartNeedsOnlyOneWalsender(t *testing.T) {
	t.Parallel()
	s := &eventShop{World: harness.Restricted(t, harness.Dedicated(), harness.Setting("max_wal_senders", "1")), t: t}
	s.SQL("CREATE TABLE orders (id int PRIMARY KEY); INSERT INTO orders VALUES (1)")
	s.config = s.Config("topics: {partitions: 1}")
	s.SetUp(s.config)
	s.command(0, "run --until-caught-up", "snapshot done")
}
