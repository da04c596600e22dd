package harness

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"testing"
)

// LastRelease is the commit of the newest release.
const LastRelease = "852601e0"

// AllReleases returns the commits of all earlier releases, newest first. It includes a build for each checkpoint format
// that no release writes: 1.9, 1.8, 1.7, 1.6 and 1.4.
func AllReleases() []string {
	return []string{
		LastRelease, "89b50406", "8640c192", "b36240be", "bf90e6de", "e8c2b1b5", "b37b40c7", "39fdf7fb", "f591c429",
		"ffab0f3f", "3386b598", "37ab1bd", "cb94ced", "028d2fd", "c560d6f", "9371723",
	}
}

// Releases returns the commits of the earlier releases to test with, newest first. That is the last release, unless
// WALRELAY_TEST_RELEASES is "all".
func Releases() []string {
	if os.Getenv("WALRELAY_TEST_RELEASES") == "all" {
		return AllReleases()
	}
	return []string{LastRelease}
}

// ReleaseBinary returns the path of one of Releases. It is built from git once, and kept in the user's cache.
func ReleaseBinary(t testing.TB, commit string) string {
	t.Helper()
	SkipInShort(t)
	if !slices.Contains(Releases(), commit) {
		t.Fatalf("release %s is not among %v; let the test take its releases from harness.Releases", commit, Releases())
	}
	path, err := BuildRelease(commit)
	if err != nil {
		t.Fatalf("build release %s: %v", commit, err)
	}
	return path
}

// BuildRelease is ReleaseBinary for any commit, and for a program that is no test.
func BuildRelease(commit string) (string, error) {
	releaseBuild.Lock()
	defer releaseBuild.Unlock()
	return buildRelease(commit)
}

// releaseBuild lets one build run at a time, so that parallel callers find its result.
var releaseBuild sync.Mutex

func buildRelease(commit string) (string, error) {
	cache, err := os.UserCacheDir()
	if err != nil {
		return "", err
	}
	dir := filepath.Join(cache, "walrelay", "releases")
	path := filepath.Join(dir, "walrelay-"+commit)
	if _, err := os.Stat(path); err == nil {
		return path, nil
	}
	root, err := moduleRoot()
	if err != nil {
		return "", err
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return "", err
	}
	source, err := os.MkdirTemp(dir, "source-")
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(source)
	for _, args := range [][]string{
		{"git", "-C", root, "archive", "-o", filepath.Join(source, "source.tar"), commit},
		{"tar", "-xf", "source.tar"},
		{"go", "build", "-buildvcs=false", "-ldflags=-w", "-o", "walrelay", "./cmd/walrelay"},
	} {
		cmd := exec.Command(args[0], args[1:]...)
		cmd.Dir = source
		cmd.Env = append(os.Environ(), "GOGC=400") // otherwise the compiler spends much of its time collecting garbage
		if out, err := cmd.CombinedOutput(); err != nil {
			return "", fmt.Errorf("%s: %w: %s (a shallow clone needs git fetch --unshallow)", args[0], err, out)
		}
	}
	return path, os.Rename(filepath.Join(source, "walrelay"), path)
}
