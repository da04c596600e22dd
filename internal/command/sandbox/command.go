package sandbox

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"syscall"

	"golang.org/x/term"

	"github.com/walrelay/walrelay/internal/command/demo/child"
)

// runCommand runs a command of the user until it or ctx ends, and returns its exit code as a shell would.
//
// On a terminal, the command stays in our process group: a debugger can read from the terminal, and Ctrl-C reaches all
// its processes. Otherwise the command gets a group of its own, which ends with it.
func runCommand(ctx context.Context, args, env []string, stdout, stderr io.Writer) (int, error) {
	interactive := term.IsTerminal(int(os.Stdin.Fd()))
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Env, cmd.Stdin, cmd.Stdout, cmd.Stderr = env, os.Stdin, stdout, stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: !interactive}
	p, err := child.Start(cmd, child.Identity{}, syscall.SIGKILL)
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
	code := p.ExitCode()
	if status := cmd.ProcessState.Sys().(syscall.WaitStatus); status.Signaled() {
		code = 128 + int(status.Signal())
	}
	return code, errors.Join(err, signalGroup(p, syscall.SIGKILL))
}

// signalGroup signals the process group that p has begun, if there is one.
func signalGroup(p *child.Process, sig syscall.Signal) error {
	if err := syscall.Kill(-p.PID(), sig); err != nil && !errors.Is(err, syscall.ESRCH) {
		return fmt.Errorf("stop the command's processes: %w", err)
	}
	return nil
}
