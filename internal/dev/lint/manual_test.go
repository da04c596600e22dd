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

// maxGuideWords keeps the guide at about 7,000 words, including its code.
const maxGuideWords = 7500

// guide is the path from the README to production, in the order of reading.
var guide = []string{
	"README.md", "docs/guide/outbox.md", "docs/guide/tables.md", "docs/guide/how-it-works.md", "docs/guide/install.md",
	"docs/guide/production.md", "docs/guide/migrations.md", "docs/runbook.md", limitsPage,
}

const limitsPage = "docs/reference/limits.md"

var (
	notShown = regexp.MustCompile("(?s)<!--.*?-->|```\\w*")
	word     = regexp.MustCompile(`\S*[\pL\pN]\S*`)
)

// linksTo reports whether a page has a link to a file.
func linksTo(pages map[string][]string, from, to string) bool {
	links := markdownLink.FindAllStringSubmatch(strings.Join(pages[from], "\n"), -1)
	return slices.ContainsFunc(links, func(link []string) bool {
		file, _, _ := strings.Cut(link[1], "#")
		return path.Join(path.Dir(from), file) == to
	})
}

func TestTheGuideIsOnePathThatFitsAnAfternoon(t *testing.T) {
	root := os.DirFS(mustRoot(t))
	pages, total := mustReadMarkdown(t, root), 0
	for i, name := range guide {
		data, err := fs.ReadFile(root, name)
		if err != nil {
			t.Fatal(err)
		}
		text, _, _ := strings.Cut(string(data), "\n# Other alerts and errors\n") // the rest of the runbook is reference
		n := len(word.FindAllString(notShown.ReplaceAllString(text, ""), -1))
		t.Logf("%s has %d words", name, n)
		total += n
		if i > 0 && !linksTo(pages, guide[i-1], name) {
			t.Errorf("%s does not lead to the next page, %s", guide[i-1], name)
		}
	}
	t.Logf("the guide has %d words", total)
	if total > maxGuideWords {
		t.Errorf("the guide has %d words, limit is %d; move a topic to the reference", total, maxGuideWords)
	}
	for name := range pages {
		if path.Dir(name) == "docs/guide" && !slices.Contains(guide, name) {
			t.Errorf("%s is not on the guide's path", name)
		}
	}
}

func TestEveryListOfLimitsBelongsToAClass(t *testing.T) {
	pages, lists := mustReadMarkdown(t, os.DirFS(mustRoot(t))), 0
	for name, lines := range pages {
		if slices.Contains(lines, "| case | effect | remedy |") {
			if lists++; !linksTo(pages, limitsPage, name) {
				t.Errorf("no class of %s links to the cases in %s", limitsPage, name)
			}
		}
		if strings.HasPrefix(name, "docs/") && headingAnchors(lines)["edge-cases"] {
			t.Errorf("%s has a list of edge cases; they are rows of its table of limits", name)
		}
	}
	if lists == 0 {
		t.Error("no list was found: does the table's header still match?")
	}
}

// forwardingPages only lead to other pages. They exist because a release prints their addresses.
var forwardingPages = []string{"docs/frameworks.md", "docs/schema-registry.md", "docs/troubleshooting.md"}

func TestEveryPageIsListed(t *testing.T) {
	pages := mustReadMarkdown(t, os.DirFS(mustRoot(t)))
	for name := range pages {
		index := "docs/README.md"
		if name == index || slices.Contains(guide, name) {
			index = "README.md"
		}
		if strings.HasPrefix(name, "docs/") && !linksTo(pages, index, name) && !slices.Contains(forwardingPages, name) {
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
				t.Errorf("%s names %s, which does not exist; docs/README.md lists the pages", name, link)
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

func TestTheGuideReachesProductionInFewCommands(t *testing.T) {
	const maxCommands = 15
	var text string
	for _, name := range []string{"docs/guide/install.md", "docs/guide/production.md"} {
		data, err := fs.ReadFile(os.DirFS(mustRoot(t)), name)
		if err != nil {
			t.Fatal(err)
		}
		text += string(data)
	}
	text, _, _ = strings.Cut(text, "\n## Optional")
	commands := 0
	for _, block := range regexp.MustCompile("(?s)```(?:sh|sql)\n(.*?)```").FindAllStringSubmatch(text, -1) {
		commands += len(regexp.MustCompile(`[^\\]\n|&&|; | \| `).FindAllString(block[1], -1))
	}
	if commands == 0 || commands > maxCommands {
		t.Errorf("the guide has %d commands, limit is %d", commands, maxCommands)
	}
}
