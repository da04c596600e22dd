package scaffold

import (
	"regexp"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/config"
)

func TestEqualSchemasGetARouteThatLoads(t *testing.T) {
	for schemas, want := range map[string]string{
		"tenant_10 tenant_11 tenant_12": `tenant_\d+\.(.*)`,
		"t10 t11 t12":                   `t\d+\.(.*)`,
		"org_ab org_ac org_a1":          `org_[^.]*\.(.*)`,
		"acme beta zeta":                `(public)\..* [^.]*\.(.*)`,
		"${A}\n_1 ${A}\n_2 ${A}\n_3":    "\\$\\{A\\}\n_\\d+\\.(.*)",
		"live archive":                  "",
	} {
		d := Draft{Name: "shop", DSN: "postgres://u@db/shop", Brokers: []string{"kafka:9092"}, Tables: []string{"*.*"}}
		d.tables = []*Table{{Schema: "public", Name: "plans"}}
		for schema := range strings.SplitSeq(schemas, " ") {
			for _, name := range []string{"orders", "users"} {
				d.tables = append(d.tables, &Table{Schema: schema, Name: name, Key: []string{"id"}})
			}
		}
		text := regexp.MustCompile(`(?m)^  # (shared|routes|  - )`).ReplaceAll(d.YAML(), []byte("  $1"))
		c, err := config.Parse(text, func(string) (string, bool) { return "", false }, nil)
		if err != nil {
			t.Fatalf("%q: %v\n%s", schemas, err, text)
		}
		var matches []string
		for _, r := range c.Topics.Routes {
			matches = append(matches, r.Match)
		}
		if got := strings.Join(matches, " "); got != want || (len(d.Remarks()) > 0) != (want != "") {
			t.Errorf("%q: routes %q, want %q; remarks %q", schemas, got, want, d.Remarks())
		}
	}
}
