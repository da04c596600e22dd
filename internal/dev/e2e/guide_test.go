package e2e

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"maps"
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
	"go.yaml.in/yaml/v3"

	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/internal/dev/hosting"
	"github.com/walrelay/walrelay/internal/dev/testcert"
)

var (
	// guideStep matches a block that a test runs, and the output that the page shows below it. A line about
	// dev between the two means that the output is in its terminal.
	guideStep = regexp.MustCompile(
		"(?s)<!-- run by: \\w+ -->\n```(sh|sql)\n(.*?)```\n(\n`dev` [^\n]*:\n)?(?:\n```text\n(.*?)```)?")
	guideAdminDSN = regexp.MustCompile(`postgres://postgres(:secret)?@\w+/\w+`)
)

// guideReader follows pages of docs/guide in an empty database.
type guideReader struct{ *newUser }

func startGuideReader(t *testing.T, options ...harness.PGOption) *guideReader {
	r := &guideReader{newUser: startNewUser(t, options...)}
	r.pg.Exec("DROP TABLE orders, outbox")
	return r
}

// local replaces the guide's addresses, paths and role.
func (r *guideReader) local(text string) string {
	text = guideAdminDSN.ReplaceAllLiteralString(text, "'"+r.pg.DSN()+"'")
	return strings.NewReplacer("kafka:9093", r.broker, "sudo ", "",
		"/etc/walrelay", r.dir, "0.0.0.0:8644", "127.0.0.1:0").Replace(text)
}

// sql runs each statement by itself, as psql does.
func (r *guideReader) sql(script string) {
	for _, statement := range hosting.Statements(script) {
		r.pg.Exec(statement)
	}
}

// terminal starts a command that runs until Ctrl-C.
func (r *guideReader) terminal(command string) *harness.Proc {
	return harness.StartProgram(r.t, "sh", nil, "-ec", `cd "$0"; exec env `+command, r.dir)
}

func (r *guideReader) interrupt(p *harness.Proc) {
	p.Term()
	p.Wait(longTimeout)
}

// hasLines reports whether an output has each line that a page shows, in which … stands for any text.
func hasLines(output, shown string) bool {
	for line := range strings.Lines(shown) {
		if !regexp.MustCompile("(?m)^" + strings.ReplaceAll(regexp.QuoteMeta(line), "…", ".*")).MatchString(output) {
			return false
		}
	}
	return true
}

// sees waits until an output has each line that the page shows.
func (r *guideReader) sees(shown string, output func() string) {
	r.t.Helper()
	harness.WaitFor(r.t, "the output\n"+shown, longTimeout, func() (bool, error) { return hasLines(output(), shown), nil })
}

func TestTheTutorialsShowWhatTheyPromise(t *testing.T) {
	t.Parallel()
	for _, page := range []string{"outbox.md", "tables.md"} {
		t.Run(page, func(t *testing.T) {
			t.Parallel()
			r := &guideReader{newDeveloper(t)}
			text, err := os.ReadFile("../../../docs/guide/" + page)
			r.must(err)
			steps := guideStep.FindAllStringSubmatch(string(text), -1)
			if steps[0][2] != "walrelay dev\n" || steps[2][4] == "" || steps[len(steps)-1][4] == "" {
				t.Fatal("the tutorial must start dev, show a record in its third step, and end in something visible")
			}
			r.followTutorial(startDev(t), steps[1:])
		})
	}
}

func (r *guideReader) followTutorial(dev *devRun, steps [][]string) {
	local := strings.NewReplacer("postgres://postgres:secret@127.0.0.1:15432/dev", dev.variables["DATABASE_URL"],
		"127.0.0.1:19092", dev.variables["KAFKA_BROKERS"])
	for _, step := range steps {
		language, text, inDev, shown := step[1], local.Replace(step[2]), step[3] != "", step[4]
		switch {
		case inDev:
			dev.sql(text)
			r.sees(shown, dev.Stdout)
		case language == "sql":
			r.sees(shown, func() string { return dev.sql(text) })
		case strings.Contains(text, "go run"):
			variables, pkg, _ := strings.Cut(strings.TrimSpace(text), "go run ")
			consumer := r.terminal(variables + "'" + harness.Build(r.t, pkg) + "'")
			r.sees(shown, consumer.Stdout)
			r.interrupt(consumer)
		default:
			r.sees(shown, func() string { return r.sh(0, dev.exports+text) })
		}
	}
}

// secureKafka starts brokers with TLS, SCRAM and ACLs, and returns their administrator.
func (r *guideReader) secureKafka() *kadm.Client {
	authority := testcert.New(r.t)
	cluster, err := kfake.NewCluster(kfake.NumBrokers(3), kfake.EnableSASL(), kfake.EnableACLs(),
		kfake.TLS(&tls.Config{Certificates: []tls.Certificate{authority.Issue("127.0.0.1", time.Hour)}}),
		kfake.Superuser("PLAIN", "admin", "a"), kfake.User("SCRAM-SHA-512", "walrelay", "kafka-secret"))
	r.must(err)
	r.t.Cleanup(cluster.Close)
	r.broker = cluster.ListenAddrs()[0]
	r.sh(0, "cp '"+authority.File()+"' kafka-ca.pem; echo kafka-secret > kafka-password")
	roots := x509.NewCertPool()
	roots.AddCert(authority.Leaf)
	client, err := kgo.NewClient(kgo.SeedBrokers(r.broker),
		kgo.DialTLSConfig(&tls.Config{RootCAs: roots}),
		kgo.SASL(plain.Auth{User: "admin", Pass: "a"}.AsMechanism()))
	r.must(err)
	r.t.Cleanup(client.Close)
	return kadm.NewClient(client)
}

const productionPage = "docs/guide/production.md"

// install follows the guide until both files pass their check: the tutorials' tables, init, and the printed rights.
func (r *guideReader) install(admin *kadm.Client) {
	const connect, complete = "## Connect your own database", "## 1. Complete the file"
	r.pg.Exec(strings.Replace(r.blocks(productionPage, connect, "sql")[0], "walrelay", r.role, 1))
	for _, tutorial := range []string{"outbox.md", "tables.md"} {
		r.sql(r.local(strings.Join(r.blocks("docs/guide/"+tutorial, "#", "sql")[:2], "")))
	}
	r.sh(0, "cp '"+filepath.Join(r.pg.Server.DataDir(), "server.crt")+"' db-ca.pem; echo secret > db-password")
	// The certificate of the test database does not name 127.0.0.1.
	database := strings.NewReplacer("//walrelay:", "//"+r.role+":", "verify-full", "verify-ca",
		"@db/shop", "@"+r.pg.Server.Addr()+"/"+r.pg.Name)
	for _, command := range commandsIn(r.blocks(productionPage, connect, "sh")[0]) {
		r.sh(3, database.Replace(r.local(command)), "is written")
	}
	keys, steps := r.blocks(productionPage, complete, "yaml"), r.blocks(productionPage, complete, "sh")
	r.sh(0, r.local(steps[0]))
	r.setKeys("shop.yaml", keys[0])
	r.setKeys("shop-events.yaml", keys[0]+keys[1])
	for _, command := range commandsIn(r.local(steps[1])) {
		r.sh(3, command)
	}
	r.applyWithPsql(commandsIn(r.local(steps[2]))[0])
	r.must(hosting.RunKafkaScript(r.t.Context(), admin, r.sh(0, "cat fix.sh")))
	r.sh(0, r.local(steps[3]))
}

func TestTheGuideLeadsToProduction(t *testing.T) {
	t.Parallel()
	r := startGuideReader(t, harness.Setting("ssl", "on"))
	r.pg.LikeAurora()
	r.install(r.secureKafka())
	r.pg.WaitValue("4 3", installedCodeSQL)
	r.sh(0, "for f in shop*.yaml; do walrelay run -c $f --until-caught-up; done; walrelay verify -c shop*.yaml",
		"public.customers: equal: 2 rows", "public.outbox: equal: 2 rows")
	r.wantNoTicket("shop.yaml", "shop-events.yaml")

	r.sh(0, "sed 's,/"+r.pg.Name+"?,/postgres?,' shop.yaml > other.yaml")
	if script := r.sh(2, "walrelay check -c shop.yaml other.yaml --fix", "name 2 databases"); script != "" {
		t.Error("one script is printed for two databases")
	}

	r.sh(3, r.local(r.blocks(productionPage, "## Optional", "sh")[0]))
	r.pg.Exec(r.sh(0, "cat optional.sql"))
	r.pg.WaitValue("5 3", installedCodeSQL)
	r.pg.Exec("CREATE TABLE later (id int PRIMARY KEY); INSERT INTO later VALUES (1)")
	r.sh(0, "for f in shop*.yaml; do walrelay run -c $f --until-caught-up; walrelay check -v -c $f; done; "+
		"walrelay verify -c shop.yaml", "walrelay_shop_guard", "walrelay_shop_events_outbox", "public.later: equal")

	retired := r.sh(0, "for f in shop*.yaml; do walrelay reset --yes -c $f 2>&1; done")
	for _, statement := range regexp.MustCompile(`DROP PUBLICATION .*`).FindAllString(retired, -1) {
		r.pg.Exec(statement)
	}
	r.pg.Exec(r.removals("fix.sql", "true false, false true") + r.removals("optional.sql", "false false"))
	r.pg.WaitValue("0 0", installedCodeSQL)
	r.pg.WaitValue("0", "SELECT count(*) FROM pg_publication")
}

// installedCodeSQL counts the SECURITY DEFINER functions and the event triggers.
const installedCodeSQL = "SELECT count(*) || ' ' || (SELECT count(*) FROM pg_event_trigger) FROM pg_proc WHERE prosecdef"

// describedCode matches what a script says about the code that it installs. Its groups are the effect and the removal.
var describedCode = regexp.MustCompile(`-- What the ((?:.*\n--)+?) As whom it runs(?:.*\n--)+? How to remove it:\n([^;]+;)`)

// removals returns the statements that remove a script's code, as its beginning has them. want says for each description
// whether it speaks of outboxes, and of replica identities.
func (r *guideReader) removals(file, want string) (removal string) {
	opening, _, _ := strings.Cut(r.sh(0, "cat "+file), "\n\n")
	var effects []string
	for _, part := range describedCode.FindAllStringSubmatch(opening, -1) {
		effects = append(effects, fmt.Sprint(strings.Contains(part[1], "outbox"), strings.Contains(part[1], "REPLICA IDENTITY")))
		removal += strings.ReplaceAll(part[2], "-- ", "")
	}
	if strings.Join(effects, ", ") != want {
		r.t.Fatalf("%s begins with the descriptions %q, want %q", file, effects, want)
	}
	return removal
}

// setKeys edits a file as a reader does: it adds the keys to their sections, and replaces a list.
func (r *guideReader) setKeys(name, keys string) {
	var file, added map[string]any
	r.must(yaml.Unmarshal([]byte(r.sh(0, "cat "+name)), &file))
	r.must(yaml.Unmarshal([]byte(r.local(keys)), &added))
	for key, value := range added {
		if section, exists := file[key].(map[string]any); exists {
			maps.Copy(section, value.(map[string]any))
		} else {
			file[key] = value
		}
	}
	text, err := yaml.Marshal(file)
	r.must(err)
	r.write(name, string(text))
}

// commandsIn returns the commands of a block, each on one line.
func commandsIn(block string) []string {
	return strings.Split(strings.TrimSpace(strings.ReplaceAll(block, "\\\n", "")), "\n")
}

const migrationsPage = "docs/how-to/migrations.md"

// startCIJob writes the files of a job that checks migrations.
func startCIJob(t *testing.T, tables, events, outbox string) *guideReader {
	r := &guideReader{newDeveloper(t)}
	r.write("schema.sql", r.blocks("docs/guide/tables.md", "#", "sql")[0]+r.blocks("docs/guide/outbox.md", "#", "sql")[0])
	events = productionFile(events, "outbox: [{table: public.outbox, columns: {payload: payload}"+outbox+"}]")
	r.write("shop-events.yaml", strings.Replace(events, "name: shop", "name: shop-events", 1))
	r.write("shop.yaml", productionFile(`, tables: [public.*, "!public.outbox"]`+tables, ""))
	return r
}

func TestTheGuideChecksAMigrationInCI(t *testing.T) {
	t.Parallel()
	r := startCIJob(t, "", ", tables: []", "")
	r.write("next.sql", "CREATE TABLE notes (body text); ALTER TABLE customers DROP name")
	report := r.sh(3, withWalrelayInPath+r.blocks(migrationsPage, "## Check each migration in CI", "sh")[0], "column name of public.customers is dropped")
	r.sees(r.blocks(migrationsPage, "## Check each migration in CI", "text")[0], func() string { return report })

	r.write("next.sql", "ALTER TABLE outbox DROP payload")
	r.sh(3, withWalrelayInPath+r.blocks(migrationsPage, "## Check each migration in CI", "sh")[0], "does not match its configuration")

	r.write("next.sql", "CREATE TABLE notes (id int PRIMARY KEY); ALTER TABLE outbox RENAME payload TO contents")
	r.sh(0, withWalrelayInPath+r.blocks(migrationsPage, "## Check each migration in CI", "sh")[0], "_guard")
}

//test:extended
func TestARenamedOutboxColumnPassesInCIWithPolling(t *testing.T) {
	t.Parallel()
	r := startCIJob(t, "", ", mode: polling", ", after: mark")
	r.write("next.sql", "ALTER TABLE outbox RENAME payload TO contents")
	r.sh(0, withWalrelayInPath+r.blocks(migrationsPage, "## Check each migration in CI", "sh")[0])
}

// The connector of dev has a checkpoint, but the next job has none, and would fail for a migration that is harmless.
func TestTheGuidesJobFailsTheMigrationThatOutdatesTheFile(t *testing.T) {
	t.Parallel()
	r := startCIJob(t, ", columns: {public.customers: {exclude: [name]}, public.api_keys: {exclude: [value], gone: [value]}}", ", tables: []", "")
	r.write("next.sql", `ALTER TABLE customers DROP name; ALTER TABLE outbox RENAME payload TO contents;
CREATE TABLE api_tokens (n int PRIMARY KEY, key text); CREATE TABLE api_keys (id int PRIMARY KEY, value text)`)
	report := r.sh(3, withWalrelayInPath+r.blocks(migrationsPage, "## Check each migration in CI", "sh")[0], "fails without a checkpoint",
		"write its new name", "public.api_tokens.key looks like a secret")
	if strings.Contains(report, "public.api_keys.value looks like") {
		t.Error("the warning outlasts its remedy")
	}
}
