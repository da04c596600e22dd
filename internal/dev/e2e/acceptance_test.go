package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/walrelay/walrelay/internal/dev/harness"
)

// acceptanceWorld has rented servers that refuse like Aurora, with somebody else's table, slot and publication.
type acceptanceWorld struct {
	*harness.World
	t *testing.T
}

func startAcceptanceWorld(t *testing.T) acceptanceWorld {
	w := acceptanceWorld{harness.RestrictedWith(t, harness.Postgres(t).LikeAurora()), t}
	w.SQL("CREATE TABLE accounts (id int PRIMARY KEY); INSERT INTO accounts VALUES (7); CREATE PUBLICATION theirs FOR TABLE accounts")
	w.SQL("SELECT pg_create_logical_replication_slot('theirs_" + w.PG.Name + "', 'pgoutput')")
	w.SQL(fmt.Sprintf("GRANT CREATE ON DATABASE %s TO %s; ALTER ROLE %[2]s CONNECTION LIMIT 35", w.PG.Name, w.Role))
	w.PG.Exec("ALTER ROLE " + w.Role + " REPLICATION")
	return w
}

// grantPrintedACLs runs the script in the README.
func (w acceptanceWorld) grantPrintedACLs() {
	page, err := os.ReadFile("../acceptance/README.md")
	if err != nil {
		w.t.Fatal(err)
	}
	block := regexp.MustCompile("(?s)```sh\n(allow\\(\\).*?)```").FindSubmatch(page)
	if block == nil {
		w.t.Fatal("the README has no ACLs")
	}
	w.KafkaScript(strings.ReplaceAll(string(block[1]), "User:trial", "User:"+w.Name))
}

// command returns the trial, which answers its question with yes.
func (w acceptanceWorld) command(args ...string) *exec.Cmd {
	login := filepath.Join(w.t.TempDir(), "login.yaml")
	if err := os.WriteFile(login, []byte("kafka: {sasl: "+w.SASL()+"}"), 0o600); err != nil {
		w.t.Fatal(err)
	}
	cmd := exec.CommandContext(w.t.Context(), harness.Build(w.t, "./internal/dev/acceptance"), slices.Concat([]string{
		"-binary", harness.Binary(w.t), "-dsn", w.DSN(), "-brokers", w.Kafka.Brokers()[0], "-login", login,
	}, args)...)
	cmd.Stdin, cmd.Env = strings.NewReader("yes\n"), append(os.Environ(), "TMPDIR="+w.t.TempDir())
	return cmd
}

func (w acceptanceWorld) objects() string {
	return fmt.Sprint(w.PG.Query(`
SELECT slot_name || ' ' || confirmed_flush_lsn FROM pg_replication_slots WHERE database = current_database()
UNION ALL SELECT pubname FROM pg_publication
UNION ALL SELECT nspname FROM pg_namespace WHERE nspname !~ '^pg_'
UNION ALL SELECT accounts::text FROM accounts ORDER BY 1`))
}

func (w acceptanceWorld) requireNoTopics(id string) {
	w.t.Helper()
	admin := kadm.NewClient(w.Kafka.Client(w.t))
	harness.WaitFor(w.t, "the trial's topics to be gone", harness.DefaultTimeout, func() (bool, error) {
		topics, err := admin.ListTopics(w.t.Context())
		return !slices.ContainsFunc(topics.Names(), func(name string) bool { return strings.Contains(name, id) }), err
	})
}

func trialID(t *testing.T, text string) string {
	t.Helper()
	id := regexp.MustCompile(`walrelay_acceptance_([a-z2-7]{8})`).FindStringSubmatch(text)
	if id == nil {
		t.Fatalf("no trial is named in:\n%s", text)
	}
	return id[1]
}

//test:real-kafka
//test:extended
func TestAcceptancePassesOnRentedServersAndLeavesNothing(t *testing.T) {
	t.Parallel()
	w := startAcceptanceWorld(t)
	w.grantPrintedACLs()
	before := w.objects()
	out, err := w.command("-duration", "3s").CombinedOutput()
	report := string(out)
	t.Log(report)
	if err != nil || !strings.HasSuffix(report, "\npassed\n") || strings.Contains(report, "not run") {
		t.Fatal("the trial has not passed every step: ", err)
	}
	if strings.Contains(report, harness.RestrictedPassword) {
		t.Error("the report has a password")
	}
	if after := w.objects(); after != before {
		t.Errorf("the database had %s, and has %s", before, after)
	}
	w.requireNoTopics(trialID(t, report))
}

//test:extended
func TestAcceptanceNamesMissingACLsAndCleansUp(t *testing.T) {
	t.Parallel()
	w := startAcceptanceWorld(t)
	before := w.objects()
	out, err := w.command().CombinedOutput()
	if err == nil || !regexp.MustCompile(`(?s)FAILED +check.*kafka-acls.*not run +recover.*ok +remove`).Match(out) {
		t.Errorf("%v:\n%s", err, out)
	}
	if after := w.objects(); after != before {
		t.Errorf("the database had %s, and has %s", before, after)
	}
}

//test:extended
func TestAnEndedAcceptanceTrialIsRemoved(t *testing.T) {
	t.Parallel()
	for _, signal := range []os.Signal{os.Interrupt, os.Kill} {
		t.Run(signal.String(), func(t *testing.T) {
			t.Parallel()
			w := startAcceptanceWorld(t)
			w.grantPrintedACLs()
			before := w.objects()
			trial := w.command()
			if err := trial.Start(); err != nil {
				t.Fatal(err)
			}
			w.PG.WaitValue("4", `SELECT count(*) FROM pg_replication_slots
WHERE database = current_database() AND slot_name ~ '^walrelay_acceptance_.*(events|tables|anchor)$'`)
			id := trialID(t, w.objects())
			if err := trial.Process.Signal(signal); err != nil {
				t.Fatal(err)
			}
			if trial.Wait() == nil {
				t.Error("an ended trial has passed")
			}
			if signal == os.Kill {
				if out, err := w.command("-clean", id).CombinedOutput(); err != nil {
					t.Fatalf("%v:\n%s", err, out)
				}
			}
			if after := w.objects(); after != before {
				t.Errorf("the database had %s, and has %s", before, after)
			}
			w.requireNoTopics(id)
		})
	}
}
