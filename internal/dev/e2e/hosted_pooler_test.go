package e2e

import (
	"context"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/internal/postgres"
)

// ignoreOurSettings is what an administrator writes after the error "unsupported startup parameter".
func ignoreOurSettings() string {
	return "ignore_startup_parameters = " + strings.Join(slices.Collect(maps.Keys(postgres.Defaults())), ",")
}

// pooledSettings returns the settings of three sessions of a pool, which it opens if necessary.
func (r *renter) pooledSettings(dsn string) (all string) {
	var held []*pgconn.PgConn
	for range 3 {
		conn, err := pgconn.Connect(r.newUser.t.Context(), dsn)
		r.must(err)
		held = append(held, conn)
		results, err := conn.Exec(context.Background(), "BEGIN; SELECT string_agg(name || '=' || setting, ' ') "+
			"FROM pg_settings WHERE setting <> reset_val AND name <> 'application_name'").ReadAll()
		r.must(err)
		all += string(results[1].Rows[0][0]) + "\n"
	}
	for _, conn := range held {
		r.must(conn.Exec(context.Background(), "COMMIT").Close())
		r.must(conn.Close(context.Background()))
	}
	return all
}

func TestPollingThroughPgBouncerDependsOnNoSettingAndLeavesNone(t *testing.T) {
	t.Parallel()
	r := startRenter(t)
	r.asApp(`TRUNCATE outbox; ALTER TABLE outbox ADD at timestamptz DEFAULT '2026-03-04 05:06:07+00',
  ADD span interval DEFAULT '1 day', ADD bytes bytea DEFAULT 'ab', ADD ratio float8 DEFAULT 0.1234567890123456`)
	direct := r.Config("  mode: polling\ntopics: {partitions: 1}\noutbox: [{table: public.outbox, after: mark, " +
		"topic: '{prefix}.events', key: '{at} {span} {bytes} {ratio}'}]")
	r.SetUp(direct)
	for _, setting := range []string{
		"DateStyle = German", "TimeZone = 'Asia/Kathmandu'", "IntervalStyle = iso_8601", "bytea_output = escape",
		"extra_float_digits = -3", "quote_all_identifiers = on", "default_transaction_read_only = on",
		"client_min_messages = warning", "client_encoding = LATIN1", "backslash_quote = off", "statement_timeout = '1min'",
	} {
		r.SQL("ALTER ROLE " + r.Role + " SET " + setting)
	}
	for i, dsn := range []string{
		r.DSN(), r.PooledDSN("session"), r.PooledDSN("transaction"), r.PooledDSN("transaction", ignoreOurSettings()),
	} {
		before := r.pooledSettings(dsn)
		r.asApp(`INSERT INTO outbox (event_type, payload) VALUES ('paid', '{"to": "René"}')`)
		r.use(strings.Replace(direct, r.DSN(), dsn, 1))
		r.asApp("GRANT DELETE ON outbox TO " + r.Role)
		r.sh(0, "walrelay check; walrelay run --until-caught-up; walrelay outbox clean --older-than 0s")
		r.PG.WaitValue("0", "SELECT count(*) FROM outbox")
		records := r.Kafka.WaitCommitted(t, r.Name+".events", i+1)
		if got, want := records[i], records[0]; !slices.Equal(got.Key, want.Key) || !slices.Equal(got.Value, want.Value) {
			t.Errorf("pooler %d: got %s %s, want %s %s", i, got.Key, got.Value, want.Key, want.Value)
		}
		if after := r.pooledSettings(dsn); after != before {
			t.Errorf("pooler %d: its sessions had\n%sand have\n%s", i, before, after)
		}
	}
	r.use(strings.Replace(direct, r.DSN(), strings.Replace(r.PooledDSN("session"), harness.RestrictedPassword, "x", 1), 1))
	r.sh(1, "walrelay run", "check user and password")
}

func TestAStreamRefusesPgBouncerAtOnce(t *testing.T) {
	t.Parallel()
	r := startRenter(t)
	r.SetUp(r.Config(""))
	r.SQL("ALTER ROLE " + r.Role + " SET client_min_messages = warning")
	for _, dsn := range []string{r.PooledDSN("session"), r.PooledDSN("transaction", ignoreOurSettings())} {
		for key, config := range map[string]string{
			"source.dsn":         strings.Replace(r.Config(""), r.DSN(), dsn, 1),
			"source.primary-dsn": r.Config("  primary-dsn: " + dsn),
			"snapshot.dsn":       r.Config("snapshot: {dsn: '" + dsn + "'}"),
		} {
			r.use(config)
			remedy := "own host and port in " + key
			r.sh(3, "walrelay check", remedy)
			run := harness.Start(t, config)
			if code := run.Wait(harness.DefaultTimeout); code == 0 || !strings.Contains(run.Stderr(), remedy) {
				t.Errorf("%s: exit code %d", key, code)
			}
		}
	}
}
