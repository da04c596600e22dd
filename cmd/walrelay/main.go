// Command walrelay streams PostgreSQL's logical replication into Kafka, exactly once. This package contains only
// the command line: flags, output, exit codes and wiring.
package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"runtime/debug"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/walrelay/walrelay/internal/base/testhook"
)

// gcPercent is the default for GOGC. Most of the heap is reused buffers, which are cheap to scan. So collecting
// sooner saves memory and costs hardly any CPU time.
const gcPercent = 50

func main() {
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(gcPercent)
	}
	if err := errors.Join(testhook.ArmKill(os.Getenv(testhook.KillEnv)), limitTmp(os.Getenv(tmpLimitEnv))); err != nil {
		_, _ = fmt.Fprintf(os.Stderr, "walrelay: %v\n", err)
		os.Exit(exitUsage)
	}
	os.Exit(runWithSignals())
}

// runWithSignals runs the command with SIGTERM and SIGINT handling and returns the exit code.
func runWithSignals() int {
	// Buffer two signals, so that the second is not lost while the first is handled.
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, syscall.SIGTERM, syscall.SIGINT)
	ctx, cancel := context.WithCancelCause(context.Background())
	done := make(chan int, 1)
	go func() { done <- run(ctx, os.Args[1:], os.Stdout, os.Stderr) }()
	return supervise(signals, cancel, done, os.Stderr)
}

// cancelOnHangup returns a context that ends when the terminal is closed, unless the process runs under nohup.
func cancelOnHangup(ctx context.Context) (_ context.Context, release func()) {
	if signal.Ignored(syscall.SIGHUP) {
		return ctx, func() {}
	}
	return signal.NotifyContext(ctx, syscall.SIGHUP)
}

// sameSignal is how long a repeated signal counts as the first one: timeout(1) sends its signal to
// the process and then to the process group.
const sameSignal = time.Second

// supervise waits for the exit code. The first signal asks the command to
// finish, by cancelling its context. The second one aborts it with exit code 1;
// nothing is lost by that, since the next start resumes from the checkpoint.
func supervise(signals <-chan os.Signal, cancel context.CancelCauseFunc, done <-chan int, stderr io.Writer) int {
	var first os.Signal
	var asked time.Time
	for {
		select {
		case code := <-done:
			return code
		case s := <-signals:
			if s == first && time.Since(asked) < sameSignal {
				continue
			}
			if first != nil {
				_, _ = fmt.Fprintf(stderr,
					"walrelay: aborted by a second signal (%v); the next start resumes from the checkpoint\n", s)
				return exitFailed
			}
			first, asked = s, time.Now()
			cancel(fmt.Errorf("stopped by signal: %v", s))
		}
	}
}

// run executes one command line and returns the exit code. It depends only on its arguments and the environment.
func run(ctx context.Context, args []string, stdout, stderr io.Writer) int {
	a := &app{env: os.LookupEnv, stdout: textWriter{stdout}, stderr: textWriter{stderr}}
	root := newRootCommand(a)
	root.SetArgs(args)
	root.SetFlagErrorFunc(func(c *cobra.Command, err error) error {
		// Report the unknown command rather than its flags.
		if words := c.Flags().Args(); c.HasSubCommands() && len(words) > 0 {
			return cmp.Or(c.ValidateArgs(words), err)
		}
		return err
	})
	cmd, err := root.ExecuteContextC(ctx)
	return a.exit(cmd, err)
}

// newRootCommand builds the command tree.
func newRootCommand(a *app) *cobra.Command {
	root := newGroup("walrelay", "Streams PostgreSQL's logical replication into Kafka, exactly once")
	root.SilenceErrors, root.SilenceUsage = true, true // app.exit prints all errors
	root.SetOut(unescaped(a.stdout))                   // for help, completion and the demo
	root.SetErr(a.stderr)
	root.CompletionOptions.DisableDefaultCmd = true // see help.go
	a.addLogFlags(root.PersistentFlags())
	addVersionFlag(root)
	root.Long = root.Short + ".\n\n" + whereToStart
	addSection(root, "Set up", newDemoCommand(), newDevCommand(a),
		newInitCommand(a), newCheckCommand(a), newMigrateCommand(a), newConfigCommand(a))
	addSection(root, "Operate", newRunCommand(a), newStatusCommand(a), newTailCommand(a), newFindCommand(a),
		newOutboxCommand(a))
	addSection(root, "Repair", newVerifyCommand(a), newRecoverCommand(a), newSnapshotCommand(a), newReplayCommand(a),
		newDismissCommand(a))
	addSection(root, "State", newCheckpointCommand(a), newSlotCommand(a), newResetCommand(a))
	addSection(root, "Other", newVersionCommand(), newCompletionCommand())
	root.SetHelpCommandGroupID("Other")
	a.watchStart(root)
	return root
}
