package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/config"
	"github.com/walrelay/walrelay/internal/connector"
)

// Exit codes. Scripts rely on them.
const (
	exitFailed     = 1 // runtime failure
	exitUsage      = 2 // invalid flags or configuration
	exitDifference = 3 // found by verify or check
	exitRefused    = 4 // refused because of the state of the database or Kafka
)

// exitError attaches an exit code to an error. It is for errors whose type does not imply one; see exitCode.
type exitError struct {
	code int
	err  error
}

func (e *exitError) Error() string { return e.err.Error() }
func (e *exitError) Unwrap() error { return e.err }

// app holds what all commands share: the environment, the output streams and the common flags.
type app struct {
	env            func(string) (string, bool)
	stdout, stderr io.Writer

	configFile string       // value of -c, until findConfig
	local      advise.Local // of configFile, once it is read
	label      string       // begins the errors and warnings of one of several files
	logLevel   choice
	logFormat  choice

	// started is set once a command runs. cobra's errors are untyped, but all flag and argument errors occur before
	// that.
	started bool
}

// addLogFlags defines the flags that override the file's log section.
func (a *app) addLogFlags(flags *pflag.FlagSet) {
	a.logLevel.choices = []string{"trace", "debug", "info", "warn", "error"}
	a.logFormat.choices = []string{config.LogJSON, config.LogConsole}
	flags.Var(&a.logLevel, "log-level", "least severe level to log: "+a.logLevel.Type()+" (overrides log.level)")
	flags.Var(&a.logFormat, "log-format", "format of the log on stderr: "+a.logFormat.Type()+" (overrides log.format)")
}

// addConfigFlag defines -c.
func (a *app) addConfigFlag(flags *pflag.FlagSet) {
	flags.VarP(configFlag{a}, "config", "c", configUsage)
}

// configFlag is the value of -c.
type configFlag struct{ app *app }

func (f configFlag) String() string { return f.app.configFile }
func (f configFlag) Type() string   { return "string" }

// Set implements pflag.Value. The last -c wins, because a script may override the one of its wrapper.
func (f configFlag) Set(file string) error {
	if earlier := f.app.configFile; earlier != "" && earlier != file {
		_, _ = fmt.Fprintf(f.app.stderr, "walrelay: warning: -c is repeated, so %s is ignored; "+
			"dev, check, verify and recover take several files as -c A B\n", earlier)
	}
	f.app.configFile = file
	return nil
}

const configUsage = "configuration `FILE` (default $WALRELAY_CONFIG, then walrelay.yaml)"

// The configuration file of a command without -c.
const (
	configVariable    = "WALRELAY_CONFIG"
	defaultConfigFile = "walrelay.yaml"
)

// findConfig sets a.configFile if -c did not, and reports whether there is one.
func (a *app) findConfig() bool {
	if a.configFile == "" {
		a.configFile, _ = a.env(configVariable)
	}
	if _, err := os.Stat(defaultConfigFile); err == nil && a.configFile == "" {
		a.configFile = defaultConfigFile
	}
	return a.configFile != ""
}

// loadConfig is readConfig for a command that has no log. It prints the warnings about the file's values.
func (a *app) loadConfig() (config.Config, error) {
	c, err := a.readConfig()
	for _, w := range c.Warnings {
		_, _ = fmt.Fprintf(a.stderr, "walrelay: warning: %s%s\n", a.label, w)
	}
	return c, err
}

// readConfig loads the configuration file and applies the flag overrides.
func (a *app) readConfig() (config.Config, error) {
	if !a.findConfig() {
		return config.Config{}, &exitError{exitUsage, errors.New("no configuration file: give one with -c FILE or " +
			"$WALRELAY_CONFIG, or write walrelay.yaml with walrelay init")}
	}
	if files := a.configFiles(); len(files) > 1 {
		return config.Config{}, connector.Usagef("this command takes one file; choose it with -c %s",
			strings.Join(files, " or -c "))
	}
	c, err := config.Load(a.configFile, a.env)
	if a.local.File == "" { // a reload comes here again
		a.local = advise.Local{File: a.configFile, Brokers: c.Kafka.Brokers}
	}
	if err != nil {
		return config.Config{}, err
	}
	if a.logLevel.value != "" {
		c.Log.Level = a.logLevel.value
	}
	if a.logFormat.value != "" {
		c.Log.Format = a.logFormat.value
	}
	return c, nil
}

// loadWALConfig is loadConfig for a command that does not support source.mode polling. instead completes the error
// message with the reason and the alternative.
func (a *app) loadWALConfig(instead string) (config.Config, error) {
	c, err := a.loadConfig()
	if err == nil && c.Source.Mode == config.ModePolling {
		err = &exitError{exitUsage, errors.New("source.mode is polling, " + instead)}
	}
	return c, err
}

// watchStart makes every command in the tree set a.started when it runs.
func (a *app) watchStart(cmd *cobra.Command) {
	if runE := cmd.RunE; runE != nil {
		cmd.RunE = func(c *cobra.Command, args []string) error {
			a.started = true
			return runE(c, args)
		}
	}
	for _, sub := range cmd.Commands() {
		a.watchStart(sub)
	}
}

// exit prints err, if there is one, and returns the exit code for it. The usage
// is never dumped: it would push the message off the screen.
func (a *app) exit(cmd *cobra.Command, err error) int {
	if err == nil {
		return 0
	}
	if code, ok := errors.AsType[commandExit](err); ok {
		return int(code)
	}
	if problems, ok := errors.AsType[*config.Problems](err); ok {
		list := problems.List()
		noun := "problems"
		if len(list) == 1 {
			noun = "problem"
		}
		_, _ = fmt.Fprintf(a.stderr, "walrelay: the configuration %s has %d %s:\n", a.configFile, len(list), noun)
		for _, p := range list {
			_, _ = fmt.Fprintf(a.stderr, "  %s\n", p)
		}
		return exitUsage
	}
	text, code := formatError(err, a.local, "walrelay: "+a.label, lineWidth(a.stderr)), exitCode(err)
	if code == exitRefused && cmd.Name() == "run" {
		// The link comes first, because it is the same for every refusal, and a supervisor shows a process's last lines.
		text = "For help with the following refusal, see " + problem.RunbookURL + "the-start-is-refused\n" + text
	}
	_, _ = fmt.Fprint(a.stderr, text)
	if !a.started || code == exitUsage {
		_, _ = fmt.Fprintf(a.stderr, "See '%s --help'.\n", cmd.CommandPath())
		return exitUsage
	}
	return code
}

// exitCode is the only place that maps the errors of commands to exit codes. A mistake in the flags wins over
// refusals that are reported with it.
func exitCode(err error) int {
	var coded *exitError
	switch {
	case err == nil:
		return 0
	case errors.As(err, new(*config.Problems)):
		return exitUsage
	case errors.As(err, &coded):
		return coded.code
	case errors.As(err, new(*connector.UsageError)):
		return exitUsage
	case checkpoint.IsRefusal(err):
		return exitRefused
	}
	return exitFailed
}

// newGroup returns a command that only has subcommands.
func newGroup(name, short string, subcommands ...*cobra.Command) *cobra.Command {
	cmd := &cobra.Command{
		Use: name, Short: short, Args: unknownCommand,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(subcommands...)
	return cmd
}

// unknownCommand rejects arguments to a command that only has subcommands, and suggests similar names.
func unknownCommand(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	text := fmt.Sprintf("unknown command %q", args[0])
	cmd.SuggestionsMinimumDistance = 2
	if near := cmd.SuggestionsFor(args[0]); len(near) > 0 {
		text += "; did you mean " + strings.Join(near, " or ") + "?"
	}
	return errors.New(text)
}

// choice is a flag with a few possible values; empty means not given.
type choice struct {
	value   string
	choices []string
}

func (c *choice) String() string { return c.value }
func (c *choice) Type() string   { return strings.Join(c.choices, "|") }

// Set implements pflag.Value. It accepts only the choices.
func (c *choice) Set(s string) error {
	if s = strings.ToLower(s); slices.Contains(c.choices, s) {
		c.value = s
		return nil
	}
	return fmt.Errorf("must be one of %s", strings.Join(c.choices, ", "))
}

// addOutputFlag defines -o.
func addOutputFlag(flags *pflag.FlagSet, output *choice) {
	output.choices = []string{"text", "json"}
	flags.VarP(output, "output", "o", "output format: "+output.Type())
}

// printResult prints v as JSON if -o asks for that, and otherwise text.
func (a *app) printResult(output choice, v any, text string) error {
	if output.value == "json" {
		return printJSON(a.stdout, v)
	}
	if _, err := fmt.Fprint(a.stdout, text); err != nil {
		return fmt.Errorf("print result: %w", err)
	}
	return nil
}

// printJSON prints v as indented JSON.
func printJSON(w io.Writer, v any) error {
	enc := json.NewEncoder(w)
	enc.SetEscapeHTML(false)
	enc.SetIndent("", "  ")
	if err := enc.Encode(v); err != nil {
		return fmt.Errorf("print result: %w", err)
	}
	return nil
}
