package e2e

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/walrelay/walrelay/internal/dev/harness"
)

func TestDevGivesTheTerminalToTheCommandAndEndsItsProcesses(t *testing.T) {
	t.Parallel()
	pg, dir := harness.Postgres(t), t.TempDir()
	keyboard, terminal := openTerminal(t)
	// A background process of sh ignores Ctrl-C.
	const script = `trap 'read code; exit $code' INT; tail -f /dev/null & echo $! >pid; wait`
	ctx, cancel := context.WithTimeout(t.Context(), 2*longTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, harness.Binary(t),
		"dev", "--dsn", pg.DSN(), "--servers-only", "--setup", "true", "--", "sh", "-c", script)
	var stderr strings.Builder
	cmd.Dir, cmd.Stdin, cmd.Stdout, cmd.Stderr, cmd.WaitDelay = dir, terminal, terminal, &stderr, longTimeout
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
	failOn(t, cmd.Start())
	var pid string
	harness.WaitFor(t, "the command to start", longTimeout, func() (bool, error) {
		text, _ := os.ReadFile(filepath.Join(dir, "pid")) // it does not exist at first
		pid = strings.TrimSpace(string(text))
		return pid != "", nil
	})
	if group, err := unix.IoctlGetInt(int(keyboard.Fd()), unix.TIOCGPGRP); err != nil || group == cmd.Process.Pid {
		t.Fatalf("Ctrl-C would reach dev instead of the command: %v", err)
	}
	_, err := keyboard.WriteString("\x037\n")
	failOn(t, err)
	if err := cmd.Wait(); cmd.ProcessState.ExitCode() != 7 {
		t.Errorf("%v, want the exit code that was typed after Ctrl-C: %s", err, &stderr)
	}
	harness.WaitFor(t, "the background process to end", longTimeout, func() (bool, error) {
		stat, err := os.ReadFile("/proc/" + pid + "/stat")
		return err != nil || strings.Contains(string(stat), ") Z "), nil
	})
}

// openTerminal returns both sides of a new pseudo-terminal.
func openTerminal(t *testing.T) (keyboard, terminal *os.File) {
	open := func(path string) *os.File {
		file, err := os.OpenFile(path, os.O_RDWR|syscall.O_NOCTTY, 0)
		failOn(t, err)
		t.Cleanup(func() { failOn(t, file.Close()) })
		return file
	}
	keyboard = open("/dev/ptmx")
	failOn(t, unix.IoctlSetPointerInt(int(keyboard.Fd()), unix.TIOCSPTLCK, 0))
	number, err := unix.IoctlGetInt(int(keyboard.Fd()), unix.TIOCGPTN)
	failOn(t, err)
	return keyboard, open(fmt.Sprintf("/dev/pts/%d", number))
}
