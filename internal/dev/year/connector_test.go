//go:build year

package year

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/walrelay/walrelay/internal/dev/harness"
)

// connector is walrelay with its file, under a service manager that starts it again.
type connector struct {
	*operator
	t       *testing.T
	file    string
	process *harness.Proc
	judged  int // lines of its log
}

// initConnector follows the README.
func initConnector(t *testing.T, w *harness.World, r *report, job, name string) *connector {
	c := &connector{t: t, file: filepath.Join(t.TempDir(), "shop.yaml"), operator: startOperator(t, r)}
	harness.Start(t, nil, "init", "--for", job, "--name", name, "--dsn", w.DSN(), "--brokers", w.Kafka.Brokers()[0], "-o", c.file).
		Wait(harness.DefaultTimeout)
	c.adapt(w)
	return c
}

// smallestConnector has only the required keys and an outbox.
func smallestConnector(t *testing.T, w *harness.World, r *report) *connector {
	c := &connector{t: t, file: filepath.Join(t.TempDir(), "shop.yaml"), operator: startOperator(t, r)}
	text := fmt.Sprintf("name: %s\nsource: {dsn: %q}\nkafka: {brokers: [%q]}\noutbox: [{table: public.outbox}]\n",
		w.Name, w.DSN(), w.Kafka.Brokers()[0])
	must(t, os.WriteFile(c.file, []byte(text), 0o600))
	c.adapt(w)
	return c
}

// adapt adds the login and the port, and scales the times down.
func (c *connector) adapt(w *harness.World) {
	c.edit(func(file section) {
		var login any
		must(c.t, yaml.Unmarshal([]byte(w.SASL()), &login))
		under(file, "kafka")["sasl"] = login
		under(file, "admin")["listen"] = "127.0.0.1:0"
		shortenTimes(file)
		if entries, found := file["outbox"].([]any); found { // as if the user had answered "mark" on a terminal
			entries[0].(section)["after"] = "mark"
		}
	})
}

// setUp prints the scripts of all connectors, runs them in that order, and starts the connectors.
func setUp(w *harness.World, connectors []*connector) {
	var scripts []string
	for _, c := range connectors {
		scripts = append(scripts, c.script("--fix=sql", "--new-tables=function"))
	}
	for i, c := range connectors {
		w.PG.Exec(scripts[i])
		w.KafkaScript(c.script("--fix=kafka"))
	}
	for _, c := range connectors {
		if code, output := c.command("check"); code != 0 {
			c.t.Fatalf("check exits with %d after its own scripts:\n%s", code, output)
		}
		c.start()
	}
}

func shortenTimes(file section) {
	under(file, "topics")["compact-after"] = week.String()
	under(file, "audit")["interval"] = week.String() // a seventh of it would be shorter than one round
	under(file, "audit")["budget"] = "50%"           // shortens its pauses
	under(file, "snapshot")["reread-limit"] = rereadLimit
}

type section = map[string]any

// under returns a section of the file, which it adds if need be.
func under(s section, path ...string) section {
	for _, key := range path {
		if s[key] == nil {
			s[key] = section{}
		}
		s = s[key].(section)
	}
	return s
}

func (c *connector) edit(apply func(section)) {
	text, err := os.ReadFile(c.file)
	must(c.t, err)
	var file section
	must(c.t, yaml.Unmarshal(text, &file))
	apply(file)
	text, err = yaml.Marshal(file)
	must(c.t, err)
	must(c.t, os.WriteFile(c.file, text, 0o600))
}

// hide excludes a column in the file, and restarts the connector.
func (c *connector) hide(table, column string) {
	c.edit(func(file section) {
		columns := under(file, "source", "columns", table)
		excluded, _ := columns["exclude"].([]any)
		columns["exclude"] = append(excluded, column)
		if included, ok := columns["include"].([]any); ok {
			columns["include"] = slices.DeleteFunc(included, func(name any) bool { return name == column })
		}
	})
	c.stop()
	c.restart()
}

func (c *connector) stop() {
	c.process.Term()
	if code := c.process.Wait(harness.DefaultTimeout); code != 0 {
		c.t.Errorf("walrelay exits with %d on SIGTERM", code)
	}
}

func (c *connector) launch(args ...string) *harness.Proc {
	return harness.Start(c.t, nil, append(args, "-c", c.file, "--log-format", "json")...)
}

func (c *connector) command(args ...string) (code int, output string) {
	p := c.launch(args...)
	return p.Wait(5 * time.Minute), p.Stdout() + p.Stderr()
}

func (c *connector) script(flags ...string) string {
	p := c.launch(append([]string{"check"}, flags...)...)
	if p.Wait(harness.DefaultTimeout); p.Stdout() == "" {
		c.t.Fatalf("check prints no script: %s", p.Stderr())
	}
	return p.Stdout()
}

func (c *connector) start() {
	c.process, c.judged = c.launch("run"), 0
	c.watch(c.process.Admin().Addr)
	c.process.WaitLog(harness.DefaultTimeout, harness.Field("message", "streaming"))
}

func (c *connector) restart() {
	c.judgeLog()
	c.start()
}

func (c *connector) kill() {
	c.process.Kill()
	c.restart()
}

func (c *connector) keepRunning() {
	if !c.process.Running() {
		c.report.fault(needlessCalls, 1, "walrelay has exited with %d", c.process.Wait(time.Second))
		c.restart()
	}
}

func (c *connector) judgeLog() {
	lines := c.process.Lines()
	for _, line := range lines[c.judged:] {
		c.readLog(line)
	}
	c.judged = len(lines)
}

func (c *connector) judgeMonth() {
	c.judgeLog()
	c.endMonth()
}
