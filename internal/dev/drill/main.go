//go:build linux

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/rpc"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"syscall"
)

const usage = `Play with bin/drill COMMAND:
  next                      break the next thing and start the clock
  alerts                    list the firing alerts
  page NAME [FILE.png]      print a connector's status page as text, or save a screenshot (needs chromium)
  understood TEXT           note your diagnosis and the time
  wait                      wait up to a minute for the repair to be noticed
  solve                     give up: reveal and repair this fault
  finish                    print the times, verify every record and remove everything
  ps                        list the services: db1, db2, kafka, and the connectors shop-events and shop
  start|restart|log NAME    start or restart a service, or print the end of its log
  sql db1|db2 STATEMENT     run SQL as the superuser
  sh COMMAND                run a shell command on the servers' host. Its directory has shop*.yaml, secrets/,
                            the company's vault/ and the disks db1-wal/ and db2-wal/; walrelay is in PATH
`

func main() {
	dir := cmp.Or(os.Getenv("DRILL_DIR"), filepath.Join(os.TempDir(), "walrelay-drill"))
	var err error
	switch {
	case len(os.Args) == 1:
		fmt.Print(usage)
	case os.Args[1] != "run":
		err = call(dir, os.Args[1:])
	case os.Getenv("DRILL_NAMESPACE") == "":
		err = enterNamespace()
	default:
		err = serve(dir)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "drill:", err)
		os.Exit(1)
	}
}

// enterNamespace runs this program again with private mounts, so that its disks disappear however it ends.
func enterNamespace() error {
	self, err := os.Executable()
	unshare, lookErr := exec.LookPath("unshare")
	if err := cmp.Or(err, lookErr); err != nil {
		return err
	}
	args := []string{unshare, "--mount"}
	if os.Getuid() != 0 {
		args = append(args, "--map-current-user", "--keep-caps")
	}
	if err := os.Setenv("PATH", filepath.Dir(self)+":"+os.Getenv("PATH")); err != nil {
		return err
	}
	return syscall.Exec(unshare, append(args, self, "run"), append(os.Environ(), "DRILL_NAMESPACE=1"))
}

func call(dir string, args []string) error {
	client, err := rpc.Dial("unix", filepath.Join(dir, "control", "socket"))
	if err != nil {
		return fmt.Errorf("%w; run make drill and wait for \"Ready\"", err)
	}
	defer client.Close()
	var out string
	err = client.Call("game.Do", args, &out)
	fmt.Println(out)
	return err
}

func serve(dir string) (err error) {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := os.Mkdir(dir, 0o755); err != nil {
		return fmt.Errorf("%w; finish the other drill, remove its directory, or set DRILL_DIR", err)
	}
	s := &site{ctx: ctx, dir: dir}
	defer func() {
		stop()
		err = errors.Join(err, s.close())
	}()
	fmt.Println("Starting PostgreSQL, a standby, Kafka, two connectors and Prometheus.")
	if err := steps(func() error { return os.Mkdir(s.path("control"), 0o700) }, s.open); err != nil {
		return err
	}
	g, server := newGame(s), rpc.NewServer()
	listener, err := net.Listen("unix", s.path("control/socket"))
	if err = cmp.Or(err, server.RegisterName("game", g)); err != nil {
		return err
	}
	context.AfterFunc(ctx, func() { listener.Close() })
	fmt.Printf("Ready.\nstatus pages http://%s (events), http://%s (tables); token %s\n"+
		"alerts       http://%s/alerts\nrunbook      docs/runbook.md\n%s",
		s.connectors[events].admin, s.connectors[tables].admin, token, s.prometheus, usage)
	for !g.finished {
		conn, err := listener.Accept()
		if err != nil {
			return cmp.Or(context.Cause(ctx), err)
		}
		server.ServeConn(conn) // one command at a time
	}
	return g.result
}

// steps stops at the first error.
func steps(list ...func() error) error {
	for _, step := range list {
		if err := step(); err != nil {
			return err
		}
	}
	return nil
}
