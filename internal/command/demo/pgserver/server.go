package pgserver

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	embeddedpostgres "github.com/fergusstrange/embedded-postgres"
)

const (
	// Superuser is the role that initdb makes, and the one in DSN.
	Superuser = "postgres"

	// startTimeout bounds the wait for a server to accept connections. Crash recovery is included, so it is generous.
	startTimeout = 60 * time.Second

	// stopGrace is how long a server may take to stop before it is killed. A fast shutdown waits for walsenders to
	// send everything up to the shutdown checkpoint, and a receiver that hangs makes that wait endless.
	stopGrace = 30 * time.Second
)

// Options configures a server. The zero value starts DefaultMajor in a temporary directory.
type Options struct {
	// Major is one of Majors. 0 means DefaultMajor.
	Major int
	// Release is one release of that version, such as 17.4.0; empty means the one that the other tests use.
	Release string
	// Dir will hold the data directory and the log. It is created, and must hold no cluster yet. Empty means a
	// temporary directory. Under root, every directory above it must be open to others (x), since the server runs as
	// someone else.
	Dir string
	// Port is the port on 127.0.0.1. 0 means a free one.
	Port int
	// Settings go into postgresql.conf, over the defaults of this package (see DefaultSettings).
	Settings map[string]string
	// Password of the superuser. Empty means a random one: the server's port is open to every user of the machine.
	Password string
	// Fsync makes the server durable against a crash of the machine. Without it a killed server still loses nothing,
	// because what it wrote is in the kernel's cache; but the machine must not go down.
	Fsync bool
	// English selects the locale en_US instead of C. It needs Notify, which gets a warning if a substitute is used.
	English bool
	Notify  func(message string)
	// Fill, if not nil, puts an existing cluster with this Password into the data directory, instead of initdb.
	Fill func(dataDir string) error
}

// Server is a running or stopped PostgreSQL server. Only its read-only methods are safe for concurrent use. On
// Linux it exits with this process; elsewhere Close must be called.
type Server struct {
	options  Options
	bin      string
	port     int
	reserved Ports
	as       ChildUser
	env      []string // added to the environment of its programs
	made     bool     // Start created Dir, so Close removes it

	mu      sync.Mutex // guards process
	process *Child
}

// StopMode is PostgreSQL's shutdown mode.
type StopMode syscall.Signal

// Fast ends the sessions of clients. Immediate aborts without a shutdown checkpoint, so that the next start goes
// through crash recovery.
const (
	Fast      = StopMode(syscall.SIGINT)
	Immediate = StopMode(syscall.SIGQUIT)
)

// Start obtains the binaries, makes a cluster, starts the server and returns once it accepts connections. The caller
// must Close it. After an error nothing is left running and nothing is left in Dir.
func Start(ctx context.Context, options Options) (*Server, error) {
	options.Major, options.Password = cmp.Or(options.Major, DefaultMajor), cmp.Or(options.Password, rand.Text())
	bin, err := options.Binaries(ctx)
	if err != nil {
		return nil, err
	}
	as, err := identity()
	if err != nil {
		return nil, err
	}
	s := &Server{options: options, bin: bin, as: as}
	if err := s.makeDir(); err != nil {
		return nil, err
	}
	if err := s.fill(ctx); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	if err := s.launchOnFreePort(ctx); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

func (s *Server) fill(ctx context.Context) error {
	if s.options.English {
		return s.initdbEnglish(ctx)
	}
	if s.options.Fill == nil {
		return s.initdb(ctx, "--locale=C")
	}
	if err := s.options.Fill(s.DataDir()); err != nil {
		return err
	}
	return s.appendSettings(s.options.Settings)
}

// Binaries returns the directory with the programs of the release that o selects.
func (o Options) Binaries(ctx context.Context) (string, error) {
	if o.Release != "" {
		return releaseBinaries(ctx, o.Major, embeddedpostgres.PostgresVersion(o.Release), nil)
	}
	return Binaries(ctx, o.Major, nil)
}

// DSN is the URL of the database postgres for the superuser, password included. It stays the same over restarts.
func (s *Server) DSN() string { return s.Database("postgres") }

// Database is like DSN for another database of this server.
func (s *Server) Database(name string) string {
	u := url.URL{
		Scheme: "postgres", User: url.UserPassword(Superuser, s.options.Password),
		Host: s.Addr(), Path: "/" + name, RawQuery: "sslmode=disable",
	}
	return u.String()
}

// Addr is host:port of the server.
func (s *Server) Addr() string { return net.JoinHostPort("127.0.0.1", strconv.Itoa(s.port)) }

// Dir is the directory that holds everything of this server.
func (s *Server) Dir() string { return s.options.Dir }

// Version is the server's major version.
func (s *Server) Version() int { return s.options.Major }

// Options returns those of Start, with their defaults filled in.
func (s *Server) Options() Options { return s.options }

// Running reports whether the postmaster is running.
func (s *Server) Running() bool {
	p := s.current()
	return p != nil && p.Running()
}

// Log returns the server's log so far, for messages about what went wrong.
func (s *Server) Log() string {
	text, err := os.ReadFile(s.logFile())
	if err != nil {
		return err.Error()
	}
	return string(text)
}

// Stop shuts the server down in this mode and waits for it to exit. It does nothing if the server is not running.
// After 30 s it kills the server and returns an error.
func (s *Server) Stop(mode StopMode) error {
	p := s.current()
	if p == nil || !p.Running() {
		return nil
	}
	if err := p.Signal(syscall.Signal(mode)); err != nil {
		return err
	}
	if p.WaitTimeout(stopGrace) {
		return nil
	}
	return errors.Join(fmt.Errorf("stop PostgreSQL: not stopped within %s, so it was killed; see %s", stopGrace,
		s.logFile()), s.Kill())
}

// Quit is Stop(Immediate): as pg_ctl stop -m immediate.
func (s *Server) Quit() error { return s.Stop(Immediate) }

// Kill ends the postmaster and every child of it with SIGKILL, as the out-of-memory killer or a power cut would, and
// waits until all are gone. Restart brings the server back through crash recovery.
func (s *Server) Kill() error {
	p := s.current()
	if p == nil || !p.Running() {
		return nil
	}
	// Suspend the postmaster first, so that it cannot fork after its children are listed.
	if err := p.Signal(syscall.SIGSTOP); err != nil {
		return err
	}
	children := childrenOf(p.PID())
	if err := p.Signal(syscall.SIGKILL); err != nil {
		return err
	}
	for _, pid := range children {
		if err := syscall.Kill(pid, syscall.SIGKILL); err != nil && !errors.Is(err, syscall.ESRCH) {
			return fmt.Errorf("kill PostgreSQL's process %d: %w", pid, err)
		}
	}
	<-p.Done()
	return waitGone(children, stopGrace)
}

// Restart stops the server (fast) if it runs, and starts it again on the same port and data. It is also what brings
// one back after Stop, Quit and Kill. Settings given here are added to postgresql.conf first.
func (s *Server) Restart(ctx context.Context, settings map[string]string) error {
	if err := s.Stop(Fast); err != nil {
		return err
	}
	if err := s.appendSettings(settings); err != nil {
		return err
	}
	return s.launch(ctx)
}

// Close kills the server and removes what Start put into Dir, and Dir if nothing else is in it. It may be called twice.
func (s *Server) Close() error {
	err := errors.Join(s.Kill(), s.reserved.Close())
	if s.made {
		return errors.Join(err, os.RemoveAll(s.options.Dir))
	}
	for _, path := range []string{s.DataDir(), s.logFile()} {
		err = errors.Join(err, os.RemoveAll(path))
	}
	return err
}

// DataDir is the directory of the cluster.
func (s *Server) DataDir() string { return filepath.Join(s.options.Dir, "data") }
func (s *Server) logFile() string { return filepath.Join(s.options.Dir, "server.log") }

func (s *Server) current() *Child {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.process
}

// launchOnFreePort launches the server. It retries with a new port if another process binds the chosen one first.
func (s *Server) launchOnFreePort(ctx context.Context) error {
	for attempt := 1; ; attempt++ {
		ports, err := s.reserved.Reserve(1)
		if err != nil {
			return err
		}
		s.port = cmp.Or(s.options.Port, ports[0])
		err = s.launch(ctx)
		taken := err != nil && strings.Contains(s.Log(), "could not create any TCP/IP sockets")
		if !taken || attempt == 3 {
			return err
		}
	}
}

// launch starts the postmaster and waits until it is ready.
func (s *Server) launch(ctx context.Context) error {
	// A killed server leaves its pid file. PostgreSQL copes with that, but the wait below must not read the old one.
	if err := os.Remove(s.pidFile()); err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("remove a stale pid file: %w", err)
	}
	log, err := os.OpenFile(s.logFile(), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return fmt.Errorf("open PostgreSQL's log: %w", err)
	}
	cmd := exec.Command(filepath.Join(s.bin, "postgres"), "-D", s.DataDir(), "-p", strconv.Itoa(s.port))
	cmd.Dir = s.DataDir()
	cmd.Env = append(environment(), s.env...)
	cmd.Stdout, cmd.Stderr = log, log
	// Should this process die, SIGQUIT makes the postmaster take its children with it.
	p, err := StartChild(cmd, s.as, syscall.SIGQUIT)
	if err != nil {
		return errors.Join(fmt.Errorf("start PostgreSQL %d: %w", s.options.Major, err), log.Close())
	}
	s.mu.Lock()
	s.process = p
	s.mu.Unlock()
	if err := log.Close(); err != nil { // the server has a descriptor of its own
		return errors.Join(fmt.Errorf("close PostgreSQL's log: %w", err), s.Kill())
	}
	return s.waitReady(ctx, p)
}

func (s *Server) pidFile() string { return filepath.Join(s.DataDir(), "postmaster.pid") }

// waitReady reads what pg_ctl reads: the status in the last line of the pid file.
func (s *Server) waitReady(ctx context.Context, p *Child) error {
	tick, deadline := time.Tick(10*time.Millisecond), time.After(startTimeout)
	for {
		select {
		case <-ctx.Done():
			return errors.Join(fmt.Errorf("start PostgreSQL: %w", context.Cause(ctx)), s.Kill())
		case <-p.Done():
			return fmt.Errorf("start PostgreSQL %d: it ended at once: %s", s.options.Major, lastLines(s.Log(), 5))
		case <-deadline:
			return errors.Join(fmt.Errorf("start PostgreSQL %d: not ready within %s: %s", s.options.Major, startTimeout,
				lastLines(s.Log(), 5)), s.Kill())
		case <-tick:
			text, err := os.ReadFile(s.pidFile())
			if err == nil && bytes.Contains(text, []byte("\nready")) {
				return nil
			}
		}
	}
}

func lastLines(text string, n int) string {
	lines := strings.Split(strings.TrimSpace(text), "\n")
	return strings.Join(lines[max(0, len(lines)-n):], " | ")
}

// waitGone polls until the processes have exited. They are not our children, so wait(2) is not available.
func waitGone(pids []int, limit time.Duration) error {
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for deadline := time.Now().Add(limit); ; <-tick.C {
		pids = slices.DeleteFunc(pids, gone)
		if len(pids) == 0 {
			return nil
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("wait for PostgreSQL's processes: %v are still there after %s", pids, limit)
		}
	}
}
