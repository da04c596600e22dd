//go:build migrations

package migrations

import (
	"flag"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/internal/dev/harness"
)

var (
	files     = flag.String("files", "", "a folder of SQL files, or a pattern such as 'db/*/up.sql'")
	wheel     = flag.String("wheel", "", "a Python package, as name==version, that has -files")
	command   = flag.String("command", "", "a shell command that migrates $DATABASE_URL, instead of -files")
	names     = flag.String("steps", "1", "run -command once for each of these words, which it gets as $STEP")
	before    = flag.Int("before", 1, "steps that run before walrelay is set up")
	deploy    = flag.Int("deploy", 50, "steps after which the topics are compared")
	fix       = flag.String("fix", "--new-tables=function", "flags for check --fix")
	setup     = flag.String("setup", "", "SQL to run first, such as for a table that the migration tool creates")
	superuser = flag.Bool("superuser", false, "the migrations need a superuser; walrelay's role stays as it is")
)

const (
	root    = "../../.." // of the repository
	timeout = 5 * time.Minute
	// firstRow is above the ids of the rows that migrations insert themselves.
	firstRow = 1000
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func chosenSteps(t *testing.T) []step {
	switch {
	case (*files == "") == (*command == ""):
		t.Fatal("give either -files or -command")
	case *command != "":
		return commandSteps(t, *command, strings.Fields(*names))
	case *wheel != "":
		return fileSteps(t, filepath.Join(installWheel(t, *wheel), *files))
	case !filepath.IsAbs(*files):
		return fileSteps(t, filepath.Join(root, *files))
	}
	return fileSteps(t, *files)
}

// application is a database whose owner runs migrations.
type application struct {
	*harness.World
	t      *testing.T
	rows   *pgx.Conn // a superuser's, with the functions of testdata/rows.sql
	writes int
}

// No migration and no write fails, walrelay keeps running, and after each deploy every topic of a table with a key
// equals that table. Nobody helps after the set-up.
func TestMigrationsNeedNobody(t *testing.T) {
	steps := chosenSteps(t)
	if *before < 0 || *deploy < 1 || len(steps) == 0 {
		t.Fatal("-before must not be negative, -deploy must be positive, and -steps must not be empty")
	}
	a := &application{World: harness.Restricted(t), t: t}
	functions, err := os.ReadFile("testdata/rows.sql")
	must(t, err)
	a.rows, err = pgx.Connect(t.Context(), a.PG.DSN())
	must(t, err)
	defer a.rows.Close(t.Context())
	a.exec(string(functions))
	a.SQL("CREATE TABLE walrelay_first (id int PRIMARY KEY);") // a connector needs a table to start
	if *superuser {
		a.exec("ALTER ROLE " + a.Admin + " SUPERUSER")
	}
	must(t, runSQL(t, a.AdminDSN(), *setup))

	earlier := min(*before, len(steps)-1)
	for _, s := range steps[:earlier] {
		a.migrate(s)
	}
	// Otherwise a table whose key is named like a secret would wait for a decision, as it should.
	config := a.Config("  secrets: send\ntopics: {partitions: 1}")
	a.setUp(config)
	p := harness.Start(t, config)
	p.WaitLog(timeout, harness.Field("message", "streaming"))
	for steps = steps[earlier:]; len(steps) > 0 && !t.Failed(); steps = steps[min(*deploy, len(steps)):] {
		for _, s := range steps[:min(*deploy, len(steps))] {
			a.migrate(s)
		}
		a.compare(p)
	}
	levels := map[string]int{}
	for _, line := range p.Lines() {
		levels[line.Level()]++
		if line.Level() != "info" {
			t.Log(line.Raw)
		}
	}
	t.Logf("%d migrations; walrelay logged %d warnings and %d errors", a.writes, levels["warn"], levels["error"])
}

func (a *application) exec(sql string, args ...any) {
	a.t.Helper()
	_, err := a.rows.Exec(a.t.Context(), sql, args...)
	must(a.t, err)
}

// setUp follows the README, in which a superuser runs the script once.
func (a *application) setUp(config string) {
	script := func(flags ...string) string {
		p := harness.Start(a.t, config, append([]string{"check"}, flags...)...)
		p.Wait(timeout)
		if p.Stdout() == "" {
			a.t.Fatalf("check prints no script: %s", p.Stderr())
		}
		return p.Stdout()
	}
	a.PG.Exec(script(append(strings.Fields(*fix), "--fix=sql")...))
	a.KafkaScript(script("--fix=kafka"))
}

// migrate runs a step, and then writes to every table. A step that rejects the made-up rows is repeated without them:
// first without those of the tables that it names, and at last without any.
func (a *application) migrate(s step) {
	emptied := map[string]bool{}
	for err := s.run(a.AdminDSN()); err != nil; err = s.run(a.AdminDSN()) {
		table, rejects := rejectsRows(err)
		if !rejects || emptied[""] {
			a.t.Fatalf("%s: %v", s.name, err)
		}
		if emptied[table] {
			table = ""
		}
		emptied[table] = true
		a.exec("CALL pg_temp.empty($1)", table)
	}
	a.writes++
	if _, err := a.rows.Exec(a.t.Context(), "CALL pg_temp.write($1)", firstRow+a.writes); err != nil {
		a.t.Fatalf("a write fails after %s: %v", s.name, err)
	}
}
