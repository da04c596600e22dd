//go:build failover

package e2e

import (
	"fmt"
	"net"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/walrelay/walrelay/internal/command/demo/pgserver"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

// patroni hands both servers to the real Patroni, switches over, and then crashes the new primary.
func (f *failover) patroni() {
	requirePatroni(f.t, "pg_rewind")
	etcd := f.freeAddress()
	f.daemon(f.db1, "etcd", "--listen-client-urls=http://"+etcd, "--advertise-client-urls=http://"+etcd,
		"--listen-peer-urls=http://"+f.freeAddress())
	file1, file2 := f.patroniMember(f.db1, "db1", "db2", etcd), f.patroniMember(f.db2, "db2", "db1", etcd)
	f.must(os.Remove(filepath.Join(dataDirOf(f.db2), "standby.signal"))) // Patroni writes its own
	f.daemon(f.db1, "patroni", file1)
	f.until(f.db1, "SELECT NOT pg_is_in_recovery()")
	second := f.daemon(f.db2, "patroni", file2)
	f.until(f.db1, "SELECT active FROM pg_replication_slots WHERE slot_name = 'db2'")
	f.begin(f.bothHosts())
	f.waitSynced(f.db2)

	f.step("patronictl switchover")
	f.command("patronictl", "-c", file1, "switchover", "--candidate", "db2", "--force")
	f.resumesOn(f.db2)
	f.dropStaleSlots(f.db1)
	f.waitSynced(f.db1)

	f.step("the primary and its Patroni crash")
	f.must(second.End(syscall.SIGKILL, time.Minute))
	f.must(f.daemon(f.db2, "pg_ctl", "stop", "-D", "data", "-m", "immediate").Err())
	f.until(f.db1, "SELECT NOT pg_is_in_recovery()")
	f.step("promoted; the crashed member returns")
	f.daemon(f.db2, "patroni", file2)
	f.resumesOn(f.db1)
}

// patroniMember stops a server and writes its patroni.yml from the page's two blocks.
func (f *failover) patroniMember(pg *harness.PG, name, other, etcd string) string {
	f.must(pg.Server.Stop(pgserver.Fast))
	dsn, err := url.Parse(pg.DSN())
	f.must(err)
	password, _ := dsn.User.Password()
	text := strings.ReplaceAll(f.page[1].text, "db2", other) + fmt.Sprintf(`
  data_dir: %s
  pgpass: %[1]s.pgpass
  listen: %[2]s
  connect_address: %[2]s
  authentication: {superuser: &login {username: %s, password: %q}, replication: *login}
scope: shop
name: %s
etcd3: {host: %q}
restapi: {listen: %q, connect_address: %[7]q}
watchdog: {mode: "off"}
bootstrap:
  dcs:
    ttl: 20
    loop_wait: 2
    retry_timeout: 9
    `, dataDirOf(pg), dsn.Host, dsn.User.Username(), password, name, etcd, f.freeAddress())
	file := filepath.Join(pg.Server.Dir(), "patroni.yml")
	f.must(os.WriteFile(file, []byte(text+strings.ReplaceAll(f.page[0].text, "\n", "\n    ")), 0o644))
	return file
}

// requirePatroni fails, and does not skip, if Patroni, etcd or one of the other programs is missing.
func requirePatroni(t *testing.T, others ...string) {
	for _, program := range append(others, "patroni", "patronictl", "etcd") {
		if _, err := exec.LookPath(program); err != nil {
			t.Fatalf("%v; internal/dev/e2e/FAILOVER.md lists what this drill needs", err)
		}
	}
}

// daemon runs a program in a server's directory.
func (f *failover) daemon(pg *harness.PG, program string, args ...string) *pgserver.Child {
	return startDaemon(f.t, pg.Server.Dir(), program, args...)
}

// startDaemon runs a program in a directory and as its owner, until the test ends.
func startDaemon(t *testing.T, dir, program string, args ...string) *pgserver.Child {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	info, err := os.Stat(dir)
	must(err)
	owner := info.Sys().(*syscall.Stat_t)
	log, err := os.Create(filepath.Join(t.TempDir(), "log"))
	must(err)
	defer log.Close()
	cmd := exec.Command(program, args...)
	cmd.Dir, cmd.Stdout, cmd.Stderr = dir, log, log
	cmd.Env = append(os.Environ(), "HOME="+dir)
	p, err := pgserver.StartChild(cmd, pgserver.ChildUser{UID: owner.Uid, GID: owner.Gid, Set: os.Getuid() == 0}, syscall.SIGTERM)
	must(err)
	t.Cleanup(func() {
		must(p.End(syscall.SIGTERM, time.Minute))
		if t.Failed() {
			text, err := os.ReadFile(log.Name())
			must(err)
			t.Logf("%s:\n%s", cmd, text)
		}
	})
	return p
}

func (f *failover) freeAddress() string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	f.must(err)
	defer listener.Close()
	return listener.Addr().String()
}
