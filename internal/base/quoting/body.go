package quoting

import (
	"fmt"
	"strings"
)

// SQLBody puts the code of a function in dollar quotes, with a tag that the code cannot end.
func SQLBody(code string) string {
	tag := "$$"
	for i := 0; strings.Contains(code+"$", tag); i++ {
		tag = fmt.Sprintf("$f%d$", i)
	}
	return tag + code + tag
}

// SQLDo returns the statement that runs a block of PL/pgSQL, whatever names and strings it contains.
func SQLDo(block string) string { return "DO " + SQLBody(" "+block+" ") }
