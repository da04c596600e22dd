package postgres

import (
	"fmt"
	"strings"

	"github.com/walrelay/walrelay/internal/base/quoting"
)

// AmongKeys returns the condition for the rows with one of these keys, of which there must be at least one.
func AmongKeys(key []string, keys [][]string) string {
	var columns, rows []string
	for _, name := range key {
		// Unlike a cast to text, concat always gives the text that was read.
		columns = append(columns, "pg_catalog.concat("+quoting.SQLName(name)+")")
	}
	for _, texts := range keys {
		var values []string
		for _, text := range texts {
			values = append(values, quoting.SQLString(text))
		}
		rows = append(rows, "("+strings.Join(values, ", ")+")")
	}
	return fmt.Sprintf("(%s) IN (VALUES %s)", strings.Join(columns, ", "), strings.Join(rows, ", "))
}
