package quoting

import (
	"fmt"
	"strings"
)

// SQLDo returns the statement that runs a block of PL/pgSQL, whatever names and strings it contains.
func SQLDo(block string) string {
	tag := "$$"
	for i := 0; strings.Contains(block, tag); i++ {
		tag = fmt.Sprintf("$do%d$", i)
	}
	return "DO " + tag + " " + block + " " + tag
}
