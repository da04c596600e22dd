package sandbox

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"syscall"

	"golang.org/x/sys/unix"
	"golang.org/x/term"

	"github.com/walrelay/walrelay/internal/command/demo/pgserver"
)

// runCommand runs a command of the user until it or ctx ends, and returns its exit code as a shell would.
//
// The command gets a process group of its own, which ends with it. As in a shell, that group also gets the terminal,
// so the command decides what Ctrl-C means. If the terminal is not ours alone, as with "| less", the command stays in
// our group instead, where it can still read from the terminal.
func runCommand(ctx context.Context, args, env []string, stdout, stderr io.Writer) (code int, err error) {
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Env, cmd.Stdin, cmd.Stdout, cmd.Stderr = env, os.Stdin, stdout, stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: !term.IsTerminal(syscall.Stdin)}
	if modes, stateErr := term.GetState(syscall.Stdin); stateErr == nil && ownsTerminal() {
		// The command inherits this. After Ctrl-Z nobody would resume it, and SIGTTOU would stop takeTerminalBack.
		signal.Ignore(syscall.SIGTSTP, syscall.SIGTTOU)
		cmd.SysProcAttr.Foreground, cmd.SysProcAttr.Ctty = true, syscall.Stdin
		defer func() { err = errors.Join(err, takeTerminalBack(modes)) }()
	}
	p, err := pgserver.StartChild(cmd, pgserver.ChildUser{}, syscall.SIGKILL)
	if err != nil {
		return 0, fmt.Errorf("%w; name a program and its arguments after --, or write -- sh -c 'SCRIPT'", err)
	}
	select {
	case <-p.Done():
	case <-ctx.Done():
		err = signalGroup(p, syscall.SIGTERM)
		if !p.WaitTimeout(stopGrace) {
			err = errors.Join(err, p.End(syscall.SIGTERM, stopGrace))
		}
	}
	code = p.ExitCode()
	if status := cmd.ProcessState.Sys().(syscall.WaitStatus); status.Signaled() {
		code = 128 + int(status.Signal())
	}
	return code, errors.Join(err, signalGroup(p, syscall.SIGKILL))
}

// signalGroup signals the process group that p has begun, if there is one.
func signalGroup(p *pgserver.Child, sig syscall.Signal) error {
	err := syscall.Kill(-p.PID(), sig)
	onlyZombies := runtime.GOOS == "darwin" && errors.Is(err, syscall.EPERM)
	if err != nil && !errors.Is(err, syscall.ESRCH) && !onlyZombies {
		return fmt.Errorf("stop the command's processes: %w", err)
	}
	return nil
}

// ownsTerminal reports whether we run in the foreground of a terminal, and in no pipeline.
func ownsTerminal() bool {
	group, err := unix.IoctlGetInt(syscall.Stdin, unix.TIOCGPGRP)
	return err == nil && group == syscall.Getpgrp() && term.IsTerminal(syscall.Stdout)
}

// takeTerminalBack also restores the modes, which a killed command leaves as they are.
func takeTerminalBack(modes *term.State) error {
	if err := unix.IoctlSetPointerInt(syscall.Stdin, unix.TIOCSPGRP, syscall.Getpgrp()); err != nil {
		return fmt.Errorf("take the terminal back from the command: %w", err)
	}
	return term.Restore(syscall.Stdin, modes)
}
