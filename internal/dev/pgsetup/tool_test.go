package pgsetup

import (
	"bytes"
	"os/exec"
	"strings"
	"testing"
)

func TestClientToolRunsOrSaysWhatToInstall(t *testing.T) {
	path, err := ClientTool("pg_recvlogical")
	if err != nil {
		if !strings.Contains(err.Error(), "apt-get install postgresql-client") {
			t.Fatalf("error %v does not say what to install", err)
		}
		return
	}
	out, err := exec.Command(path, "--version").CombinedOutput()
	if err != nil || !bytes.Contains(out, []byte("pg_recvlogical (PostgreSQL)")) {
		t.Fatalf("%s --version: %v: %s", path, err, out)
	}
}
