package e2e

import (
	"testing"

	"github.com/walrelay/walrelay/internal/dev/harness"
)

//test:real-kafka
func TestCheckingAMigrationFindsWhatKafkaWouldReject(t *testing.T) {
	t.Parallel()
	u, k := startNewUser(t), harness.Kafka(t)
	u.dsn, u.broker = u.pg.DSN(), k.Brokers()[0]
	u.pg.Exec("CREATE TABLE a_b (id int PRIMARY KEY)")
	// With compact-after, rows without a key would get a stand-in key.
	u.configure(k.Unique(), "", "", "topics: {partitions: 1, compact-after: 0s, config: {cleanup.policy: compact}}")
	u.sh(0, "walrelay run -c c.yaml --until-caught-up")
	try := func(code int, sql string, texts ...string) {
		t.Helper()
		u.write("m.sql", sql)
		u.sh(code, "walrelay check -c c.yaml --migration m.sql --migration-timeout 1m", texts...)
	}
	const keyless = "CREATE TABLE log (a int); ALTER TABLE log REPLICA IDENTITY FULL"
	try(0, "CREATE TABLE keyed (id int PRIMARY KEY); ALTER TABLE keyed REPLICA IDENTITY FULL", "does not stop the capture")
	try(3, "ALTER TABLE orders REPLICA IDENTITY FULL, DROP CONSTRAINT orders_pkey",
		"public.orders cannot be captured: it has no key")
	try(3, keyless, "public.log cannot be captured: it has no key")
	if k.IsReal() { // kfake lets dots and underscores collide
		try(3, `CREATE TABLE "a.b" (id int PRIMARY KEY)`, "collides")
	}

	u.pg.Exec(keyless)
	u.sh(3, "walrelay check -c c.yaml", "public.log cannot be captured: it has no key")
}
