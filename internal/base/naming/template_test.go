package naming

import (
	"strings"
	"testing"
)

func TestExpand(t *testing.T) {
	values := map[string]string{"prefix": "Shop", "schema": "public", "table": "{table}"}
	for source, want := range map[string]string{
		"{prefix}.{schema}.{table}":        "Shop.public.{table}",
		"fixed":                            "fixed",
		"":                                 "",
		"x{schema}{schema}y":               "xpublicpublicy",
		`A\{{prefix|lower|replace:o:\:}\}`: "A{sh:p}",
		"a|b:{missing|default:none}":       "a|b:none",
	} {
		parsed, err := ParseTemplate(source)
		if got := parsed.Expand(values); err != nil || got != want {
			t.Errorf("%q: got %q, %v; want %q", source, got, err, want)
		}
	}
}

func TestApplyDoesNotAllocate(t *testing.T) {
	long := strings.Repeat("x", 100) // too long to be copied to the stack
	funcs := []Func{{Kind: FuncLower}, {Kind: FuncReplace, From: long}, {Kind: FuncDefault, To: "y"}}
	buf := make([]byte, 0, 1024)
	if n := testing.AllocsPerRun(100, func() { buf = ApplyFuncs(append(buf[:0], long...), 0, funcs) }); n != 0 || string(buf) != "y" {
		t.Errorf("got %q with %v allocations", buf, n)
	}
}
