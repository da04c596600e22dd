package naming

import (
	"strconv"
	"strings"
	"testing"
)

func TestPatternGroupsInTemplates(t *testing.T) {
	for _, tt := range []struct{ match, source, want string }{
		{`tenant_(\d+)\.(.*)`, "{prefix}.$2_v1-$1", "shop.orders_v1-7"},
		{`tenant_7\.orders|x`, "$0", "tenant_7.orders"},
		{`(x)?tenant.*`, "a$1b", "ab"},
		{`tenant_\d`, "a", "no match"},
		{`x|orders`, "a", "no match"},
		{`a)(b`, "a", "unexpected )"},
		{`(.*)`, "$2", "no group $2"},
		{`(.*)`, "$name", "number of a group"},
		{`(.*)`, "{1}", "unknown field"},
	} {
		got := "no match"
		p, err := CompilePattern(tt.match)
		var parsed Template
		if err == nil {
			parsed, err = p.Template(tt.source, "prefix")
		}
		if err != nil {
			if !strings.Contains(err.Error(), tt.want) {
				t.Errorf("%s with %s: %v, want %s", tt.match, tt.source, err, tt.want)
			}
			continue
		}
		if groups := p.Match("tenant_7", "orders"); groups != nil {
			values := map[string]string{"prefix": "shop"}
			for i, g := range groups {
				values[strconv.Itoa(i)] = g
			}
			got = parsed.Expand(values)
		}
		if got != tt.want {
			t.Errorf("%s with %s: %s, want %s", tt.match, tt.source, got, tt.want)
		}
	}
}
