package hosting

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/walrelay/walrelay/internal/base/connect"
	"github.com/walrelay/walrelay/internal/command/demo/pgserver"
)

// PoolerOptions configure PgBouncer.
type PoolerOptions struct {
	Server         string // host:port of PostgreSQL
	Mode           string // pool_mode: session or transaction
	User, Password string
	Settings       []string // further lines for the section [pgbouncer]
}

// Pooler is a running PgBouncer.
type Pooler struct {
	addr, dir string
	ports     pgserver.Ports
	process   *pgserver.Child
}

// StartPooler returns once PgBouncer accepts connections. The caller must Close it.
func StartPooler(ctx context.Context, o PoolerOptions) (*Pooler, error) {
	dir, err := os.MkdirTemp("", "walrelay-pgbouncer-")
	if err != nil {
		return nil, fmt.Errorf("create PgBouncer's directory: %w", err)
	}
	p := &Pooler{dir: dir}
	if err = p.configure(o); err == nil {
		err = p.launch(ctx)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("start PgBouncer: %w", err), p.Close())
	}
	return p, nil
}

func (p *Pooler) file(name string) string { return filepath.Join(p.dir, name) }

func (p *Pooler) configure(o PoolerOptions) error {
	host, port, err := net.SplitHostPort(o.Server)
	if err != nil {
		return err
	}
	ports, err := p.ports.Reserve(1)
	if err != nil {
		return err
	}
	p.addr = fmt.Sprint("127.0.0.1:", ports[0])
	lines := append([]string{
		"[databases]", "* = host=" + host + " port=" + port,
		"[pgbouncer]", "listen_addr = 127.0.0.1", fmt.Sprint("listen_port = ", ports[0]), "unix_socket_dir =",
		"auth_type = scram-sha-256", "auth_file = " + p.file("users"), "pool_mode = " + o.Mode,
		"server_login_retry = 1",
		"server_round_robin = 1", // a client's next transaction gets another session, as in a busy pool
	}, o.Settings...)
	return errors.Join(
		os.Chmod(p.dir, 0o755),
		os.WriteFile(p.file("users"), fmt.Appendf(nil, "%q %q\n", o.User, o.Password), 0o644),
		os.WriteFile(p.file("pgbouncer.ini"), []byte(strings.Join(lines, "\n")+"\n"), 0o644))
}

func (p *Pooler) launch(ctx context.Context) error {
	cmd, err := pgbouncer(ctx, p.file("pgbouncer.ini"))
	if err != nil {
		return err
	}
	as, err := unprivileged()
	if err != nil {
		return err
	}
	log, err := os.Create(p.file("log"))
	if err != nil {
		return err
	}
	defer log.Close() // the process has a descriptor of its own
	cmd.Stdout, cmd.Stderr = log, log
	if p.process, err = pgserver.StartChild(cmd, as, syscall.SIGKILL); err != nil {
		return err
	}
	for !strings.Contains(p.Log(), "process up") {
		if !p.process.Running() {
			return fmt.Errorf("it exited immediately: %s", p.Log())
		}
		if err := connect.Sleep(ctx, 10*time.Millisecond); err != nil {
			return err
		}
	}
	return nil
}

// unprivileged returns the user for PgBouncer, which refuses to run as root.
func unprivileged() (pgserver.ChildUser, error) {
	if os.Getuid() != 0 {
		return pgserver.ChildUser{}, nil
	}
	nobody, err := user.Lookup("nobody")
	if err != nil {
		return pgserver.ChildUser{}, err
	}
	uid, uidErr := strconv.ParseUint(nobody.Uid, 10, 32)
	gid, gidErr := strconv.ParseUint(nobody.Gid, 10, 32)
	return pgserver.ChildUser{UID: uint32(uid), GID: uint32(gid), Set: true}, errors.Join(uidErr, gidErr)
}

// Addr returns host:port for clients.
func (p *Pooler) Addr() string { return p.addr }

// Log returns PgBouncer's log so far.
func (p *Pooler) Log() string {
	text, err := os.ReadFile(p.file("log"))
	if err != nil {
		return err.Error()
	}
	return string(text)
}

// Close kills PgBouncer and removes its files.
func (p *Pooler) Close() (err error) {
	if p.process != nil {
		err = p.process.End(syscall.SIGKILL, time.Minute)
	}
	return errors.Join(err, p.ports.Close(), os.RemoveAll(p.dir))
}
