package deploy

import (
	"errors"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// releasedFiles are the files that deploy/release makes.
func releasedFiles(t *testing.T) map[string]bool {
	t.Helper()
	script := mustRead(t, "release")
	files := map[string]bool{"checksums.txt": true, "walrelay.rb": true}
	for _, m := range regexp.MustCompile(`(?m)^ +(linux|darwin)/(amd64|arm64)\) +echo (\w+);;$`).FindAllStringSubmatch(script, -1) {
		files["walrelay_"+m[3]+".tar.gz"] = true
		if m[1] == "linux" {
			files["walrelay_"+m[3]+".rpm"] = true
			files["walrelay_"+m[2]+".deb"] = true
		}
	}
	if len(files) != 2+4+2+2 {
		t.Fatalf("deploy/release makes %v: archives for four platforms and packages for two are wanted", slices.Sorted(maps.Keys(files)))
	}
	return files
}

// The release contains the files that the documentation installs and the formula downloads.
func TestInstalledFilesAreReleased(t *testing.T) {
	released := releasedFiles(t)
	for path, pattern := range map[string]string{
		"../docs/how-to/deploy.md": `dist/(walrelay[\w.]+)`,
		"homebrew/walrelay.rb.in":  `/releases/download/v@VERSION@/([^"]+)`,
	} {
		files := regexp.MustCompile(pattern).FindAllStringSubmatch(mustRead(t, path), -1)
		if len(files) == 0 {
			t.Errorf("%s names no file: does the pattern still match?", path)
		}
		for _, m := range files {
			if !released[m[1]] {
				t.Errorf("%s names %s, which no release has", path, m[1])
			}
		}
	}
}

// The release workflow installs no nfpm, so the script must build it. This go only records how it is called.
func TestReleaseNeedsNoInstalledNfpm(t *testing.T) {
	root := t.TempDir()
	bin := filepath.Join(root, "bin")
	for path, text := range map[string]string{
		"deploy/release": mustRead(t, "release"),
		"LICENSE":        "",
		"bin/go":         "#!/bin/sh\nall=$*\nwhile [ $# -gt 0 ]; do case $1 in -o|-t) echo \"$all\" >\"$2\";; esac; shift; done\n",
		"bin/tar":        "#!/bin/sh\n",
		"bin/sha256sum":  "#!/bin/sh\n",
	} {
		path = filepath.Join(root, path)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o700)); err != nil {
			t.Fatal(err)
		}
	}
	for _, name := range []string{"dirname", "rm", "mkdir", "mktemp", "cp"} { // a PATH without this machine's nfpm
		path, err := exec.LookPath(name)
		if err = errors.Join(err, os.Symlink(path, filepath.Join(bin, name))); err != nil {
			t.Fatal(err)
		}
	}
	cmd := exec.Command("bash", filepath.Join(root, "deploy/release"), "v0.0.1", "linux/amd64")
	cmd.Env = []string{"PATH=" + bin}
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	for _, name := range []string{"walrelay_amd64.deb", "walrelay_Linux_x86_64.rpm"} {
		if call := mustRead(t, filepath.Join(root, "dist", name)); !strings.HasPrefix(call, "run github.com/goreleaser/nfpm/") {
			t.Errorf("%s was made by go %s", name, call)
		}
	}
}

// Each archive of the formula has its checksum, which deploy/release puts in by the archive's name.
func TestFormulaHasChecksums(t *testing.T) {
	pairs := regexp.MustCompile(`url "[^"]*/(walrelay_\w+)\.tar\.gz"\n +sha256 "@SHA256_(walrelay_\w+)@"`).
		FindAllStringSubmatch(mustRead(t, "homebrew/walrelay.rb.in"), -1)
	if len(pairs) != 4 {
		t.Errorf("%d archives with checksums, want 4", len(pairs))
	}
	for _, m := range pairs {
		if m[1] != m[2] {
			t.Errorf("%s has the checksum of %s", m[1], m[2])
		}
	}
}

// The workflow publishes what deploy/release makes, and the image that the documentation names.
func TestWorkflowReleases(t *testing.T) {
	workflow, install := mustRead(t, "../.github/workflows/release.yml"), mustRead(t, "../docs/how-to/deploy.md")
	for _, line := range []string{
		`run: deploy/release "$GITHUB_REF_NAME"`,
		`gh release create "$GITHUB_REF_NAME" dist/*`,
		`image=ghcr.io/${GITHUB_REPOSITORY,,}`,
		`cp dist/walrelay.rb tap/Formula/`,
		`github.com/walrelay/homebrew-tap`,
	} {
		if !strings.Contains(workflow, line) {
			t.Errorf("the release workflow has no %s", line)
		}
	}
	for _, address := range []string{"`ghcr.io/walrelay/walrelay`", "`walrelay/tap/walrelay`"} {
		if !strings.Contains(install, address) {
			t.Errorf("docs/how-to/deploy.md has no %s", address)
		}
	}
}
