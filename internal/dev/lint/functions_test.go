package lint_test

import (
	"go/scanner"
	"go/token"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

const functionsPage = "replication/FUNCTIONS.md"

var (
	// sqlCall matches a name directly before a parenthesis, which is how our SQL calls a function. Keywords, and aliases
	// with their columns, are in capitals or followed by a space. The first group tells a method or a verb of fmt.
	sqlCall = regexp.MustCompile(`(pg_catalog\.|[.%\\])?\b([a-z][a-z0-9_]+)\(`)
	// statisticsView matches the views that only wrap a function, which a service can refuse like any other.
	statisticsView = regexp.MustCompile(`\bpg_catalog\.(pg_stat_\w+)`)
	listedName     = regexp.MustCompile("`([a-z][a-z0-9_]+)`")
)

// callsIn returns the functions that a text calls.
func callsIn(text string) (names []string) {
	for _, m := range sqlCall.FindAllStringSubmatch(text, -1) {
		if m[1] == "" || m[1] == "pg_catalog." {
			names = append(names, m[2])
		}
	}
	for _, m := range statisticsView.FindAllStringSubmatch(text, -1) {
		names = append(names, m[1])
	}
	return names
}

// stringsOf returns the string literals of Go source, one on each line.
func stringsOf(t *testing.T, source []byte) string {
	var s scanner.Scanner
	var all strings.Builder
	s.Init(token.NewFileSet().AddFile("", -1, len(source)), source, nil, 0)
	for {
		switch _, kind, literal := s.Scan(); kind {
		case token.EOF:
			return all.String()
		case token.STRING:
			text, err := strconv.Unquote(literal)
			if err != nil {
				t.Fatal(err)
			}
			all.WriteString(text + "\n")
		}
	}
}

// productCalls maps each function in the strings and scripts of the product to a file that calls it.
func productCalls(t *testing.T, root fs.FS) map[string]string {
	calls := map[string]string{}
	for _, top := range []string{"cmd", "checkpoint", "internal", "replication", "router", "snapshot"} {
		err := fs.WalkDir(root, top, func(path string, d fs.DirEntry, err error) error {
			if err != nil {
				return err
			}
			// demo has a server of its own.
			if path == "internal/dev" || path == "internal/command/demo" || d.Name() == "testdata" {
				return fs.SkipDir
			}
			isGo := filepath.Ext(path) == ".go" && !strings.HasSuffix(path, "_test.go")
			if !isGo && filepath.Ext(path) != ".sql" {
				return nil
			}
			source, err := fs.ReadFile(root, path)
			text := string(source)
			if isGo {
				text = stringsOf(t, source)
			}
			for _, name := range callsIn(text) {
				calls[name] = path
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return calls
}

// listedFunctions returns the names in the first column of the page's tables.
func listedFunctions(page string) map[string]bool {
	listed := map[string]bool{}
	for line := range strings.Lines(page) {
		if row, isRow := strings.CutPrefix(line, "| "); isRow {
			first, _, _ := strings.Cut(row, " | ")
			for _, m := range listedName.FindAllStringSubmatch(first, -1) {
				listed[m[1]] = true
			}
		}
	}
	return listed
}

// A hosted service may refuse any function. So whoever adds a call decides what happens then, and writes it down.
func TestEveryFunctionOfPostgreSQLIsListed(t *testing.T) {
	root := os.DirFS(mustRoot(t))
	page, err := fs.ReadFile(root, functionsPage)
	if err != nil {
		t.Fatal(err)
	}
	calls, listed := productCalls(t, root), listedFunctions(string(page))
	for _, name := range slices.Sorted(maps.Keys(calls)) {
		if !listed[name] {
			t.Errorf("%s calls %s: add it to %s, with what happens if a service refuses it", calls[name], name, functionsPage)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(listed)) {
		if calls[name] == "" {
			t.Errorf("nothing calls %s: remove it from %s", name, functionsPage)
		}
	}
}

func TestCallsAreFoundInStringsAndNotInCode(t *testing.T) {
	const source = "package p // pg_comment()\nvar q = code(`SELECT pg_catalog.pg_one(two(1)) FROM pg_catalog.pg_stat_x t (a)`," +
		`"\nthree() %v(1) x.method()")`
	if got := strings.Join(callsIn(stringsOf(t, []byte(source))), " "); got != "pg_one two three pg_stat_x" {
		t.Errorf("found %q", got)
	}
}
