package deploy

import (
	"encoding/json"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// rulesFile has the keys of a Prometheus rules file that we use.
type rulesFile struct {
	Groups []struct {
		Name  string
		Rules []struct {
			Alert, Expr, For    string
			Labels, Annotations map[string]string
		}
	}
}

// dashboard holds the parts of the Grafana dashboard that the tests check.
type dashboard struct {
	ID         any    `json:"id"`
	UID        string `json:"uid"`
	Templating struct {
		List []struct{ Name, Type, Query any }
	}
	Panels []struct {
		Title      string
		Datasource datasource
		Targets    []struct {
			Datasource datasource
			Expr       string
		}
	}
}

type datasource struct{ Type, UID string }

func mustRules(t *testing.T) map[string]rulesFile {
	t.Helper()
	paths, err := filepath.Glob("alerts/*.yaml")
	if err != nil || len(paths) == 0 {
		t.Fatalf("no rules (%v)", err)
	}
	files := map[string]rulesFile{}
	for _, path := range paths {
		var file rulesFile
		mustDecode(t, path, &file)
		files[path] = file
	}
	return files
}

func mustDashboard(t *testing.T) dashboard {
	t.Helper()
	var d dashboard
	if err := json.Unmarshal([]byte(mustRead(t, "grafana/walrelay.json")), &d); err != nil {
		t.Fatal(err)
	}
	return d
}

// source holds the metrics and all string literals found in the program's files.
type source struct{ metrics, literals map[string]bool }

func mustSource(t *testing.T) source {
	t.Helper()
	s := source{map[string]bool{}, map[string]bool{}}
	for _, dir := range []string{"../checkpoint", "../cmd", "../internal", "../replication", "../router", "../snapshot"} {
		err := filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
			if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
				return err
			}
			file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
			if err == nil {
				ast.Inspect(file, s.add)
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	if len(s.metrics) < 15 {
		t.Fatalf("only %d metrics were found: are they defined in another way now?", len(s.metrics))
	}
	return s
}

// add notes a literal, and a metric: the Name of some prometheus.…Opts, or the first argument before its help text.
func (s source) add(node ast.Node) bool {
	switch node := node.(type) {
	case *ast.BasicLit:
		if text, err := strconv.Unquote(node.Value); err == nil {
			s.literals[text] = true
		}
	case *ast.KeyValueExpr:
		if key, ok := node.Key.(*ast.Ident); ok && key.Name == "Name" {
			s.addMetric(node.Value)
		}
	case *ast.CallExpr:
		if len(node.Args) >= 2 && len(node.Args) <= 4 { // 3: with a function for its value; 4: prometheus.NewDesc
			if _, ok := node.Args[1].(*ast.BasicLit); ok {
				s.addMetric(node.Args[0])
			}
		}
	}
	return true
}

func (s source) addMetric(name ast.Expr) {
	if literal, ok := name.(*ast.BasicLit); ok {
		if text, err := strconv.Unquote(literal.Value); err == nil && strings.HasPrefix(text, "walrelay_") {
			s.metrics[text] = true
		}
	}
}

var (
	metricName = regexp.MustCompile(`\bwalrelay_[a-z0-9_]+`)
	selector   = regexp.MustCompile(`\b([a-z_]+)(?:=~?|!=|!~)"([^"]*)"`)
)

// check reports anything that a query uses but the program does not provide.
func (s source) check(t *testing.T, where, query string) {
	t.Helper()
	names := metricName.FindAllString(query, -1)
	if len(names) == 0 {
		t.Errorf("%s asks for no metric of walrelay: %s", where, query)
	}
	for _, name := range names {
		if !s.metrics[name] && !s.metrics[regexp.MustCompile(`_(bucket|sum|count)$`).ReplaceAllString(name, "")] {
			t.Errorf("%s: there is no metric %s", where, name)
		}
	}
	for _, m := range selector.FindAllStringSubmatch(query, -1) {
		if strings.HasPrefix(m[2], "$") { // a variable of the dashboard, over labels of the scrape
			continue
		}
		for _, text := range append(strings.Split(m[2], "|"), m[1]) {
			if !s.literals[text] {
				t.Errorf("%s: %s: %q is nowhere in the program", where, m[0], text)
			}
		}
	}
}

func TestMetricsExist(t *testing.T) {
	s := mustSource(t)
	for path, file := range mustRules(t) {
		for _, group := range file.Groups {
			for _, rule := range group.Rules {
				s.check(t, path+": "+rule.Alert, rule.Expr)
			}
		}
	}
	for _, panel := range mustDashboard(t).Panels {
		for _, target := range panel.Targets {
			s.check(t, "panel "+panel.Title, target.Expr)
		}
	}
}

// A dashboard with an id, or a data source of its own, can be imported by its author alone.
func TestDashboardImportsAnywhere(t *testing.T) {
	d := mustDashboard(t)
	if d.ID != nil || d.UID != "" {
		t.Errorf("the dashboard has the id %v and uid %q of some Grafana: leave them out", d.ID, d.UID)
	}
	if v := d.Templating.List[0]; v.Name != "datasource" || v.Type != "datasource" || v.Query != "prometheus" {
		t.Errorf("the first variable is %v, and not the data source", v)
	}
	want := datasource{"prometheus", "${datasource}"}
	for _, panel := range d.Panels {
		if panel.Datasource != want {
			t.Errorf("panel %s has the data source %v", panel.Title, panel.Datasource)
		}
		for _, target := range panel.Targets {
			if target.Datasource != want {
				t.Errorf("a query of panel %s has the data source %v", panel.Title, target.Datasource)
			}
		}
	}
}

// Each alert leads to its section of the runbook, has a test, and no section is about an alert that is gone.
func TestAlertsAreInTheRunbook(t *testing.T) {
	sections := map[string]bool{}
	for _, m := range regexp.MustCompile(`(?m)^## (Walrelay\w+)$`).FindAllStringSubmatch(mustRead(t, "../docs/runbook.md"), -1) {
		sections[m[1]] = true
	}
	tests := mustRead(t, "alerts/test/walrelay.yaml")
	alerts := map[string]bool{}
	for path, file := range mustRules(t) {
		if !strings.Contains(tests, "../"+filepath.Base(path)) {
			t.Errorf("the tests of the rules do not load %s", path)
		}
		for _, group := range file.Groups {
			for _, rule := range group.Rules {
				alerts[rule.Alert] = true
				link := "https://github.com/walrelay/walrelay/blob/main/docs/runbook.md#" + strings.ToLower(rule.Alert)
				if got := rule.Annotations["runbook_url"]; got != link {
					t.Errorf("%s leads to %q, want %q", rule.Alert, got, link)
				}
				if rule.Annotations["summary"] == "" || rule.Annotations["description"] == "" || rule.Labels["severity"] == "" {
					t.Errorf("%s lacks a summary, a description or a severity", rule.Alert)
				}
				if !regexp.MustCompile(`alertname: ` + rule.Alert + `\n\s+exp_alerts:`).MatchString(tests) {
					t.Errorf("no test shows %s firing", rule.Alert)
				}
			}
		}
	}
	if !maps.Equal(alerts, sections) {
		t.Errorf("alerts are %v\nsections of the runbook are %v", slices.Sorted(maps.Keys(alerts)), slices.Sorted(maps.Keys(sections)))
	}
}
