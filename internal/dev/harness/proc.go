package harness

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/walrelay/walrelay/internal/command/demo/pgserver"
)

// shownLines is how much of a process's log a failed test prints.
const shownLines = 200

// Proc is a running walrelay, or another program. Its methods are safe for concurrent use.
type Proc struct {
	// ConfigFile is the file that was passed with -c; empty if there was none.
	ConfigFile string

	t       testing.TB
	name    string
	process *pgserver.Child
	log     *logBuffer
	stdout  *lockedBuffer
}

// Start runs the walrelay under test. args starts with the command and defaults to `run`. config is YAML text or a
// value that marshals to it. Unless it is nil, it is written to a file and passed with -c.
//
// The process is killed when the test ends. If the test failed, its last log lines are printed.
func Start(t testing.TB, config any, args ...string) *Proc {
	t.Helper()
	return StartProgram(t, Binary(t), config, args...)
}

// StartProgram is Start for another program with the same command-line conventions.
func StartProgram(t testing.TB, program string, config any, args ...string) *Proc {
	t.Helper()
	if len(args) == 0 {
		args = []string{"run"}
	}
	p := &Proc{t: t, name: strings.Join(args, " "), log: newLogBuffer(), stdout: &lockedBuffer{}}
	if config != nil {
		p.ConfigFile = WriteConfig(t, config)
		args = slices.Insert(slices.Clone(args), 1, "-c", p.ConfigFile)
	}
	cmd := exec.Command(program, args...)
	cmd.Dir = t.TempDir()
	cmd.Stdout, cmd.Stderr = p.stdout, p.log
	var err error
	if p.process, err = pgserver.StartChild(cmd, pgserver.ChildUser{}, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.cleanup)
	return p
}

// WriteConfig writes a file of the test, and returns its path. config is the text, or a value to encode as YAML.
func WriteConfig(t testing.TB, config any) string {
	t.Helper()
	text, ok := config.(string)
	if !ok {
		b, err := yaml.Marshal(config)
		if err != nil {
			t.Fatalf("write the configuration: %v", err)
		}
		text = string(b)
	}
	file := filepath.Join(t.TempDir(), "walrelay.yaml")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatalf("write the configuration: %v", err)
	}
	return file
}

// cleanup kills the process, and prints its log if the test failed.
func (p *Proc) cleanup() {
	if err := p.process.End(syscall.SIGKILL, DefaultTimeout); err != nil {
		p.t.Errorf("kill %s: %v", p.name, err)
	}
	if !p.t.Failed() {
		return
	}
	lines := p.Lines()
	first := max(0, len(lines)-shownLines)
	p.t.Logf("--- %s (pid %d, exit code %d), the last %d of %d lines:",
		p.name, p.PID(), p.process.ExitCode(), len(lines)-first, len(lines))
	for _, line := range lines[first:] {
		p.t.Log(line.Raw)
	}
}

// PID is the process id.
func (p *Proc) PID() int { return p.process.PID() }

// Running reports whether the process is still running.
func (p *Proc) Running() bool { return p.process.Running() }

// Kill sends SIGKILL and waits for the process to exit.
func (p *Proc) Kill() {
	p.t.Helper()
	p.Signal(syscall.SIGKILL)
	p.process.ExitCode() // waits
}

// Term sends SIGTERM and does not wait: see Wait.
func (p *Proc) Term() {
	p.t.Helper()
	p.Signal(syscall.SIGTERM)
}

// Pause stops the process with SIGSTOP: it holds its connections and does nothing, like one on a host that hangs.
func (p *Proc) Pause() {
	p.t.Helper()
	p.Signal(syscall.SIGSTOP)
}

// Resume continues a paused process.
func (p *Proc) Resume() {
	p.t.Helper()
	p.Signal(syscall.SIGCONT)
}

// Signal sends a signal. It does nothing if the process has exited.
func (p *Proc) Signal(sig syscall.Signal) {
	p.t.Helper()
	if err := p.process.Signal(sig); err != nil {
		p.t.Fatal(err)
	}
}

// Wait waits for the process to exit and returns its exit code, or -1 after a signal. It fails the test on timeout.
func (p *Proc) Wait(timeout time.Duration) int {
	p.t.Helper()
	if !p.process.WaitTimeout(timeout) {
		p.t.Fatalf("timed out after %s waiting for %s to exit", timeout, p.name)
	}
	return p.process.ExitCode()
}

// Stdout returns the standard output so far, which is complete after Wait. It is not ordered relative to the log,
// which uses another pipe.
func (p *Proc) Stdout() string { return p.stdout.String() }

// Stderr returns the standard error so far, including the log.
func (p *Proc) Stderr() string {
	var text strings.Builder
	for _, line := range p.Lines() {
		text.WriteString(line.Raw + "\n")
	}
	return text.String()
}

// Lines are the lines on standard error so far.
func (p *Proc) Lines() []Line { return p.log.snapshot() }

// WaitLog returns the first matching line of standard error, waiting for one if necessary. It fails the test on
// timeout, or if the process exits without such a line.
func (p *Proc) WaitLog(timeout time.Duration, matches ...Match) Line {
	p.t.Helper()
	return p.WaitLogAfter(0, timeout, matches...)
}

// WaitLogAfter is WaitLog for the lines from index first on; len(p.Lines()) means: from now on.
func (p *Proc) WaitLogAfter(first int, timeout time.Duration, matches ...Match) Line {
	p.t.Helper()
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	for ended := false; ; {
		lines, more := p.log.watch()
		if ended {
			lines = p.Lines() // includes an unfinished last line
		}
		for ; first < len(lines); first++ {
			if lines[first].Matches(matches...) {
				return lines[first]
			}
		}
		if ended {
			p.t.Fatalf("%s ended (exit code %d) without the awaited log line", p.name, p.process.ExitCode())
		}
		select {
		case <-more:
		case <-p.process.Done():
			ended = true // check the final lines once more
		case <-timer.C:
			p.t.Fatalf("timed out after %s waiting for a log line of %s", timeout, p.name)
		}
	}
}

// lockedBuffer is written by os/exec's goroutine while a test reads.
type lockedBuffer struct {
	mu   sync.Mutex
	text strings.Builder
}

func (b *lockedBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(p)
}

func (b *lockedBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.String()
}
