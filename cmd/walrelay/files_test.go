package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/walrelay/walrelay/checkpoint/advise"
)

// inPair moves to a directory with the files of two connectors, and an invalid one.
func inPair(t *testing.T) {
	t.Chdir(t.TempDir())
	const servers = "kafka: {brokers: ['kafka.invalid:9092']}\nsource: {dsn: 'postgres://u@db.invalid/shop', "
	for name, text := range map[string]string{
		"tables.yaml": "name: shop\n" + servers + "tables: [public.a]}",
		"events.yaml": "name: shop-events\n" + servers + "tables: []}\noutbox: [{table: public.outbox}]",
		"a:b.yaml":    "name: colon\n" + servers + "tables: [public.a]}",
		"copy.yaml":   "name: shop",
		"bad.yaml":    "nmae: shop",
	} {
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

// runSteps runs a command of two steps. The first one fails for the connectors in codes.
func runSteps(t *testing.T, args string, codes map[string]int) (code int, stdout, stderr string) {
	var out, errs strings.Builder
	var output choice
	a := &app{env: func(string) (string, bool) { return "tables.yaml:events.yaml", true }, stdout: &out, stderr: &errs}
	cmd := &cobra.Command{Args: moreFiles, SilenceErrors: true, SilenceUsage: true}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		set := a.loadFiles(args, output)
		set.eventsFirst()
		set.each(t.Context(), func(f *fileRun) error {
			if code := codes[f.config.Name]; code != 0 {
				return &exitError{code, advise.Wrap(errors.New("it broke"), "run walrelay status -c FILE")}
			}
			return nil
		})
		set.report(t.Context(), func(f *fileRun) error {
			return f.printResult(output, map[string]int64{"key": 1<<62 + 1}, "done "+f.config.Name+"\n")
		})
		return set.finish(cmd)
	}
	a.addConfigFlag(cmd.Flags())
	addOutputFlag(cmd.Flags(), &output)
	a.watchStart(cmd)
	cmd.SetArgs(strings.Fields(args))
	code = a.exit(cmd, cmd.Execute())
	return code, out.String(), errs.String()
}

func TestACommandRunsForEveryFile(t *testing.T) {
	inPair(t)
	const tables = "== shop (tables.yaml)\ndone shop\n"
	const both = "== shop-events (events.yaml)\ndone shop-events\n\n" + tables
	for _, c := range []struct {
		args           string
		codes          map[string]int
		code           int
		stdout, stderr string
	}{
		{"-c tables.yaml events.yaml", nil, 0, both, ""},
		{"", nil, 0, both, ""},
		{"-c a:b.yaml", nil, 0, "done colon\n", ""},
		{"-c tables.yaml ./tables.yaml", nil, 0, "done shop\n", ""},
		{"-c events.yaml -c tables.yaml", nil, 0, "done shop\n", "warning: -c is repeated, so events.yaml is ignored"},
		{"tables.yaml", nil, exitUsage, "", "name the files after -c"},
		{"-c bad.yaml tables.yaml", nil, exitUsage, tables, "the configuration bad.yaml has"},
		{"", map[string]int{"shop-events": exitRefused}, exitRefused, tables, "fix: run walrelay status -c events.yaml"},
		{"", map[string]int{"shop-events": exitRefused, "shop": exitDifference}, exitDifference, "", "-c tables.yaml"},
		{"", map[string]int{"shop-events": exitFailed, "shop": exitDifference}, exitFailed, "", "-c tables.yaml"},
	} {
		code, stdout, stderr := runSteps(t, c.args, c.codes)
		if code != c.code || stdout != c.stdout || !strings.Contains(stderr, c.stderr) {
			t.Errorf("%+v: exit code %d\n%s%s", c, code, stdout, stderr)
		}
	}
}

func TestSeveralFilesHaveTheJSONOfStatus(t *testing.T) {
	inPair(t)
	_, stdout, _ := runSteps(t, "-c events.yaml tables.yaml bad.yaml -o json", map[string]int{"shop": exitRefused})
	var entries []struct {
		fleetEntry
		Key int64
	}
	if err := json.Unmarshal([]byte(stdout), &entries); err != nil {
		t.Fatal(err, stdout)
	}
	var got []string
	for _, e := range entries {
		got = append(got, fmt.Sprintf("%s %s %s %t %d", e.Source, e.Name, e.State, e.Reason != "", e.Key))
	}
	want := []string{
		"bad.yaml  unknown true 0", "tables.yaml shop not-ready true 0", "events.yaml shop-events ok false 4611686018427387905",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q", got)
	}
}

func TestACommandForOneFileDoesNotChooseAmongSeveral(t *testing.T) {
	inPair(t)
	t.Setenv(configVariable, "tables.yaml:events.yaml")
	var stderr strings.Builder
	code := run(t.Context(), []string{"config", "print"}, io.Discard, &stderr)
	if code != exitUsage || !strings.Contains(stderr.String(), "-c tables.yaml or -c events.yaml") {
		t.Errorf("exit code %d, %s", code, &stderr)
	}
}
