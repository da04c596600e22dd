package deploy

import (
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
)

func TestTheUnitRestartsAfterAPanicAndWritesNoCore(t *testing.T) {
	const child = "WALRELAY_TEST_PANIC"
	if os.Getenv(child) != "" {
		if _, _, err := syscall.RawSyscall(syscall.SYS_PRCTL, syscall.PR_SET_DUMPABLE, 0, 0); err != 0 {
			t.Fatal(err)
		}
		panic("on purpose")
	}
	unit := mustUnit(t, "systemd/walrelay.service")
	cmd := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
	cmd.Env = append(unit["Service.Environment"], child+"=1")
	if out, err := cmd.CombinedOutput(); !strings.Contains(string(out), "panic: on purpose") {
		t.Fatalf("no panic: %v\n%s", err, out)
	}
	if slices.Contains(unit["Service.RestartPreventExitStatus"], strconv.Itoa(cmd.ProcessState.ExitCode())) {
		t.Errorf("a panic ends with %s, after which the service stays down", cmd.ProcessState)
	}
	for _, key := range []string{"Service.LimitCORE", "Service.CoredumpFilter"} {
		if !slices.Equal(unit[key], []string{"0"}) {
			t.Errorf("%s is %q, want 0", key, unit[key])
		}
	}
}
