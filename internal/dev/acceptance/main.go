package main

import (
	"bufio"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"
)

const usage = `usage: make acceptance DSN=postgres://USER@HOST/DATABASE BROKERS=HOST:PORT [LOGIN=FILE]
see internal/dev/acceptance/README.md`

// Exit codes, as those of walrelay.
const (
	exitFailed = 1
	exitUsage  = 2
)

type options struct {
	dsn, brokers, login string
	binary              string
	clean               string // the id of an earlier trial
	duration            time.Duration
}

func main() {
	// SIGHUP and SIGPIPE come from a closed terminal or pipe. They too must lead to the clean-up.
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGPIPE)
	code := run(ctx, os.Args[1:], os.Stdin, os.Stdout, os.Stderr)
	stop()
	os.Exit(code)
}

func run(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	t, err := prepare(args, stderr)
	if err == nil {
		err = ask(ctx, t.question(), stdin, stderr)
	}
	if err != nil {
		_, _ = fmt.Fprintln(stderr, "acceptance:", err)
		return exitUsage
	}
	t.report.progress = stderr
	t.run(ctx)
	if _, err := io.WriteString(stdout, t.report.String()); err != nil || !t.report.passed() {
		return exitFailed
	}
	return 0
}

// prepare connects to nothing.
func prepare(args []string, stderr io.Writer) (*trial, error) {
	var o options
	flags := flag.NewFlagSet("acceptance", flag.ContinueOnError)
	flags.SetOutput(stderr)
	flags.StringVar(&o.dsn, "dsn", "", "the database, as in source.dsn")
	flags.StringVar(&o.brokers, "brokers", "", "comma-separated list of Kafka brokers")
	flags.StringVar(&o.login, "login", "", "a YAML `file` with walrelay's keys for TLS and logins")
	flags.StringVar(&o.binary, "binary", "bin/walrelay", "the walrelay to try")
	flags.StringVar(&o.clean, "clean", "", "only remove what the trial with this `id` has left")
	flags.DurationVar(&o.duration, "duration", 8*time.Minute, "how long the application writes while connectors are killed")
	if err := flags.Parse(args); err != nil {
		return nil, err
	}
	if o.dsn == "" || o.brokers == "" || flags.NArg() > 0 {
		return nil, errors.New("name the database and the brokers; neither has a default\n" + usage)
	}
	return newTrial(o)
}

// ask returns nil only for the answer yes.
func ask(ctx context.Context, question string, stdin io.Reader, stderr io.Writer) error {
	if _, err := fmt.Fprint(stderr, question+" [yes/no] "); err != nil {
		return fmt.Errorf("print the question: %w", err)
	}
	answer := make(chan string, 1)
	go func() { // a read of the terminal cannot be canceled, so it may end only with the process
		line, _ := bufio.NewReader(stdin).ReadString('\n') // the end of the input counts as no
		answer <- strings.ToLower(strings.TrimSpace(line))
	}()
	select {
	case <-ctx.Done():
	case line := <-answer:
		if line == "yes" || line == "y" {
			return nil
		}
	}
	return errors.New("not confirmed, so nothing was done")
}
