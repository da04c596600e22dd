package main

import (
	"bytes"
	"errors"
	"fmt"
	"go/ast"
	"go/build"
	"go/build/constraint"
	"go/parser"
	"go/scanner"
	"go/token"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// test is a test function in a file.
type test struct {
	file, name string
	labels     []string // such as real-kafka
	constraint string   // the file's //go:build line
	code       string   // its tokens, so that comments and formatting do not count
}

// identity is equal for two versions of a test unless it has changed. A move to another file of the package is no change.
func (t test) identity() string {
	return fmt.Sprintln(path.Dir(t.file), t.labels, t.constraint, t.code)
}

func git(root string, args ...string) ([]byte, error) {
	cmd := exec.Command("git", args...)
	var stderr bytes.Buffer
	cmd.Dir, cmd.Stderr = root, &stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("git %s: %w: %s", strings.Join(args, " "), err, bytes.TrimSpace(stderr.Bytes()))
	}
	return out, nil
}

// testFiles returns the test files that a git command lists.
func testFiles(root string, command string, args ...string) ([]string, error) {
	out, err := git(root, slices.Concat([]string{command, "-z"}, args, []string{"--", "*_test.go"})...)
	isIgnored := func(file string) bool { return file == "" || slices.Contains(strings.Split(file, "/"), "testdata") }
	return slices.DeleteFunc(strings.Split(string(out), "\x00"), isIgnored), err
}

// mergeBase returns the commit at which HEAD has left base. Without a base, that is the upstream or main.
func mergeBase(root, base string) (string, error) {
	candidates := []string{base}
	if base == "" {
		candidates = []string{"@{upstream}", "main", "origin/main"}
	}
	var failures []error
	for _, candidate := range candidates {
		out, err := git(root, "merge-base", "--end-of-options", candidate, "HEAD")
		if err == nil {
			return strings.TrimSpace(string(out)), nil
		}
		failures = append(failures, err)
	}
	return "", fmt.Errorf("find the base; name a commit with BASE=: %w", errors.Join(failures...))
}

// changedTests returns the tests of the working tree that base lacks or has in another form.
func changedTests(root, base string) ([]test, error) {
	commit, err := mergeBase(root, base)
	if err != nil {
		return nil, err
	}
	known, err := testsBefore(root, commit)
	if err != nil {
		return nil, err
	}
	tracked, err := testFiles(root, "diff", "--name-only", "--no-renames", commit)
	if err != nil {
		return nil, err
	}
	untracked, err := testFiles(root, "ls-files", "--others", "--exclude-standard")
	if err != nil {
		return nil, err
	}
	tests, err := readTests(root, append(tracked, untracked...))
	return slices.DeleteFunc(tests, func(t test) bool { return known[t.identity()] }), err
}

// testsBefore returns the identities of the tests at a commit, in the files that have changed since.
func testsBefore(root, commit string) (map[string]bool, error) {
	files, err := testFiles(root, "diff", "--name-only", "--no-renames", "--diff-filter=a", commit)
	if err != nil {
		return nil, err
	}
	known := map[string]bool{}
	for _, file := range files {
		source, err := git(root, "show", commit+":"+file)
		if err != nil {
			return nil, err
		}
		tests, err := parseTests(file, source)
		if err != nil {
			return nil, fmt.Errorf("at %s: %w", commit, err)
		}
		for _, t := range tests {
			known[t.identity()] = true
		}
	}
	return known, nil
}

// matchingTests returns the tests of the working tree whose names match.
func matchingTests(root, pattern string) ([]test, error) {
	wanted, err := regexp.Compile(pattern)
	if err != nil {
		return nil, fmt.Errorf("parse the pattern of the tests: %w", err)
	}
	files, err := testFiles(root, "ls-files", "--cached", "--others", "--exclude-standard")
	if err != nil {
		return nil, err
	}
	tests, err := readTests(root, files)
	if err != nil {
		return nil, err
	}
	if tests = slices.DeleteFunc(tests, func(t test) bool { return !wanted.MatchString(t.name) }); len(tests) == 0 {
		return nil, fmt.Errorf("no test matches %q; name test functions, without subtests", pattern)
	}
	return tests, nil
}

func readTests(root string, files []string) (all []test, err error) {
	slices.Sort(files)
	for _, file := range slices.Compact(files) {
		source, err := os.ReadFile(filepath.Join(root, file))
		if errors.Is(err, fs.ErrNotExist) { // git lists deleted files too
			continue
		}
		if err != nil {
			return nil, err
		}
		tests, err := parseTests(file, source)
		if err != nil {
			return nil, err
		}
		all = append(all, tests...)
	}
	return all, nil
}

var (
	testName  = regexp.MustCompile(`^Test($|\P{Ll})`)
	buildLine = regexp.MustCompile(`(?m)^//go:build .*`)
)

func parseTests(file string, source []byte) (tests []test, err error) {
	set := token.NewFileSet()
	parsed, err := parser.ParseFile(set, file, source, parser.ParseComments|parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	offset := set.File(parsed.Pos()).Offset
	line := string(buildLine.Find(source[:offset(parsed.Package)]))
	for _, decl := range parsed.Decls {
		f, ok := decl.(*ast.FuncDecl)
		if !ok || f.Recv != nil || !testName.MatchString(f.Name.Name) || f.Name.Name == "TestMain" {
			continue
		}
		code := tokens(source[offset(f.Pos()):offset(f.End())])
		tests = append(tests, test{file: file, name: f.Name.Name, labels: labels(f.Doc), constraint: line, code: code})
	}
	return tests, nil
}

func labels(doc *ast.CommentGroup) (found []string) {
	if doc == nil {
		return nil
	}
	for _, comment := range doc.List {
		if label, ok := strings.CutPrefix(comment.Text, "//test:"); ok {
			found = append(found, label)
		}
	}
	return found
}

func tokens(source []byte) string {
	var s scanner.Scanner
	s.Init(token.NewFileSet().AddFile("", -1, len(source)), source, nil, 0)
	var text strings.Builder
	for {
		_, kind, literal := s.Scan()
		if kind == token.EOF {
			return text.String()
		}
		if kind != token.SEMICOLON {
			fmt.Fprintln(&text, kind, literal)
		}
	}
}

// errNotBuilt means that a file is for another platform, or only for the race detector.
var errNotBuilt = errors.New("its file is not built here")

// target returns how to run a test. Of the tags in its file's constraint, it chooses those that the file needs.
func (t test) target(root string) (target, error) {
	choices, err := tagChoices(t.constraint)
	if err != nil {
		return target{}, fmt.Errorf("%s: %w", t.file, err)
	}
	dir := filepath.Join(root, path.Dir(t.file))
	for _, tags := range choices {
		context := build.Default
		context.BuildTags = tags
		matches, err := context.MatchFile(dir, path.Base(t.file))
		if err != nil {
			return target{}, err
		}
		if !matches {
			continue
		}
		// The Makefile runs the tests with these two tags on real brokers, too.
		realKafka := slices.Contains(t.labels, "real-kafka") || slices.Contains(tags, "consumers") ||
			slices.Contains(tags, "year")
		return target{dir: dir, pkg: ".", tags: strings.Join(tags, ","), realKafka: realKafka}, nil
	}
	return target{}, errNotBuilt
}

// tagChoices returns all sets of the project's own tags in a //go:build line, beginning with the empty one.
func tagChoices(line string) ([][]string, error) {
	choices := [][]string{nil}
	if line == "" {
		return choices, nil
	}
	expr, err := constraint.Parse(line)
	if err != nil {
		return nil, err
	}
	setByGo := []string{"linux", "darwin", "windows", "unix", "amd64", "arm64", "cgo", "race", "ignore"}
	expr.Eval(func(tag string) bool { // it visits every tag
		if !slices.Contains(setByGo, tag) {
			for _, choice := range choices {
				choices = append(choices, append(slices.Clone(choice), tag))
			}
		}
		return false
	})
	return choices, nil
}
