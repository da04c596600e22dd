package harness

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"sync"
	"syscall"
	"testing"

	"go.uber.org/goleak"
)

// shared holds the servers that the tests of a binary reuse. Starting one per test would be too slow: PostgreSQL
// takes seconds, and a Kafka broker about ten.
var shared = &registry{entries: map[string]*entry{}, pool: pool{owners: map[string][]string{}}}

// registry starts each server once and closes all at the end.
type registry struct {
	mu      sync.Mutex
	entries map[string]*entry
	pool    pool

	backgroundWAL bool // set before the first test
}

type entry struct {
	once   sync.Once
	server io.Closer
	reaper *reaper
	err    error
}

// get returns the server for key; the first caller starts it. dir returns the directory to remove if this process
// is killed.
func get[S io.Closer](r *registry, key string, start func() (S, error), dir func(S) string) (S, error) {
	r.mu.Lock()
	e := r.entries[key]
	if e == nil {
		e = &entry{}
		r.entries[key] = e
	}
	r.mu.Unlock()
	e.once.Do(func() {
		server, err := start()
		if err != nil {
			e.err = err
			return
		}
		e.server = server
		e.reaper, e.err = startReaper(dir(server))
	})
	if e.err != nil {
		var none S
		return none, e.err
	}
	return e.server.(S), nil
}

// close stops all servers. The registry can be used again afterwards.
func (r *registry) close() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	var errs []error
	for key, e := range r.entries {
		errs = append(errs, e.close())
		delete(r.entries, key)
	}
	return errors.Join(errs...)
}

// discard stops a server that the caller has reserved. The next get starts a new one.
func (r *registry) discard(key string) error {
	r.mu.Lock()
	e := r.entries[key]
	delete(r.entries, key)
	r.mu.Unlock()
	return e.close()
}

func (e *entry) close() (err error) {
	if e.server != nil {
		err = e.server.Close()
	}
	if e.reaper != nil {
		err = errors.Join(err, e.reaper.release())
	}
	return err
}

// Main runs the tests, closes the shared servers, and looks for goroutines that a test left behind. A package that uses
// the harness has
//
//	func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }
func Main(m *testing.M) int {
	if err := stayInside(); err != nil {
		fmt.Fprintln(os.Stderr, "harness: keep the tests from outside hosts:", err)
		return 1
	}
	code := m.Run()
	if err := errors.Join(shared.close(), binaries.close()); err != nil {
		fmt.Fprintln(os.Stderr, "harness: close the shared servers:", err)
		code = max(code, 1)
	}
	if code != 0 {
		return code
	}
	// A PostgreSQL download may leave an idle connection with two goroutines.
	http.DefaultClient.CloseIdleConnections()
	if err := goleak.Find(); err != nil {
		fmt.Fprintln(os.Stderr, "harness: a test left goroutines behind:", err)
		return 1
	}
	return 0
}

// reaper removes a directory if this process exits without cleaning up, after SIGKILL or a `go test -timeout`
// panic. In that case the kernel signals the servers, but their files would remain.
type reaper struct {
	cmd   *exec.Cmd
	stdin io.WriteCloser
}

func startReaper(dir string) (*reaper, error) {
	// cat exits when the pipe closes, at the latest when this process exits. The removal is retried because the
	// servers keep writing until they have stopped.
	cmd := exec.Command("sh", "-c",
		`cat >/dev/null; for i in 1 2 3 4 5; do rm -rf "$0" 2>/dev/null; [ -e "$0" ] || exit 0; sleep 1; done`, dir)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // it must survive a ^C
	stdin, err := cmd.StdinPipe()
	if err != nil {
		return nil, fmt.Errorf("start the reaper for %s: %w", dir, err)
	}
	if err := cmd.Start(); err != nil {
		return nil, fmt.Errorf("start the reaper for %s: %w", dir, err)
	}
	return &reaper{cmd: cmd, stdin: stdin}, nil
}

// reapOnExit starts a reaper for the duration of the test. Call it before registering the cleanup that closes the
// server.
func reapOnExit(t testing.TB, dir string) {
	t.Helper()
	r, err := startReaper(dir)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := r.release(); err != nil {
			t.Error(err)
		}
	})
}

// release stops the reaper after the directory has been removed.
func (r *reaper) release() error {
	if err := r.stdin.Close(); err != nil {
		return fmt.Errorf("stop the reaper: %w", err)
	}
	if err := r.cmd.Wait(); err != nil {
		return fmt.Errorf("stop the reaper: %w", err)
	}
	return nil
}
