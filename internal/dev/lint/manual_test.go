package lint_test

import (
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// The limits are in words as wc -w counts them, so with code and the bars of tables.
const (
	maxReadmeWords    = 900 // before its list of pages
	maxChecklistWords = 600 // one page
)

func TestTheManualIsShortEnoughToFinish(t *testing.T) {
	root := os.DirFS(mustRoot(t))
	read := func(name string) string {
		text, err := fs.ReadFile(root, name)
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	limit := func(what, text string, most int) {
		n := len(strings.Fields(text))
		t.Logf("%s has %d of %d words", what, n, most)
		if n > most {
			t.Errorf("%s has %d words, limit is %d; shorten it, or move what is for look-up to docs/reference", what, n, most)
		}
	}
	for name, lines := range mustReadMarkdown(t, root) {
		if !strings.HasPrefix(name, "docs/") {
			continue
		}
		if headingAnchors(lines)["edge-cases"] {
			t.Errorf("%s has a list of edge cases; they are rows of docs/reference/limits.md", name)
		}
	}
	start, _, _ := strings.Cut(read("README.md"), "\n## Documentation\n")
	limit("README.md before its list of pages", start, maxReadmeWords)
	limit("docs/production.md", read("docs/production.md"), maxChecklistWords)
}

// forwardingPages only lead to other pages. They exist because a release prints their addresses.
var forwardingPages = []string{"docs/frameworks.md", "docs/schema-registry.md", "docs/troubleshooting.md"}

func TestEveryPageIsListed(t *testing.T) {
	pages := mustReadMarkdown(t, os.DirFS(mustRoot(t)))
	for name := range pages {
		index, link := "README.md", name
		if below, ok := strings.CutPrefix(name, "docs/reference/"); ok && below != "README.md" {
			index, link = "docs/reference/README.md", below
		}
		listed := strings.Contains(strings.Join(pages[index], "\n"), "]("+link+")")
		if strings.HasPrefix(name, "docs/") && !listed && !slices.Contains(forwardingPages, name) {
			t.Errorf("%s does not link to %s", index, name)
		}
	}
}

// Installed binaries, alert rules and status pages cannot be corrected, so what a release prints stays valid.
func TestAddressesThatReleasesPrintStillWork(t *testing.T) {
	root := os.DirFS(mustRoot(t))
	pages := mustReadMarkdown(t, root)
	list, err := os.ReadFile("testdata/released-links.txt")
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(list)) {
		if link := strings.TrimSpace(line); !strings.HasPrefix(link, "#") && !linkResolves(root, pages, "README.md", link) {
			t.Errorf("a release prints %s; keep that page and heading", link)
		}
	}
}

var manualAddress = regexp.MustCompile(`\bdocs/[\w/-]+\.md(?:#[\w-]+)?`)

// This covers messages, alerts and comments. The status page's own test covers the anchors that it appends.
func TestAddressesInTheSourceWork(t *testing.T) {
	root := os.DirFS(mustRoot(t))
	pages, found := mustReadMarkdown(t, root), 0
	err := fs.WalkDir(root, ".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && slices.Contains([]string{".git", "bin", "dist", "internal/dev/lint"}, name):
			return fs.SkipDir
		case !slices.Contains([]string{".go", ".html", ".js", ".json", ".tpl", ".txt", ".yaml", ".yml"}, path.Ext(name)) &&
			name != "Makefile":
			return nil
		}
		text, err := fs.ReadFile(root, name)
		for _, link := range manualAddress.FindAllString(string(text), -1) {
			if found++; !linkResolves(root, pages, "README.md", link) {
				t.Errorf("%s names %s, which does not exist; README.md lists the pages", name, link)
			}
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	if found < 50 {
		t.Errorf("only %d addresses were found: does the pattern still match?", found)
	}
}
