package wording

import (
	"strings"
	"testing"
)

func TestSQLBreaksNoStringNameOrComment(t *testing.T) {
	for _, part := range []string{
		`'a, ''b; c'`, `E'a \' b; \\'`, `x(E'\' a')`, `"it's; a"."b "" c"`, "'a \n  b'", `U&"a \+00000A b"`, `'-- a b'`,
	} {
		sql := "SELECT" + strings.Repeat(" "+part+",", 50) + " 1"
		const comment = "-- it's a comment; a long one\n"
		got := WrapSQL(comment + sql)
		if strings.Count(got, part) != 50 || OneLine(strings.TrimPrefix(got, comment)) != sql {
			t.Errorf("%s has changed:\n%s", part, got)
		}
		for line := range strings.Lines(got) {
			if len(line) > LineWidth {
				t.Errorf("too long: %s", line)
			}
		}
	}
}

func TestTextBreaksAfterAClause(t *testing.T) {
	const first, second = "choose what the disk of this server can hold,", "then run SELECT pg_reload_conf()\n\n  - a"
	if got := Wrap(first+" "+second, 60); got != first+"\n  "+second {
		t.Error(got)
	}
}
