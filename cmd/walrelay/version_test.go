package main

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

// A test binary has no linker flags and no information from git.
func TestEveryBuildPrintsTheNumberOfTheChangelogsFirstRelease(t *testing.T) {
	changelog, err := os.ReadFile("../../CHANGELOG.md")
	if err != nil {
		t.Fatal(err)
	}
	number := regexp.MustCompile(`(?m)^## (\d+\.\d+\.\d+\S*)$`).FindSubmatch(changelog)
	if number == nil {
		t.Fatal("CHANGELOG.md has no numbered section")
	}
	var out strings.Builder
	code := run(t.Context(), []string{"version"}, &out, &out)
	if want := "walrelay v" + string(number[1]) + " "; code != 0 || !strings.HasPrefix(out.String(), want) {
		t.Errorf("exit code %d and %q, want %q", code, out.String(), want)
	}
}

// The manual installs the chart from a clone, where no release workflow sets its number.
func TestTheChartHasTheReleasesNumber(t *testing.T) {
	chart, err := os.ReadFile("../../deploy/helm/Chart.yaml")
	if err != nil {
		t.Fatal(err)
	}
	for _, key := range []string{"version", "appVersion"} {
		if line := key + ": " + strings.TrimPrefix(version, "v"); !strings.Contains(string(chart), "\n"+line+"\n") {
			t.Errorf("Chart.yaml lacks the line %q", line)
		}
	}
}
