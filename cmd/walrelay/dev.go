package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/rs/zerolog"
	"github.com/spf13/cobra"

	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/command/check"
	"github.com/walrelay/walrelay/internal/command/credentials"
	"github.com/walrelay/walrelay/internal/command/sandbox"
	"github.com/walrelay/walrelay/internal/command/tail"
	"github.com/walrelay/walrelay/internal/config"
	"github.com/walrelay/walrelay/internal/connector"
)

// commandExit is an exit code that needs no further message, such as that of the user's command.
type commandExit int

func (e commandExit) Error() string { return fmt.Sprintf("exit code %d", int(e)) }

// newDevCommand returns the dev command, which runs an application on temporary servers.
func newDevCommand(a *app) *cobra.Command {
	var o sandbox.Options
	cmd := &cobra.Command{
		Use:   "dev [-c FILE...] [--setup SHELL] [--postgres MAJOR | --dsn DSN] [-- COMMAND ...]",
		Short: "Run your application or its tests with temporary servers and a connector",
		Long: `Starts a temporary PostgreSQL and a broker, runs --setup, and starts a connector for
each file. The broker is not Kafka: it speaks Kafka's protocol, and keeps nothing.

Alone, dev has fixed ports, and prints the records until Ctrl-C. With a command, it
has free ports, runs the command once the connector streams, and exits with its code.
--setup and the command get DATABASE_URL, JDBC_DATABASE_URL, KAFKA_BROKERS and
WALRELAY_CONFIG.

From -c, dev takes tables, outboxes and formats, but no address, login or command.`,
		Example: `  walrelay dev --setup 'psql -v ON_ERROR_STOP=1 -f schema.sql'
  walrelay dev -c shop-events.yaml shop.yaml --setup 'alembic upgrade head' -- pytest`,
		Args: validateDevArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			files, command := splitAtDash(cmd, args)
			o.Command, o.DSN = command, config.NewDSN(o.DSN).Reveal()
			return a.dev(cmd.Context(), o, a.configFiles(files...))
		},
	}
	flags := cmd.Flags()
	flags.VarP(configFlag{a}, "config", "c", "production's `FILE`, or several (default: what init would write)")
	flags.StringVar(&o.Setup, "setup", "", "`SHELL` command that creates the tables, before the connector starts")
	flags.StringVar(&o.DSN, "dsn", "", "`DSN` of your own development database, instead of a temporary one")
	flags.BoolVar(&o.ServersOnly, "servers-only", false, "start no connector")
	flags.IntVar(&o.Major, "postgres", 0, "`MAJOR` version of PostgreSQL, as in production (default: the latest)")
	return cmd
}

func splitAtDash(cmd *cobra.Command, args []string) (files, command []string) {
	if dash := cmd.ArgsLenAtDash(); dash >= 0 {
		return args[:dash], args[dash:]
	}
	return args, nil
}

// validateDevArgs also refuses what an unset shell variable leaves, because dev would then do something else.
func validateDevArgs(cmd *cobra.Command, args []string) error {
	files, command := splitAtDash(cmd, args)
	if len(files) > 0 && !cmd.Flag("config").Changed {
		return fmt.Errorf("unexpected argument %q; write the command after --, and --setup in quotes", args[0])
	}
	if len(command) == 0 && cmd.ArgsLenAtDash() >= 0 {
		return errors.New("no command follows --; name one, as in: walrelay dev -- pytest")
	}
	for _, name := range []string{"config", "dsn"} {
		if flag := cmd.Flag(name); flag.Changed && flag.Value.String() == "" {
			return fmt.Errorf("--%s is empty; give a value, or leave the flag out", name)
		}
	}
	return moreFiles(cmd, files)
}

func (a *app) dev(ctx context.Context, o sandbox.Options, paths []string) (err error) {
	for _, path := range paths {
		a.configFile = path // for the list of its problems
		text, err := config.ReadRawFile(path, config.LargeFile)
		if err != nil {
			return connector.Usagef("-c: %w; give the path of a readable YAML file, and write a command after --", err)
		}
		file, err := sandbox.ParseFile(text)
		if err != nil {
			return fmt.Errorf("%s: %w", path, err)
		}
		o.Files = append(o.Files, file)
	}
	if o.Executable, err = os.Executable(); err != nil {
		return fmt.Errorf("find the walrelay executable to run the connector: %w", err)
	}
	o.LogFlags = []string{
		"--log-level", cmp.Or(a.logLevel.value, "warn"), "--log-format", cmp.Or(a.logFormat.value, config.LogConsole),
	}
	o.Stdout, o.Stderr = unescaped(a.stdout), unescaped(a.stderr)
	o.Notify, o.Draft, o.Tail, o.SetIdentities = a.devNotify, a.devDraft, a.devTail, devIdentities
	o.InstallGuard = devGuard
	ctx, release := cancelOnSignals(ctx)
	defer release()
	code, err := sandbox.Run(ctx, o)
	if code == 0 {
		return err
	}
	if err != nil {
		a.devNotify(strings.TrimSpace(formatError(err, a.local, "  ", 0)))
	}
	return commandExit(code)
}

// cancelOnSignals keeps a second Ctrl-C, a closed terminal and a closed pipe from ending the process before it has
// cleaned up.
func cancelOnSignals(ctx context.Context) (context.Context, context.CancelFunc) {
	signals := []os.Signal{syscall.SIGINT, syscall.SIGTERM}
	signal.Reset(signals...)
	if !signal.Ignored(syscall.SIGHUP) { // by nohup
		signals = append(signals, syscall.SIGHUP)
	}
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE) // the user's command would inherit signal.Ignore
	return signal.NotifyContext(ctx, signals...)
}

func (a *app) devNotify(message string) { _, _ = fmt.Fprintln(a.stderr, "walrelay dev:", message) }

func (a *app) devDraft(ctx context.Context, dsn, broker string) ([]byte, error) {
	d, _, err := a.draft(ctx, &initFlags{dsn: quoting.NoReferences(dsn), brokers: broker, yes: true, dev: true})
	if err != nil {
		return nil, err
	}
	return d.YAML(), nil
}

func devIdentities(ctx context.Context, c config.Config) ([]string, error) {
	o, err := checkOptions(c, checkFlags{})
	if err != nil {
		return nil, err
	}
	return check.SetIdentities(ctx, o)
}

func devGuard(ctx context.Context, c config.Config) error {
	o, err := checkOptions(c, checkFlags{})
	if err != nil {
		return err
	}
	return check.InstallHiddenGuard(ctx, o)
}

func (a *app) devTail(ctx context.Context, c config.Config) error {
	const existingRows = 100
	noColor, _ := a.env("NO_COLOR")
	return runTail(ctx, c, credentials.New(c, zerolog.Nop()), tail.Options{
		Last: existingRows, Follow: true, KeepOffsets: true, TopicInterval: 300 * time.Millisecond, Notify: a.devNotify,
		Print: tail.Printer(unescaped(a.stdout), "text", noColor == "" && isTerminal(a.stdout)),
	})
}
