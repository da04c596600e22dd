package e2e

import (
	"crypto/tls"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"
	"go.yaml.in/yaml/v3"

	"github.com/walrelay/walrelay/internal/dev/harness"
)

// initCommand returns the command that writes c.yaml.
func (u *newUser) initCommand(flags string) string {
	return "walrelay init --yes --force -o c.yaml --dsn '" + u.dsn + "' --brokers " + u.broker + " " + flags
}

// catchUpWithoutAdmin runs c.yaml without its admin port, which another test may have.
func (u *newUser) catchUpWithoutAdmin() {
	u.t.Helper()
	file, _, _ := strings.Cut(u.sh(0, "cat c.yaml"), "\nadmin:")
	u.write("c.yaml", file+"\nadmin: {listen: ''}\n")
	u.sh(0, "walrelay run -c c.yaml --until-caught-up")
}

func TestTheFileOfInitWorksForAnApplicationsSchema(t *testing.T) {
	t.Parallel()
	u, name, _, fix := startWithScript(t)
	u.pg.Exec(`CREATE UNLOGGED TABLE peers (name text PRIMARY KEY);
CREATE TABLE api_keys (id int PRIMARY KEY, value text, folded text GENERATED ALWAYS AS (lower(value)) STORED);
INSERT INTO api_keys VALUES (1, 'hunter2');
CREATE TABLE authtoken_token (key text PRIMARY KEY); INSERT INTO authtoken_token VALUES ('hunter2');
CREATE TABLE devices (id int PRIMARY KEY, login text REFERENCES authtoken_token);
INSERT INTO devices VALUES (1, 'hunter2');
CREATE SCHEMA extensions; CREATE EXTENSION citext SCHEMA extensions;
CREATE SCHEMA kinds; CREATE TYPE kinds.pair AS (a int, b int); CREATE DOMAIN place AS kinds.pair;
CREATE TABLE handles (name extensions.citext, at place, PRIMARY KEY (name, at));
INSERT INTO handles SELECT 'N' || g, ROW(g, g)::place FROM generate_series(1, 30) g; DELETE FROM outbox`)
	u.sh(2, u.initCommand("--for events --outbox none"), "name its table with --outbox")
	u.sh(3, u.initCommand("--tables public.devices"), "public.devices.login looks like a secret")
	said := u.sh(3, u.initCommand("--name "+name+" 2>&1"), "is a guess", "excludes unlogged tables")
	file := u.sh(0, "cat c.yaml", "{include: [id], exclude: [value, folded]}")
	if n := strings.Count(said+file, "repeat init"); n != 1 {
		t.Errorf("init asks %d times to be repeated", n)
	}
	u.write("c.yaml", strings.Replace(file, "\ntopics:\n", "\nsnapshot:\n  chunk-rows: 10\ntopics:\n", 1))
	fix()
	u.catchUpWithoutAdmin()
	u.sh(0, "walrelay check -c c.yaml; walrelay verify -c c.yaml", "public.handles: equal: 30 rows")
	for _, table := range []string{"api_keys", "authtoken_token", "devices"} {
		if strings.Contains(u.sh(0, "walrelay tail -c c.yaml -o json "+table, `"op":"r"`), "hunter2") {
			t.Errorf("the secret of %s was sent", table)
		}
	}
}

func TestInitWritesAFileForEachJob(t *testing.T) {
	t.Parallel()
	u, name, _, fix := startWithScript(t)
	u.pg.Exec("CREATE TABLE sums (id int PRIMARY KEY, n int, twice int GENERATED ALWAYS AS (2 * n) STORED)")
	if harness.DefaultMajor(t) >= 18 {
		u.pg.Exec("CREATE TABLE views (id int PRIMARY KEY, twice int GENERATED ALWAYS AS (2 * id) VIRTUAL)")
	}
	u.sh(2, u.initCommand("--for events --tables public.orders"), "sends no tables")
	u.sh(3, u.initCommand("--for events"))
	u.sh(0, "cat c.yaml", `-events"`, "tables: []", `table: "public.outbox"`, ":8643")
	u.sh(3, u.initCommand("--for tables --exact"))
	u.sh(0, "cat c.yaml; ! grep ^outbox: c.yaml", `-tables"`, `"!public.outbox"`, ":8644")

	u.pg.Exec("CREATE TABLE steps (n int UNIQUE); CREATE TABLE tags (tag int NOT NULL UNIQUE)")
	u.sh(3, u.initCommand("--for warehouse --name "+name), "needs a key to apply updates and deletes: public.steps\n")
	var file, recipe struct{ Format, Outbox any }
	u.must(yaml.Unmarshal([]byte(u.sh(0, "cat c.yaml", `"!public.outbox"`, ":8645")), &file))
	u.must(yaml.Unmarshal([]byte(u.blocks("docs/consumers.md", "## Keep a copy in a warehouse", "yaml")[0]), &recipe))
	if diff := cmp.Diff(recipe, file); diff != "" {
		t.Errorf("the file differs from the tested recipe:\n%s", diff)
	}
	fix()
	u.pg.WaitValue("tags:i",
		"SELECT string_agg(relname || ':' || relreplident::text, ' ') FROM pg_class WHERE relreplident IN ('f', 'i')")
	u.catchUpWithoutAdmin()
	u.pg.Exec("UPDATE sums SET n = 1")
	u.sh(0, "walrelay check -c c.yaml; walrelay tail -c c.yaml -o json orders", "__lsn", "__deleted")

	u.pg.Exec("CREATE TABLE later (id int); CREATE TABLE lookalike (LIKE steps)")
	u.sh(0, "! walrelay check -c c.yaml --fix=sql | grep -E '(ALTER|ADD) TABLE'")
	u.pg.Exec("DROP TABLE lookalike; ALTER TABLE later REPLICA IDENTITY FULL")
	fix()
	u.sh(3, "walrelay check -c c.yaml", "public.later has no key")
	u.pg.Exec("ALTER TABLE later ADD PRIMARY KEY (id)")
	u.sh(0, "walrelay check -c c.yaml")
}

// rejectTopicSetting imitates a policy for new topics.
func rejectTopicSetting(c *kfake.Cluster, setting string) {
	c.ControlKey(int16(kmsg.CreateTopics), func(r kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		resp := r.ResponseKind().(*kmsg.CreateTopicsResponse)
		for _, topic := range r.(*kmsg.CreateTopicsRequest).Topics {
			for _, config := range topic.Configs {
				if config.Name == setting && !strings.HasPrefix(topic.Topic, "_") {
					resp.Topics = append(resp.Topics,
						kmsg.CreateTopicsResponseTopic{Topic: topic.Topic, ErrorCode: kerr.PolicyViolation.Code})
				}
			}
		}
		return resp, nil, resp.Topics != nil
	})
}

func TestInitLogsInToKafkaAndTriesItsTopicSettings(t *testing.T) {
	t.Parallel()
	const password = `hunter2"${x}`
	u, ca := startNewUser(t), newAuthority(t)
	cluster := u.fakeKafka(kfake.TLS(&tls.Config{Certificates: []tls.Certificate{ca.broker}}), kfake.EnableSASL(),
		kfake.EnableACLs(), kfake.Superuser("SCRAM-SHA-512", "ann", password), kfake.User("SCRAM-SHA-512", "bob", "b"))
	u.dsn = u.pg.DSN()
	u.write("ca.pem", string(ca.pem))
	initAs := u.initCommand("--tls-ca ca.pem --sasl-mechanism scram-sha-512 --sasl-username ")
	u.sh(2, "unset KAFKA_PASSWORD; "+initAs+"bob", "KAFKA_PASSWORD", "nothing was written")
	u.sh(3, "export KAFKA_PASSWORD=b; "+initAs+"bob", "not accepted the topic settings", "--fix=kafka")
	u.sh(0, "cat c.yaml", "# compact-after") // a missing ACL is no reason to turn it off

	rejectTopicSetting(cluster, "min.compaction.lag.ms")
	said := u.sh(0, initAs+"ann --sasl-password '"+password+"' 2>&1; cat c.yaml", "turns topics.compact-after off")
	if strings.Contains(said, "hunter2") {
		t.Error("the output or the file has the password")
	}
	u.sh(0, "ls -l c.yaml.kafka-password", "-rw-------")
	u.catchUpWithoutAdmin()
	u.sh(0, "walrelay tail -c c.yaml -o json orders", `"op":"r"`)
}
