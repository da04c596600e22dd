package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/walrelay/walrelay/internal/command/demo/pgserver"
)

// The exit codes of walrelay that the trial expects.
const (
	codeProblem = 3
	codeRefused = 4
)

const (
	// stopGrace is how long a process may take to end after SIGTERM.
	stopGrace = 30 * time.Second
	// shownLines is how much of a command's output or a connector's log a failure has.
	shownLines = 40
)

// program runs walrelay. Its processes end with the trial, even if that is killed.
type program struct {
	binary  string
	env     []string
	dir     string                     // for the files and logs
	running map[string]*pgserver.Child // by job
}

func (p *program) file(job string) string { return filepath.Join(p.dir, job+".yaml") }

func (p *program) log(job string) string { return filepath.Join(p.dir, job+".log") }

// both returns the arguments that name both files.
func (p *program) both() []string { return []string{"-c", p.file(events), p.file(tables)} }

// exitError is the failure of a command.
type exitError struct {
	command string
	code    int
	output  string
}

func (e *exitError) Error() string {
	return fmt.Sprintf("walrelay %s exited with %d:\n%s", e.command, e.code, lastLines(e.output))
}

func exitedWith(err error, code int) bool {
	exit, ok := errors.AsType[*exitError](err)
	return ok && exit.code == code
}

// command runs a command to its end, and returns its standard output, also after an *exitError.
func (p *program) command(ctx context.Context, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	var stdout, stderr bytes.Buffer
	cmd := exec.Command(p.binary, args...)
	cmd.Env, cmd.Stdout, cmd.Stderr = p.env, &stdout, &stderr
	process, err := pgserver.StartChild(cmd, pgserver.ChildUser{}, syscall.SIGKILL)
	if err != nil {
		return "", err
	}
	select {
	case <-process.Done():
	case <-ctx.Done():
		err := process.End(syscall.SIGTERM, stopGrace)
		return "", errors.Join(fmt.Errorf("walrelay %s did not finish: %w\n%s", args[0], context.Cause(ctx), lastLines(stderr.String())), err)
	}
	if code := process.ExitCode(); code != 0 {
		return stdout.String(), &exitError{args[0], code, stderr.String() + stdout.String()}
	}
	return stdout.String(), nil
}

func (p *program) start(job string) error {
	log, err := os.OpenFile(p.log(job), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return fmt.Errorf("open the log: %w", err)
	}
	cmd := exec.Command(p.binary, "run", "-c", p.file(job), "--log-level", "warn")
	cmd.Env, cmd.Stderr = p.env, log
	process, err := pgserver.StartChild(cmd, pgserver.ChildUser{}, syscall.SIGKILL)
	if err == nil {
		p.running[job] = process
	}
	return errors.Join(err, log.Close())
}

// stop ends a connector, if it was started.
func (p *program) stop(job string, signal syscall.Signal) error {
	process := p.running[job]
	if process == nil {
		return nil
	}
	delete(p.running, job)
	return process.End(signal, stopGrace)
}

// requireRunning fails if a connector has ended by itself.
func (p *program) requireRunning() error {
	for job, process := range p.running {
		if !process.Running() {
			return fmt.Errorf("the connector for %s exited with %d", job, process.ExitCode())
		}
	}
	return nil
}

// logs returns the ends of the connectors' logs.
func (p *program) logs() (text string) {
	for _, job := range []string{events, tables} {
		switch log, err := os.ReadFile(p.log(job)); {
		case errors.Is(err, os.ErrNotExist):
		case err != nil:
			text += "\n" + err.Error()
		case len(log) > 0:
			text += "\nthe log of the connector for " + job + " ends with:\n" + lastLines(string(log))
		}
	}
	return text
}

func lastLines(text string) string {
	lines := strings.Split(strings.TrimSpace(text), "\n")
	return strings.Join(lines[max(0, len(lines)-shownLines):], "\n")
}
