package e2e

import (
	"encoding/json"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/dev/harness"
)

// The demo is the README's first command. The tests of its package run an imitation of the connector.
func TestTheDemoLosesNothingWithTheRealConnector(t *testing.T) {
	t.Parallel()
	harness.SkipInShort(t)
	u := &newUser{t: t, dir: t.TempDir()}
	// The README's targets would build again, and start this suite. So make only prints their commands.
	root, err := filepath.Abs("../../..")
	u.must(err)
	targets := u.blocks("README.md", "# walrelay", "sh")[0]
	targets = strings.Replace(targets, "go install", "true", 1) // TestTheREADMEInstallsAStaticBinary runs that
	u.sh(0, strings.ReplaceAll(targets, "make ", "make -n -C '"+root+"' "), "./bin/walrelay demo\n", ".ci/tests quick")
	u.sh(0, "walrelay demo --rate 50 --events 50 --seed 1 --listen 127.0.0.1:0",
		"each exactly once and in order", "all of them arrived")
}

func TestTheDemoLosesNothingThroughAKillOfTheRealConnector(t *testing.T) {
	t.Parallel()
	harness.SkipInShort(t)
	demo := harness.Start(t, nil, "demo", "--rate", "50", "--kill-every", "2s", "--listen", "127.0.0.1:0")
	harness.WaitFor(t, "a kill", longTimeout, func() (bool, error) {
		return strings.Contains(demo.Stdout(), "kill -9"), nil
	})
	demo.Term()
	if code := demo.Wait(longTimeout); code != 0 || !strings.Contains(demo.Stdout(), "; nothing was lost or duplicated") {
		t.Errorf("the demo exits with %d after:\n%s", code, demo.Stdout())
	}
}

func TestTheDemoHasNoWarning(t *testing.T) {
	t.Parallel()
	u := newDeveloper(t)
	demo := harness.Start(t, nil, "demo", "--rate", "20", "--listen", "127.0.0.1:0")
	var status struct {
		Records            int
		Warnings, Problems []string
		Details            []any
	}
	harness.WaitFor(t, "records in the status", longTimeout, func() (bool, error) {
		page := regexp.MustCompile(`http://127\.0\.0\.1:\d+`).FindString(demo.Stdout())
		if page == "" {
			return false, nil
		}
		err := json.Unmarshal([]byte(u.sh(0, "curl -sS "+page+"/status")), &status)
		return status.Records >= 50, err
	})
	if len(status.Warnings)+len(status.Problems)+len(status.Details) > 0 {
		t.Errorf("the demo needs attention: %+v", status)
	}
	file := regexp.MustCompile(`/\S+/walrelay\.yaml`).FindString(demo.Stdout())
	if report := u.sh(0, "walrelay check -c "+file); regexp.MustCompile(`(?m)^warning +kafka`).MatchString(report) {
		t.Error("check warns about the demo's topics")
	}
	demo.Term()
	demo.Wait(longTimeout)
}
