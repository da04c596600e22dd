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
