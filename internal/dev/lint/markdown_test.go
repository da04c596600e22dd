package lint_test

import (
	"fmt"
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
	"unicode/utf8"
)

// maxMarkdownLine keeps diffs readable. Tables and code cannot be wrapped and are exempt.
const maxMarkdownLine = 120

var (
	markdownLink    = regexp.MustCompile(`\]\(([^)\s]+)\)`)
	markdownHeading = regexp.MustCompile(`^#+ +(.*)`)
	markdownCode    = regexp.MustCompile("`[^`]*`")
	notInAnchor     = regexp.MustCompile(`[^\pL\pN _-]`)
)

func TestMarkdownHasShortLinesAndWorkingLinks(t *testing.T) {
	for _, problem := range markdownProblems(t, os.DirFS(mustRoot(t))) {
		t.Error(problem)
	}
}

func TestMarkdownProblemsAreFound(t *testing.T) {
	full := strings.Repeat("ä", maxMarkdownLine)
	got := markdownProblems(t, fstest.MapFS{
		"README.md": {Data: []byte("# Run `pg_upgrade`, then don't wait\n```\n# comment\n```")},
		"docs/a.md": {Data: []byte(strings.Join([]string{
			full + "x",
			"| [x](b.md) |" + full,
			"[x](../README.md#comment) [x](#twice-2)",
			"[x](../README.md#run-pg_upgrade-then-dont-wait) [x](#twice-1) [x](../docs)",
			"[x](https://example.org) `f[T](x)`",
			full, "## Twice", "## Twice",
			"```", "[x](b.md)" + full, "```",
			"", "    " + full,
		}, "\n"))},
	})
	want := []string{
		"docs/a.md:1: line has 121 characters, limit is 120",
		"docs/a.md:2: broken link b.md",
		"docs/a.md:3: broken link #twice-2",
		"docs/a.md:3: broken link ../README.md#comment",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got  %q\nwant %q", got, want)
	}
}

// markdownProblems returns the long lines and broken relative links in all Markdown files, sorted.
func markdownProblems(t *testing.T, root fs.FS) []string {
	t.Helper()
	var problems []string
	pages := mustReadMarkdown(t, root)
	for name, lines := range pages {
		for i, line := range lines {
			at := fmt.Sprintf("%s:%d", name, i+1)
			isTable := strings.HasPrefix(strings.TrimSpace(line), "|")
			if n := utf8.RuneCountInString(line); n > maxMarkdownLine && !isTable {
				problems = append(problems, fmt.Sprintf("%s: line has %d characters, limit is %d", at, n, maxMarkdownLine))
			}
			for _, m := range markdownLink.FindAllStringSubmatch(markdownCode.ReplaceAllString(line, ""), -1) {
				if isURL := strings.Contains(m[1], ":"); !isURL && !linkResolves(root, pages, name, m[1]) {
					problems = append(problems, at+": broken link "+m[1])
				}
			}
		}
	}
	slices.Sort(problems)
	return problems
}

func linkResolves(root fs.FS, pages map[string][]string, from, link string) bool {
	file, anchor, _ := strings.Cut(link, "#")
	target := from
	if file != "" {
		target = path.Join(path.Dir(from), file)
	}
	if anchor != "" {
		return headingAnchors(pages[target])[anchor]
	}
	_, err := fs.Stat(root, target)
	return err == nil
}

// headingAnchors returns the anchors that GitHub generates for a page's headings.
func headingAnchors(lines []string) map[string]bool {
	anchors := map[string]bool{}
	for _, line := range lines {
		if m := markdownHeading.FindStringSubmatch(line); m != nil {
			base := strings.ReplaceAll(notInAnchor.ReplaceAllString(strings.ToLower(m[1]), ""), " ", "-")
			anchor := base
			for n := 1; anchors[anchor]; n++ {
				anchor = fmt.Sprintf("%s-%d", base, n)
			}
			anchors[anchor] = true
		}
	}
	return anchors
}

// mustReadMarkdown returns the prose lines of each Markdown file. It skips hidden directories and build output.
func mustReadMarkdown(t *testing.T, root fs.FS) map[string][]string {
	t.Helper()
	pages := map[string][]string{}
	err := fs.WalkDir(root, ".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil || name == ".":
			return err
		case d.IsDir() && (strings.HasPrefix(d.Name(), ".") || name == "bin" || name == "dist"):
			return fs.SkipDir
		case path.Ext(name) != ".md":
			return nil
		}
		text, err := fs.ReadFile(root, name)
		pages[name] = proseLines(string(text))
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	if pages["README.md"] == nil {
		t.Fatal("README.md not found")
	}
	return pages
}

// proseLines splits text into lines and blanks fenced and indented code, which preserves line numbers.
func proseLines(text string) []string {
	lines := strings.Split(text, "\n")
	fenced := false
	for i, line := range lines {
		fence := strings.HasPrefix(strings.TrimSpace(line), "```")
		if fence {
			fenced = !fenced
		}
		indented := strings.HasPrefix(line, "    ") && (i == 0 || lines[i-1] == "")
		if fence || fenced || indented {
			lines[i] = ""
		}
	}
	return lines
}
