package harness

import (
	"context"
	"encoding/json"
	"fmt"
	"net/url"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/walrelay/walrelay/internal/dev/hosting"
)

const (
	// RestrictedPassword is that of every role and Kafka user of a World.
	RestrictedPassword = "rented-s3cret"
	// restrictedConnections is enough for a connector and one command beside it.
	restrictedConnections = 16
)

// World is a database and a Kafka as people rent them. The administrator is no superuser. walrelay's role and its Kafka
// user begin without any right, and get those that "walrelay check --fix" prints.
//
// Quotas take effect only on real brokers. The methods of PG and Kafka are not restricted: use them to observe.
type World struct {
	PG    *PG
	Kafka *Cluster
	// Name is for the connector. It is also the Kafka user.
	Name string
	// Admin owns the database, and the tables that it creates. Role is walrelay's.
	Admin, Role string

	t testing.TB
}

// Restricted returns a World without tables.
func Restricted(t testing.TB, options ...PGOption) *World {
	t.Helper()
	return RestrictedWith(t, Postgres(t, options...))
}

// RestrictedWith is Restricted with options for Kafka.
func RestrictedWith(t testing.TB, pg *PG, options ...KafkaOption) *World {
	t.Helper()
	w := &World{t: t, PG: pg, Kafka: Kafka(t, append(options, func(o *kafkaOptions) { o.acls = true })...)}
	w.Name, w.Admin, w.Role = w.Kafka.Unique(), "admin_"+w.PG.Name, "relay_"+w.PG.Name
	w.PG.Exec(fmt.Sprintf("CREATE ROLE %s %s PASSWORD '%s'; ALTER DATABASE %s OWNER TO %[1]s",
		w.Admin, hosting.AdminAttributes, RestrictedPassword, w.PG.Name))
	w.SQL(fmt.Sprintf("CREATE ROLE %s LOGIN PASSWORD '%s' CONNECTION LIMIT %d",
		w.Role, RestrictedPassword, restrictedConnections))
	if w.PG.Server.Version() < 16 { // only a superuser may do this there, so each service has a way of its own
		w.PG.Exec("ALTER ROLE " + w.Role + " REPLICATION")
	}
	if w.Kafka.IsReal() {
		w.createKafkaUser()
	}
	w.SetQuotas(hosting.Quotas{ProducedBytes: 1 << 20, ConsumedBytes: 1 << 20, CreatedPartitions: 5})
	return w
}

func (w *World) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *World) createKafkaUser() {
	admin := w.Kafka.admin(w.t)
	altered, err := admin.AlterUserSCRAMs(w.t.Context(), nil, []kadm.UpsertSCRAM{
		{User: w.Name, Mechanism: kadm.ScramSha256, Iterations: 4096, Password: RestrictedPassword},
	})
	w.must(err)
	w.must(altered.Error())
	WaitFor(w.t, "the broker to know the user", DefaultTimeout, func() (bool, error) {
		users, err := admin.DescribeUserSCRAMs(w.t.Context(), w.Name)
		return len(users[w.Name].CredInfos) > 0, err
	})
}

// SetQuotas replaces the quotas of the Kafka user.
func (w *World) SetQuotas(q hosting.Quotas) {
	w.t.Helper()
	w.must(q.Set(w.t.Context(), w.Kafka.admin(w.t), "user", w.Name))
}

func (w *World) dsn(role, addr string) string {
	u := url.URL{Scheme: "postgres", User: url.UserPassword(role, RestrictedPassword), Host: addr, Path: w.PG.Name}
	return u.String()
}

// DSN is the URL for walrelay's role, without a pooler.
func (w *World) DSN() string { return w.dsn(w.Role, w.PG.Server.Addr()) }

// AdminDSN is the URL for the administrator.
func (w *World) AdminDSN() string { return w.dsn(w.Admin, w.PG.Server.Addr()) }

// PooledDSN starts PgBouncer in the mode "session" or "transaction", and returns the URL for walrelay's role.
func (w *World) PooledDSN(mode string, settings ...string) string {
	w.t.Helper()
	ctx, cancel := context.WithTimeout(w.t.Context(), startTimeout)
	defer cancel()
	pooler, err := hosting.StartPooler(ctx, hosting.PoolerOptions{
		Server: w.PG.Server.Addr(), Mode: mode, User: w.Role, Password: RestrictedPassword, Settings: settings,
	})
	w.must(err)
	w.t.Cleanup(func() {
		if w.t.Failed() {
			w.t.Log(pooler.Log())
		}
		w.must(pooler.Close())
	})
	return w.dsn(w.Role, pooler.Addr())
}

// SASL is the value of kafka.sasl.
func (w *World) SASL() string {
	return fmt.Sprintf("{mechanism: scram-sha-256, username: %s, password: %s}", w.Name, RestrictedPassword)
}

// Config returns a configuration file that ends with more. Indented lines at its start continue the section source.
func (w *World) Config(more string) string {
	return fmt.Sprintf("name: %s\nadmin: {listen: '127.0.0.1:0'}\nlog: {format: json}\n"+
		"kafka: {brokers: [%q], sasl: %s}\nsource:\n  dsn: %s\n%s\n",
		w.Name, w.Kafka.Brokers()[0], w.SASL(), w.DSN(), more)
}

// SQL runs a script as the administrator, as psql -v ON_ERROR_STOP=1 does.
func (w *World) SQL(script string) {
	w.t.Helper()
	w.must(w.TrySQL(script))
}

// TrySQL is SQL for a script that may fail.
func (w *World) TrySQL(script string) error {
	ctx, cancel := context.WithTimeout(w.t.Context(), DefaultTimeout)
	defer cancel()
	conn, err := pgconn.Connect(ctx, w.AdminDSN())
	if err != nil {
		return err
	}
	defer conn.Close(ctx)
	for _, statement := range hosting.Statements(script) {
		if err := conn.Exec(ctx, statement).Close(); err != nil {
			return fmt.Errorf("%s: %w", strings.TrimSpace(statement), err)
		}
	}
	return nil
}

// KafkaScript runs calls of kafka-acls.sh, kafka-topics.sh and kafka-configs.sh as Kafka's administrator.
func (w *World) KafkaScript(script string) {
	w.t.Helper()
	ctx, cancel := context.WithTimeout(w.t.Context(), kafkaTimeout)
	defer cancel()
	w.must(hosting.RunKafkaScript(ctx, w.Kafka.admin(w.t), script))
}

// SetUp runs both scripts of "walrelay check --fix" with these flags, and requires that check passes afterwards.
func (w *World) SetUp(config string, flags ...string) {
	w.t.Helper()
	var scripts struct {
		SQL   string `json:"sql_script"`
		Kafka string `json:"kafka_script"`
	}
	fix := Start(w.t, config, append([]string{"check", "--fix", "-o", "json"}, flags...)...)
	fix.Wait(DefaultTimeout)
	w.must(json.Unmarshal([]byte(fix.Stdout()), &scripts))
	w.SQL(scripts.SQL)
	w.KafkaScript(scripts.Kafka)
	if check := Start(w.t, config, "check"); check.Wait(DefaultTimeout) != 0 {
		w.t.Fatalf("%s\n%s\ncheck fails after these scripts:\n%s", scripts.SQL, scripts.Kafka, check.Stdout())
	}
}
