package e2e

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/internal/base/testhook"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

const (
	largeNote    = "(SELECT string_agg(md5(i::text), '') FROM generate_series(1, 200) i)"
	keylessLinks = "CREATE TABLE links (a int); ALTER TABLE links REPLICA IDENTITY FULL; INSERT INTO links VALUES (1)"
)

// compactsAfterAWeek requires that these topics do so, or that they are not compacted.
func (r *renter) compactsAfterAWeek(want bool, topics ...string) {
	r.newUser.t.Helper()
	t := r.newUser.t
	for _, topic := range topics {
		found, err := kadm.NewClient(r.Kafka.Client(t)).DescribeTopicConfigs(t.Context(), r.Name+"."+topic)
		r.must(err)
		r.must(found[0].Err)
		got := map[string]string{}
		for _, c := range found[0].Configs {
			got[c.Key] = c.MaybeValue()
		}
		if (got["cleanup.policy"] == "compact") != want || (got["min.compaction.lag.ms"] == "604800000") != want {
			t.Errorf("topic %s has %v", topic, got)
		}
	}
}

//test:real-kafka
func TestCompactedTopicsKeepWholeRows(t *testing.T) {
	t.Parallel()
	r := startRenter(t)
	r.asApp(keylessLinks + "; INSERT INTO orders SELECT g, " + largeNote + " FROM generate_series(2, 4) g;" +
		"ALTER TABLE orders ADD n int")
	config := r.use(r.Config(markedOutbox))
	r.SetUp(config)
	const catchUp = "walrelay run --until-caught-up"
	r.sh(0, catchUp)
	r.compactsAfterAWeek(true, "public.orders")
	r.compactsAfterAWeek(false, "public.links", "events", "dead-letter")

	// Before DDL, no lookup proves the version of a savepoint, or of a late key change. The first update of 3 needs none.
	r.SQL(`BEGIN; SAVEPOINT s; UPDATE orders SET n = 1 WHERE id = 2; RELEASE s; UPDATE orders SET id = 5 WHERE id = 4;
		UPDATE orders SET n = 1 WHERE id = 3; COMMIT;
		ALTER TABLE orders SET (fillfactor = 90); UPDATE orders SET n = 2 WHERE id = 3`)
	r.sh(0, "! "+testhook.KillEnv+"="+testhook.KillSpec(testhook.Committed, 2)+" "+catchUp)
	r.sh(0, catchUp)
	compacted := func() map[string]string {
		last := map[string]string{}
		for _, record := range r.Kafka.Committed(t, r.Name+".public.orders") {
			last[string(record.Key)] = string(record.Value)
		}
		return last
	}
	last := compacted()
	for id, op := range map[string]string{"2": "r", "3": "u", "5": "r"} {
		if value := last[`{"id":`+id+`}`]; len(value) < 6400 || !strings.Contains(value, `"op":"`+op) {
			t.Errorf("the last record of %s is no whole %s: %s", id, op, value)
		}
	}

	harness.Start(t, config)
	migrate := func(sql, keyField string) {
		t.Helper()
		r.asApp(sql)
		harness.WaitFor(t, "both twins with the key "+keyField, longTimeout, func() (bool, error) {
			twins := 0
			for key, value := range compacted() {
				if strings.Contains(key, keyField) {
					twins += strings.Count(value, "twin")
				}
			}
			return twins >= 2 && harness.Start(t, config, "verify", "--table", "orders").Wait(longTimeout) == 0, nil
		})
	}
	migrate(`TRUNCATE orders; ALTER TABLE orders REPLICA IDENTITY FULL, DROP CONSTRAINT orders_pkey;
		INSERT INTO orders VALUES (7, 'twin'), (7, 'twin')`, "__walrelay_record")
	r.sh(0, "walrelay check", "stand-in keys")
	migrate("ALTER TABLE orders ADD serial_id serial PRIMARY KEY", "serial_id")
	for key, value := range compacted() {
		if strings.Contains(key, "__walrelay_record") && value != "" {
			t.Errorf("compaction keeps the stand-in key %s: %s", key, value)
		}
	}
}

// The checkpoint may not hold the key of a row that waits for its large value. A composite is never looked up.
//
//test:extended
func TestARestartSendsOnlyTheIncompleteRowsOfATableWithAMaskedKey(t *testing.T) {
	t.Parallel()
	for key, c := range map[string]struct {
		value any
		rows  int
	}{
		"snapshot.mode": {"initial", 10},
		"snapshot.rows": {map[string]string{"public.users": "email <> '1'"}, 9},
	} {
		t.Run(key, func(t *testing.T) {
			t.Parallel()
			b := newSnapshotFixture(t, `CREATE TYPE page AS (body text); CREATE TABLE users (email text PRIMARY KEY, n int, bio page);
				INSERT INTO users SELECT g, 0, ROW(`+largeNote+`)::page FROM generate_series(1, 10) g`)
			b.set(key, c.value)
			b.set("source.columns", map[string]any{"public.users": map[string]any{"mask": map[string]string{"email": "sha256"}}})
			b.untilCaughtUp()
			b.pg.Exec("UPDATE users SET n = 1 WHERE email = '1'")
			b.killedAt(testhook.Committed, 1)
			b.untilCaughtUp()
			records := b.kafka.Committed(t, b.topic("users"))
			whole := slices.ContainsFunc(records, func(r *kgo.Record) bool { return len(r.Value) > 6400 && strings.Contains(string(r.Value), `"n":1`) })
			if len(records) != c.rows+2 || !whole {
				t.Errorf("%d records, want %d rows, the update and its whole row; that is there: %t", len(records), c.rows, whole)
			}
		})
	}
}

func TestAnAdministratorCreatesTopicsAsTheConnectorWould(t *testing.T) {
	t.Parallel()
	r := startRenter(t)
	r.asApp(keylessLinks)
	config := r.use(r.Config("topics: {create: false, partitions: 1}"))
	if objects := r.sh(3, "walrelay check --strimzi main"); strings.Count(objects, `"min.compaction.lag.ms"`) != 2 {
		t.Errorf("want a lag for the tables orders and outbox: %s", objects)
	}
	r.SetUp(config)
	r.compactsAfterAWeek(true, "public.orders")
	r.compactsAfterAWeek(false, "public.links", "dead-letter")
}

func TestOlderTopicsAreCompactedOnlyWhereThatDoesNoHarm(t *testing.T) {
	t.Parallel()
	r := startRenter(t)
	r.asApp(keylessLinks + "; UPDATE orders SET note = " + largeNote)
	const tables = "  tables: [public.orders, public.links]\n"
	const withoutLookups = tables + "  toast: omit\n" // which turns compaction off
	r.SetUp(r.use(r.Config(withoutLookups + "topics: {partitions: 1}")))
	r.sh(0, "walrelay run --until-caught-up")
	byHand := regexp.MustCompile(`kafka-configs.sh .*compact.*`)

	r.use(r.Config(withoutLookups + "topics: {partitions: 1, config: {cleanup.policy: compact}}"))
	script := r.sh(0, "walrelay check --fix=kafka", "compaction erases large values")
	if command := byHand.FindString(script); command != "" {
		t.Errorf("harmful advice: %s", command)
	}

	s := &eventShop{World: r.World, t: t, config: r.use(r.Config(tables + "topics: {partitions: 1}"))}
	s.start()
	statusHas := func(text string, want bool) {
		t.Helper()
		harness.WaitFor(t, "a change of the status: "+text, longTimeout, func() (bool, error) {
			status := s.get("/status")
			return strings.Contains(status, `"streaming"`) && strings.Contains(status, text) == want, nil
		})
	}
	statusHas("not compacted ("+r.Name+".public.orders)", true)
	r.KafkaScript(strings.Join(byHand.FindAllString(r.sh(0, "walrelay check --fix=kafka"), -1), "\n"))
	r.compactsAfterAWeek(true, "public.orders")
	r.compactsAfterAWeek(false, "public.links")
	statusHas("not compacted", false)
	r.asApp("ALTER TABLE links ADD PRIMARY KEY (a)")
	statusHas("not compacted ("+r.Name+".public.links)", true)
}
