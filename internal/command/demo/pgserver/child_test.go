package pgserver_test

import (
	"os/exec"
	"syscall"
	"testing"
	"time"

	"github.com/walrelay/walrelay/internal/command/demo/pgserver"
)

func TestEndKillsWhoDoesNotListen(t *testing.T) {
	p, err := pgserver.StartChild(exec.Command("sh", "-c", "trap '' TERM; while :; do sleep 0.05; done"), pgserver.ChildUser{}, syscall.SIGKILL)
	if err != nil {
		t.Fatal(err)
	}
	if err := p.End(syscall.SIGTERM, 100*time.Millisecond); err != nil {
		t.Fatal(err)
	}
	if p.Running() {
		t.Fatal("still running after End")
	}
	if err := p.Signal(syscall.SIGTERM); err != nil {
		t.Fatalf("a signal to an ended process is no error: %v", err)
	}
}

func TestExitCodeIsTheProcesss(t *testing.T) {
	p, err := pgserver.StartChild(exec.Command("sh", "-c", "exit 4"), pgserver.ChildUser{}, syscall.SIGKILL)
	if err != nil {
		t.Fatal(err)
	}
	if got := p.ExitCode(); got != 4 {
		t.Fatalf("exit code %d, want 4", got)
	}
}
