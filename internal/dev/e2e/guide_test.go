package e2e

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/internal/dev/hosting"
	"github.com/walrelay/walrelay/internal/dev/testcert"
)

var (
	// guideStep matches a block that a test runs, and the output that the page shows directly below it.
	guideStep = regexp.MustCompile(
		"(?s)<!-- run by: \\w+ -->\n```(sh|sql)\n(.*?)```\n(?:\n```text\n(.*?)```)?")
	guideAdminDSN = regexp.MustCompile(`postgres://postgres(:secret)?@\w+/\w+`)
	guideRoleDSN  = regexp.MustCompile(`postgres://walrelay:secret@localhost/(\w+)`)
)

// guideReader follows pages of docs/guide in an empty database.
type guideReader struct {
	*newUser
	connector, consumer *harness.Proc
}

func startGuideReader(t *testing.T, options ...harness.PGOption) *guideReader {
	r := &guideReader{newUser: startNewUser(t, options...)}
	r.pg.Exec("DROP TABLE orders, outbox")
	return r
}

// local replaces the guide's addresses, paths and role. init would name the connector after the guide's database.
func (r *guideReader) local(text string) string {
	text = guideAdminDSN.ReplaceAllLiteralString(text, "'"+r.pg.DSN()+"'")
	text = guideRoleDSN.ReplaceAllString(text, "'"+r.dsn+"' --name $1")
	return strings.NewReplacer("localhost:9092", r.broker, "kafka:9093", r.broker, "ROLE walrelay", "ROLE "+r.role,
		"/etc/walrelay", r.dir, "0.0.0.0:8642", "127.0.0.1:0").Replace(text)
}

// sql runs each statement by itself, as psql does, and returns the rows of the last one.
func (r *guideReader) sql(script string) string {
	var rows [][]string
	for _, statement := range hosting.Statements(script) {
		var err error
		rows, err = r.pg.TryQuery(statement)
		r.must(err)
	}
	var out strings.Builder
	for _, row := range rows {
		fmt.Fprintln(&out, strings.Join(row, " | "))
	}
	return out.String()
}

// terminal starts a command that runs until Ctrl-C.
func (r *guideReader) terminal(command string) *harness.Proc {
	return harness.StartProgram(r.t, "sh", nil, "-ec", `cd "$0"; exec env `+command, r.dir)
}

func (r *guideReader) interrupt(p *harness.Proc) {
	if p != nil {
		p.Term()
		p.Wait(longTimeout)
	}
}

// sees waits until an output has each line that the page shows, in which … stands for any text.
func (r *guideReader) sees(shown string, output func() string) {
	r.t.Helper()
	harness.WaitFor(r.t, "the output\n"+shown, longTimeout, func() (bool, error) {
		got := output()
		for line := range strings.Lines(shown) {
			if !regexp.MustCompile("(?m)^" + strings.ReplaceAll(regexp.QuoteMeta(line), "…", ".*")).MatchString(got) {
				return false, nil
			}
		}
		return true, nil
	})
}

func (r *guideReader) follow(file, language, text, shown string) {
	switch {
	case language == "sql":
		r.sees(shown, func() string { return r.sql(text) })
	case strings.HasPrefix(text, "walrelay init"):
		for command := range strings.Lines(strings.ReplaceAll(text, "\\\n", "")) {
			r.sh(3, command)
		}
		r.sh(0, `echo "admin: {listen: ''}" >> `+file)
	case strings.HasPrefix(text, "psql"):
		r.applyWithPsql(text)
	case strings.HasPrefix(text, "walrelay run"):
		r.connector = r.terminal(strings.Replace(text, "walrelay", "'"+harness.Binary(r.t)+"'", 1))
		r.connector.WaitLog(longTimeout, harness.Message("snapshot done"))
	case strings.Contains(text, "go run"):
		r.interrupt(r.consumer)
		variables, pkg, _ := strings.Cut(strings.TrimSpace(text), "go run ")
		r.consumer = r.terminal(variables + "'" + harness.Build(r.t, pkg) + "'")
		r.sees(shown, r.consumer.Stdout)
	default:
		r.sees(shown, func() string { return r.sh(0, text) })
	}
}

func TestTheTutorialsShowWhatTheyPromise(t *testing.T) {
	t.Parallel()
	for page, file := range map[string]string{"outbox.md": "bank.yaml", "tables.md": "shop.yaml"} {
		t.Run(page, func(t *testing.T) {
			t.Parallel()
			r := startGuideReader(t)
			r.fakeKafka()
			text, err := os.ReadFile("../../../docs/guide/" + page)
			r.must(err)
			shown := ""
			for _, step := range guideStep.FindAllStringSubmatch(string(text), -1) {
				shown = step[3]
				r.follow(file, step[1], r.local(step[2]), shown)
			}
			if shown == "" {
				t.Error("the tutorial does not end in something that the reader sees")
			}
			r.interrupt(r.consumer)
			r.interrupt(r.connector)
			r.pg.WaitValue("0", "SELECT count(*) FROM pg_replication_slots WHERE active AND database = current_database()")
			r.sh(0, "walrelay reset --yes -c "+file)
		})
	}
}

// secureKafka starts brokers with TLS, SCRAM and ACLs, and returns their administrator.
func (r *guideReader) secureKafka() *kadm.Client {
	authority := testcert.New(r.t)
	cluster, err := kfake.NewCluster(kfake.NumBrokers(3), kfake.EnableSASL(), kfake.EnableACLs(),
		kfake.TLS(&tls.Config{Certificates: []tls.Certificate{authority.Issue("kafka", time.Hour)}}),
		kfake.Superuser("PLAIN", "admin", "a"), kfake.User("SCRAM-SHA-512", "walrelay", "kafka-secret"))
	r.must(err)
	r.t.Cleanup(cluster.Close)
	r.broker = cluster.ListenAddrs()[0]
	r.sh(0, "cp '"+authority.File()+"' kafka-ca.pem; echo kafka-secret > kafka-password")
	roots := x509.NewCertPool()
	roots.AddCert(authority.Leaf)
	client, err := kgo.NewClient(kgo.SeedBrokers(r.broker),
		kgo.DialTLSConfig(&tls.Config{RootCAs: roots, ServerName: "kafka"}),
		kgo.SASL(plain.Auth{User: "admin", Pass: "a"}.AsMechanism()))
	r.must(err)
	r.t.Cleanup(client.Close)
	return kadm.NewClient(client)
}

func TestTheGuideLeadsToProduction(t *testing.T) {
	t.Parallel()
	const page = "docs/guide/production.md"
	for tutorial, table := range map[string]string{"outbox.md": "public.outbox", "tables.md": "public.customers"} {
		t.Run(tutorial, func(t *testing.T) {
			t.Parallel()
			r := startGuideReader(t, harness.Setting("ssl", "on"))
			admin := r.secureKafka()
			r.sql(r.local(strings.Join(r.blocks("docs/guide/"+tutorial, "#", "sql")[:2], "")))
			files, steps := r.blocks(page, "#", "yaml"), r.blocks(page, "#", "sh")
			// The certificates of the test servers do not name 127.0.0.1.
			file := strings.NewReplacer("//walrelay:", "//"+r.role+":", "verify-full", "verify-ca", "{ca:", "{verify: ca, ca:",
				"@db/shop", "@"+r.pg.Server.Addr()+"/"+r.pg.Name).Replace(r.local(files[0]))
			if tutorial == "outbox.md" {
				file = regexp.MustCompile(`(?s)tables:.*?\ntopics:`).ReplaceAllString(file, "tables: []\ntopics:") + files[1]
			}
			r.write("shop.yaml", file)
			r.sh(0, "cp '"+filepath.Join(r.pg.Server.DataDir(), "server.crt")+"' db-ca.pem; "+
				"echo secret > db-password; echo a-long-random-text > admin-token")
			for command := range strings.Lines(r.local(steps[0])) {
				r.sh(3, command)
			}
			psql, _, _ := strings.Cut(r.local(steps[1]), "\n")
			r.applyWithPsql(psql)
			r.must(hosting.RunKafkaScript(t.Context(), admin, r.sh(0, "cat fix.sh")))
			r.sh(0, r.local(steps[2]), "walrelay_shop_guard")
			r.sh(0, "walrelay run -c shop.yaml --until-caught-up; walrelay verify -c shop.yaml", table+": equal: 2 rows")
		})
	}
}

func TestTheGuideChecksAMigrationInCI(t *testing.T) {
	t.Parallel()
	const page = "docs/guide/migrations.md"
	r := startGuideReader(t)
	r.fakeKafka()
	r.sql(r.local(r.blocks("docs/guide/tables.md", "#", "sql")[0]))
	r.sql("CREATE TABLE outbox (id bigserial PRIMARY KEY, payload jsonb)")
	r.configure("shop", ", tables: [public.*]", "",
		"defaults: 2\noutbox: [{table: public.outbox, topic: events, columns: {payload: payload}, snapshot: none}]")
	steps := r.blocks(page, "#", "sh")
	r.sh(0, "mv c.yaml ci.yaml; "+steps[0])
	r.applyWithPsql(r.local(steps[1]))
	r.write("next.sql", "CREATE TABLE notes (id int PRIMARY KEY); ALTER TABLE customers DROP name")
	r.sh(0, r.local(steps[2]), "column name of public.customers is dropped")
	r.write("next.sql", "ALTER TABLE outbox RENAME payload TO contents")
	r.sh(0, r.local(steps[2]))
	r.write("next.sql", "ALTER TABLE outbox DROP payload")
	r.sh(3, r.local(steps[2]), "does not match its configuration")
	r.write("next.sql", "CREATE TABLE notes (body text)")
	r.sees(r.blocks(page, "#", "text")[0], func() string { return r.sh(3, r.local(steps[2])) })
}

func TestARenamedOutboxColumnPassesInCIWithPolling(t *testing.T) {
	t.Parallel()
	r := startGuideReader(t)
	r.fakeKafka()
	r.sql(r.local(r.blocks("docs/guide/outbox.md", "#", "sql")[0]) + "GRANT ALL ON outbox TO " + r.role)
	r.configure("bank", ", mode: polling", "",
		"defaults: 2\noutbox: [{table: public.outbox, after: mark, columns: {payload: payload}}]")
	r.write("next.sql", "ALTER TABLE outbox RENAME payload TO contents")
	r.sh(0, "mv c.yaml ci.yaml; "+r.local(r.blocks("docs/guide/migrations.md", "#", "sh")[2]))
}
