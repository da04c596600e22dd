// Command mutants measures the tests. It compiles each bug of bugs.txt into the product, and reports which test catches
// it. Run it in the module's folder. It changes no file there.
package main

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// stage is one run of go test.
type stage struct{ name, args string }

func (s stage) command() *exec.Cmd {
	return exec.Command("go", strings.Fields("test -vet=off -failfast -timeout 10m "+s.args)...)
}

// stages returns the runs for a bug, the cheapest first.
func stages(b bug) []stage {
	pkg := "./" + filepath.Dir(b.file)
	if strings.HasPrefix(b.name, "standby/") { // only one fixed world has a synchronous standby
		return []stage{
			{"unit", "-short " + pkg},
			{"torture", "-run SynchronousStandby$ ./internal/dev/torture"},
		}
	}
	if strings.HasPrefix(pkg, "./internal/recovery") { // the simulation loses no slot
		return []stage{
			{"unit", "-short ./internal/recovery/..."},
			{"torture", "-run TestFixedWorldsRecover ./internal/dev/torture"},
		}
	}
	return []stage{
		{"unit", "-short " + pkg},
		{"unit", "-short ./internal/relay ./internal/tables/... ./internal/connector/... ./internal/kafka/fold " +
			"./checkpoint ./router/..."},
		{"simulation", "-run TestSimulation$ ./internal/relay"},
		{"torture", "-run TestFixedWorlds ./internal/dev/torture"},
	}
}

// rank orders the names of stages. It is -1 for any other name.
func rank(name string) int { return slices.Index([]string{"unit", "simulation", "torture"}, name) }

var failedTest = regexp.MustCompile(`(?m)^--- FAIL: \S+|^panic: .*`)

func main() {
	only := flag.String("only", "", "a regular expression for the names of the bugs")
	last := flag.String("until", "torture", "the last stage: unit, simulation or torture")
	flag.Parse()
	if err := run(*only, *last); err != nil {
		fmt.Fprintln(os.Stderr, "mutants:", err)
		os.Exit(1)
	}
}

func run(only, last string) error {
	wanted, err := regexp.Compile(only)
	if err != nil {
		return fmt.Errorf("parse -only: %w", err)
	}
	if rank(last) < 0 {
		return fmt.Errorf("-until %s is no stage; use unit, simulation or torture", last)
	}
	bugs, err := parseBugs(bugList)
	if err != nil {
		return err
	}
	tried, caught := 0, 0
	for _, b := range bugs {
		if !wanted.MatchString(b.name) {
			continue
		}
		by, err := try(b, last)
		if err != nil {
			return err
		}
		tried++
		if by == "" {
			by = "SURVIVES"
		} else {
			caught++
		}
		fmt.Printf("%-32s %s\n", b.name, by)
	}
	fmt.Printf("%d of %d bugs are caught\n", caught, tried)
	if caught < tried || tried == 0 {
		return errors.New("each bug needs a test that catches it")
	}
	return nil
}

// try returns the stage and the test that catch a bug, or "".
func try(b bug, last string) (by string, err error) {
	dir, err := os.MkdirTemp("", "mutants")
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	overlay, err := writeOverlay(b, dir)
	if err != nil {
		return "", err
	}
	flags, err := exec.Command("go", "env", "GOFLAGS").Output()
	if err != nil {
		return "", fmt.Errorf("read GOFLAGS: %w", err)
	}
	for _, s := range stages(b) {
		if rank(s.name) > rank(last) {
			break
		}
		cmd := s.command()
		// In the environment, it also reaches the binary that a test builds.
		cmd.Env = append(os.Environ(), "GOFLAGS="+strings.TrimSpace(string(flags))+" -overlay="+overlay)
		if s.name == "torture" { // the go command does not see that binary, and would repeat a success without the bug
			cmd.Args = append(cmd.Args, "-count=1")
		}
		out, err := cmd.CombinedOutput()
		switch failed := failedTest.Find(out); {
		case err != nil && failed == nil:
			return "", fmt.Errorf("bug %s: no test has run: %w\n%s", b.name, err, out)
		case err != nil:
			if out, err := s.command().CombinedOutput(); err != nil { // the go command caches a success
				return "", fmt.Errorf("bug %s: the tests fail without it too: %w\n%s", b.name, err, out)
			}
			return s.name + ": " + strings.TrimPrefix(string(failed), "--- FAIL: "), nil
		}
	}
	return "", nil
}

// writeOverlay writes the changed file into dir, and returns the file that makes the go command use it.
func writeOverlay(b bug, dir string) (string, error) {
	source, err := b.apply(".")
	if err != nil {
		return "", err
	}
	original, err := filepath.Abs(b.file)
	if err != nil {
		return "", err
	}
	changed, overlay := filepath.Join(dir, "bug.go"), filepath.Join(dir, "overlay.json")
	text, err := json.Marshal(map[string]map[string]string{"Replace": {original: changed}})
	if err != nil {
		return "", err
	}
	return overlay, errors.Join(os.WriteFile(changed, []byte(source), 0o600), os.WriteFile(overlay, text, 0o600))
}
