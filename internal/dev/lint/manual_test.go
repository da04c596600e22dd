package lint_test

import (
	"cmp"
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// guide is the path from the README to production, in the order of reading.
var guide = []string{
	"README.md", "docs/guide/outbox.md", "docs/guide/tables.md", "docs/guide/how-it-works.md", productionPage, limitsPage,
}

const (
	indexPage      = "docs/README.md"
	productionPage = "docs/guide/production.md"
	limitsPage     = "docs/reference/limits.md"
)

// linkedFiles returns the files to which a page links, as paths from the repository's root.
func linkedFiles(pages map[string][]string, from string) (files []string) {
	for _, link := range markdownLink.FindAllStringSubmatch(strings.Join(pages[from], "\n"), -1) {
		if file, _, _ := strings.Cut(link[1], "#"); file != "" && !strings.Contains(file, ":") {
			files = append(files, path.Join(path.Dir(from), file))
		}
	}
	return files
}

// linksTo reports whether a page has a link to a file.
func linksTo(pages map[string][]string, from, to string) bool {
	return slices.Contains(linkedFiles(pages, from), to)
}

func TestTheGuideIsOnePath(t *testing.T) {
	pages := mustReadMarkdown(t, os.DirFS(mustRoot(t)))
	for i, name := range guide[1:] {
		if !linksTo(pages, guide[i], name) {
			t.Errorf("%s does not lead to the next page, %s", guide[i], name)
		}
	}
}

func TestThePageOfLimitsLeadsToTheLimitsOfEachSubject(t *testing.T) {
	pages, lists := mustReadMarkdown(t, os.DirFS(mustRoot(t))), 0
	for name, lines := range pages {
		if !strings.HasPrefix(name, "docs/") || name == limitsPage {
			continue
		}
		headings := headingAnchors(lines)
		if headings["limits"] {
			if lists++; !linksTo(pages, limitsPage, name) {
				t.Errorf("%s does not link to %s, which has limits", limitsPage, name)
			}
		}
		if headings["edge-cases"] {
			t.Errorf(`%s has a list of edge cases; they belong in a message, or under "Limits"`, name)
		}
	}
	if lists == 0 {
		t.Error(`no page has the heading "Limits": was it renamed?`)
	}
}

// isForContributors reports whether a file is internal, or a design note. checkpoint/FORMAT.md is neither.
func isForContributors(file string) bool {
	folder, _, _ := strings.Cut(file, "/")
	return folder == "internal" ||
		slices.Contains([]string{"DESIGN.md", "LIMITS.md", "FUNCTIONS.md"}, path.Base(file))
}

func TestTheManualLinksToNothingInternalAndToNoDesignNote(t *testing.T) {
	pages := mustReadMarkdown(t, os.DirFS(mustRoot(t)))
	for name := range pages {
		for _, file := range linkedFiles(pages, name) {
			if strings.HasPrefix(name, "docs/") && isForContributors(file) {
				t.Errorf("%s links to %s; say on the page what a user needs of it", name, file)
			}
		}
	}
}

func TestLinksForContributorsAreFound(t *testing.T) {
	pages := map[string][]string{"docs/how-to/a.md": {
		"[x](../../internal/relay/loop.go) [x](../../internal) [x](../../DESIGN.md#invariants)",
		"[x](../../snapshot/DESIGN.md) [x](../../checkpoint/FORMAT.md) [x](../reference/limits.md) [x](#limits)",
		"[x](https://example.org/internal/DESIGN.md)",
	}}
	got := slices.DeleteFunc(linkedFiles(pages, "docs/how-to/a.md"), func(file string) bool {
		return !isForContributors(file)
	})
	if want := []string{"internal/relay/loop.go", "internal", "DESIGN.md", "snapshot/DESIGN.md"}; !slices.Equal(got, want) {
		t.Errorf("got  %q\nwant %q", got, want)
	}
}

func TestEveryPageIsListed(t *testing.T) {
	pages := mustReadMarkdown(t, os.DirFS(mustRoot(t)))
	for name := range pages {
		index := indexPage
		switch {
		case !strings.HasPrefix(name, "docs/"):
			continue
		case name == indexPage:
			index = "README.md"
		}
		if !linksTo(pages, index, name) {
			t.Errorf("%s does not link to %s", index, name)
		}
	}
}

func TestATaskPageBeginsWithWhenItIsNeeded(t *testing.T) {
	found := 0
	for name, lines := range mustReadMarkdown(t, os.DirFS(mustRoot(t))) {
		if path.Dir(name) != "docs/how-to" {
			continue
		}
		if found++; len(lines) < 3 || !strings.HasPrefix(lines[2], "Use this page ") {
			t.Errorf(`%s must begin with "Use this page", and say when`, name)
		}
	}
	if found == 0 {
		t.Error("no task page was found: does the folder still exist?")
	}
}

func TestTheIndexHasTheTermsThatPeopleSearchFor(t *testing.T) {
	index := strings.Join(mustReadMarkdown(t, os.DirFS(mustRoot(t)))[indexPage], "\n")
	for _, term := range []string{
		"change data capture", "high availability", "incremental snapshot", "backfill", "schema evolution", "SMT", "DLQ",
		"PII", "GDPR", "permission", "uninstall",
	} {
		if !regexp.MustCompile(`(?m)^\|[^|]*` + term + `[^|]*\| .*\]\(`).MatchString(index) {
			t.Errorf("%s has no row that leads from %q to a page", indexPage, term)
		}
	}
}

// alertRule matches the name, the optional duration and the severity of a rule.
var alertRule = regexp.MustCompile(`(?s)- alert: (\w+)\n.*?(?:\n +for: (\w+))?\n +labels:\s+\{?severity: (\w+)`)

func TestTheRunbooksTableHasEveryAlert(t *testing.T) {
	root := os.DirFS(mustRoot(t))
	runbook := strings.Join(mustReadMarkdown(t, root)["docs/runbook.md"], "\n")
	var rules [][]string
	for _, name := range []string{"deploy/alerts/walrelay.yaml", "deploy/alerts/walrelay-outbox.yaml"} {
		text, err := fs.ReadFile(root, name)
		if err != nil {
			t.Fatal(err)
		}
		rules = append(rules, alertRule.FindAllStringSubmatch(string(text), -1)...)
	}
	for _, rule := range rules {
		name, duration, severity := rule[1], cmp.Or(rule[2], "0s"), rule[3]
		if !regexp.MustCompile(`(?m)^\| \[` + name + `\]\S+ \| ` + severity + ` \| .* \| ` + duration + ` \|$`).MatchString(runbook) {
			t.Errorf("the runbook's table lacks %s, with the severity %s and the duration %s", name, severity, duration)
		}
	}
	if rows := strings.Count(runbook, "\n| [Walrelay"); rows != len(rules) || rows == 0 {
		t.Errorf("the table has %d rows, and there are %d rules", rows, len(rules))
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
	data, err := fs.ReadFile(os.DirFS(mustRoot(t)), productionPage)
	if err != nil {
		t.Fatal(err)
	}
	text, _, _ := strings.Cut(string(data), "\n## Optional")
	commands := 0
	for _, block := range regexp.MustCompile("(?s)```(?:sh|sql)\n(.*?)```").FindAllStringSubmatch(text, -1) {
		commands += len(regexp.MustCompile(`[^\\]\n|&&|; | \| `).FindAllString(block[1], -1))
	}
	if commands == 0 || commands > maxCommands {
		t.Errorf("the guide has %d commands, limit is %d", commands, maxCommands)
	}
}
