package e2e

import (
	"debug/elf"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/dev/harness"
)

func TestTheREADMEInstallsAStaticBinary(t *testing.T) {
	t.Parallel()
	harness.SkipInShort(t)
	u, bin := &newUser{t: t, dir: "../../.."}, t.TempDir()
	readme, err := os.ReadFile(filepath.Join(u.dir, "README.md"))
	u.must(err)
	command := regexp.MustCompile(`(?m)^(.*go install .*)$`).FindSubmatch(readme)
	if command == nil {
		t.Fatal("the README names no go install")
	}
	if !strings.Contains(string(command[1]), " -trimpath -tags grpcnotrace ") {
		t.Error("go install lacks the flags of make, so it compiles packages again")
	}
	u.sh(0, "unset CGO_ENABLED; export GOBIN='"+bin+"'; "+string(command[1])+`; "$GOBIN/walrelay" version`, "walrelay v")
	program, err := elf.Open(filepath.Join(bin, "walrelay"))
	u.must(err)
	defer program.Close()
	if program.Section(".interp") != nil {
		t.Error("the binary needs a dynamic loader")
	}
}
