package main

import (
	"fmt"
	"go/ast"
	"regexp"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/config"
)

// advisedSetting finds a key with its value, such as "set source.keyless: inserts" or "set after: keep".
var advisedSetting = regexp.MustCompile(`\b(?:(?:outbox\[\]\.|set |or |use )(after|snapshot)|` +
	`((?:source|snapshot|topics|format|kafka|audit|admin)(?:\.[a-z-]+)+)): ([a-z0-9-]+)(?:$|[;,)]|\.$|\. | (?:and|or|in|to|if|for|under|there)\b)`)

// Every setting that a message advises is accepted in a file.
func TestAdvisedSettingsLoad(t *testing.T) {
	n := 0
	eachFile(t, ".go", func(path string, text []byte) {
		if strings.Contains(path, "internal/dev/") {
			return
		}
		ast.Inspect(parse(t, path, text), func(node ast.Node) bool {
			said := literal(node)
			for _, m := range advisedSetting.FindAllStringSubmatch(said, -1) {
				n++
				sections := map[string]string{"source": "dsn: 'postgres://db/shop', ", "kafka": "brokers: ['k:9092'], "}
				file := "name: shop\n"
				if m[1] != "" {
					file += fmt.Sprintf("outbox: [{table: public.outbox, %s: %s}]\n", m[1], m[3])
				} else {
					keys := strings.Split(m[2], ".")
					sections[keys[0]] += strings.Join(keys[1:], ": {") + ": " + m[3] + strings.Repeat("}", len(keys)-2)
				}
				for name, keys := range sections {
					file += name + ": {" + keys + "}\n"
				}
				if _, err := config.Parse([]byte(file), func(string) (string, bool) { return "", false }, nil); err != nil {
					t.Errorf("%s advises %q: %v", path, m[0], err)
				}
			}
			return said == ""
		})
	})
	if n < 40 {
		t.Errorf("only %d settings were found: does the pattern still match?", n)
	}
}
