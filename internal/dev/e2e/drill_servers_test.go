//go:build moves || failover

package e2e

import (
	"crypto/rand"
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"github.com/walrelay/walrelay/internal/command/demo/pgserver"
)

// installation is a PostgreSQL cluster from a full installation. The harness's servers lack pg_upgrade, pg_dump and
// pg_basebackup.
type installation struct {
	bin, data string
	port      int
}

func (i installation) addr() string { return fmt.Sprint("127.0.0.1:", i.port) }

func (i installation) dsn(login, database string) string {
	return fmt.Sprintf("postgres://%s@%s/%s", login, i.addr(), database)
}

// host has the data directories of a drill, and their owner.
type host struct {
	*newUser
	home, password string
	owner          *syscall.Credential // nil for the current user
}

func newHost(u *newUser) *host {
	home, err := os.MkdirTemp("", "drill")
	u.must(err)
	u.t.Cleanup(func() { u.must(os.RemoveAll(home)) })
	h := &host{newUser: u, home: home, password: rand.Text()}
	if os.Geteuid() == 0 {
		nobody, err := user.Lookup("nobody")
		h.must(err)
		id, err := strconv.Atoi(nobody.Uid)
		h.must(err)
		h.owner = &syscall.Credential{Uid: uint32(id), Gid: uint32(id)}
		h.must(os.Chown(home, id, id))
	}
	return h
}

// reservePort is for a server that starts much later. Other sockets must not get its port.
func (h *host) reservePort() int {
	var ports pgserver.Ports
	h.t.Cleanup(func() { h.must(ports.Close()) })
	reserved, err := ports.Reserve(1)
	h.must(err)
	return reserved[0]
}

// install chooses the programs that an environment variable names, a port and a data directory. It creates no cluster.
func (h *host) install(variable, name string) installation {
	i := installation{bin: os.Getenv(variable), data: filepath.Join(h.home, name), port: h.reservePort()}
	if _, err := os.Stat(filepath.Join(i.bin, "pg_upgrade")); err != nil {
		h.t.Fatalf("set %s to the bin directory of a full PostgreSQL installation: %v", variable, err)
	}
	h.t.Cleanup(func() {
		if _, err := os.Stat(filepath.Join(i.data, "postmaster.pid")); err == nil {
			h.control(i, "stop -m immediate")
		}
	})
	return i
}

func (h *host) control(i installation, action string) {
	h.asOwner(fmt.Sprintf("'%s/pg_ctl' -D '%s' -l '%[2]s.log' %s || { tail '%[2]s.log'; exit 1; }",
		i.bin, i.data, action))
}

// asOwner runs a script as the owner of the data directories.
func (h *host) asOwner(script string, args ...string) string {
	h.t.Helper()
	cmd := exec.Command("sh", append([]string{"-ec", script, "sh"}, args...)...)
	cmd.Dir, cmd.SysProcAttr = h.home, &syscall.SysProcAttr{Credential: h.owner}
	cmd.Env = append(os.Environ(), "PGUSER=postgres", "PGPASSWORD="+h.password)
	out, err := cmd.CombinedOutput()
	if err != nil {
		h.t.Fatalf("%s %q: %v: %s", script, args, err, out)
	}
	return strings.TrimSpace(string(out))
}

func (h *host) sql(i installation, database, statements string) string {
	h.t.Helper()
	return h.asOwner(`printf %s "$3" | "$1/psql" -XqAt -v ON_ERROR_STOP=1 "$2"`,
		i.bin, i.dsn("postgres", database), statements)
}

func (h *host) adminDSN(i installation, database string) string {
	return i.dsn("postgres:"+h.password, database)
}
