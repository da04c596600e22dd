package demo

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/walrelay/walrelay/internal/command/demo/pgserver"
)

// stopTimeout is how long the connector may take to exit after SIGTERM before it is killed. Its own stop-timeout is
// 10 s.
const stopTimeout = 15 * time.Second

// connector runs `walrelay run` as a child process and restarts it after a deliberate kill. The child has its own
// process group, so that Ctrl-C reaches only the demo, which stops the parts in order.
type connector struct {
	command []string // program and arguments
	log     *os.File // the child's stdout and stderr

	mu    sync.Mutex
	child *instance
	kills int
}

// instance is one run of the connector.
type instance struct {
	*pgserver.Child
	killed bool // by us, guarded by connector.mu
}

// newConnector returns a connector whose output goes to dir/connector.log. The
// caller closes it, after run has returned.
func newConnector(command []string, dir string) (*connector, error) {
	log, err := os.OpenFile(filepath.Join(dir, "connector.log"), os.O_CREATE|os.O_RDWR|os.O_APPEND, 0o600)
	if err != nil {
		return nil, fmt.Errorf("open the connector's log: %w", err)
	}
	return &connector{command: command, log: log}, nil
}

func (c *connector) close() error { return c.log.Close() }

// run starts the connector and restarts it after each kill. When ctx is done, it sends SIGTERM and waits. It
// returns an error if the connector exits uncleanly or on its own.
func (c *connector) run(ctx context.Context) error {
	for {
		ch, err := c.start()
		if err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return c.stop(ch)
		case <-ch.Done():
		}
		c.mu.Lock()
		killed := ch.killed
		c.mu.Unlock()
		if ctx.Err() != nil && killed {
			return nil
		}
		if !killed {
			return c.failure(ch)
		}
	}
}

// kill sends SIGKILL to the connector and returns its process id. ok is false if it is not running.
func (c *connector) kill() (pid int, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.child == nil || c.child.killed || !c.child.Running() || c.child.Signal(syscall.SIGKILL) != nil {
		return 0, false
	}
	c.child.killed = true
	c.kills++
	return c.child.PID(), true
}

func (c *connector) killed() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.kills
}

func (c *connector) start() (*instance, error) {
	cmd := exec.Command(c.command[0], c.command[1:]...)
	cmd.Stdout, cmd.Stderr = c.log, c.log
	p, err := pgserver.StartChild(cmd, pgserver.ChildUser{}, syscall.SIGKILL)
	if err != nil {
		return nil, fmt.Errorf("start the connector: %w", err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.child = &instance{Child: p}
	return c.child, nil
}

// stop shuts the connector down gracefully.
func (c *connector) stop(ch *instance) error {
	if err := ch.Signal(syscall.SIGTERM); err != nil {
		return fmt.Errorf("stop the connector: %w", err)
	}
	if !ch.WaitTimeout(stopTimeout) {
		_ = ch.Signal(syscall.SIGKILL) // the timeout is the error to report
		<-ch.Done()
		return fmt.Errorf("stop the connector: it had not exited %s after SIGTERM and was killed%s", stopTimeout,
			c.lastLines())
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if ch.Err() != nil && !ch.killed && !diedOfSIGTERM(ch.Err()) {
		return c.failure(ch)
	}
	return nil
}

// diedOfSIGTERM reports whether a process had no handler for that signal, like a connector that has only just started.
func diedOfSIGTERM(err error) bool {
	exit, ok := errors.AsType[*exec.ExitError](err)
	return ok && exit.Sys().(syscall.WaitStatus).Signal() == syscall.SIGTERM
}

func (c *connector) failure(ch *instance) error {
	if ch.Err() == nil {
		return fmt.Errorf("run the connector: it exited unexpectedly%s", c.lastLines())
	}
	return fmt.Errorf("run the connector: %w%s", ch.Err(), c.lastLines())
}

// lastLines returns the end of the connector's log for error messages, because the file is deleted on exit.
func (c *connector) lastLines() string {
	text, err := os.ReadFile(c.log.Name())
	if err != nil || len(text) == 0 {
		return ""
	}
	lines := strings.Split(strings.TrimSpace(string(text)), "\n")
	lines = lines[max(0, len(lines)-5):]
	return "; its last lines:\n  " + strings.Join(lines, "\n  ")
}
