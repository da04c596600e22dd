package deploy

import (
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

// What is published cannot be taken back, so the workflow refuses a wrong tag or a missing token first.
func TestTheWorkflowFirstChecksTheTagAndTheToken(t *testing.T) {
	var workflow struct {
		Jobs map[string]struct{ Steps []struct{ Name, Run string } }
	}
	if err := yaml.Unmarshal([]byte(mustRead(t, "../.github/workflows/release.yml")), &workflow); err != nil {
		t.Fatal(err)
	}
	steps := workflow.Jobs["release"].Steps
	if len(steps) < 2 || steps[1].Name != "Check the tag and the token" {
		t.Fatalf("the check does not follow the checkout: %v", steps)
	}
	release := "v" + regexp.MustCompile(`(?m)^## (\d+\.\d+\.\d+)$`).FindStringSubmatch(mustRead(t, "../CHANGELOG.md"))[1]
	for _, c := range []struct{ tag, token, refusal string }{
		{release, "token", ""},
		{release + "-rc.1", "", ""}, // gets no formula
		{release, "", "TAP_TOKEN"},
		{release + "1", "token", "version.go"},
		{"v0.0.1-rc.1", "token", "version.go"},
	} {
		cmd := exec.Command("bash", "-e", "-c", steps[1].Run)
		cmd.Dir = ".."
		cmd.Env = append(os.Environ(), "GITHUB_REF_NAME="+c.tag, "TAP_TOKEN="+c.token)
		out, err := cmd.CombinedOutput()
		if (err != nil) != (c.refusal != "") || !strings.Contains(string(out), c.refusal) {
			t.Errorf("with the tag %s and the token %q: %v: %s", c.tag, c.token, err, out)
		}
	}
}
