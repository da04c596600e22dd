// Package wording helps to write messages: it shortens lists, and finds the name that was probably meant.
package wording

import (
	"fmt"
	"strings"
)

// List joins the first limit names with commas, and counts the others.
func List(names []string, limit int) string {
	if len(names) <= limit {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(names[:limit], ", "), len(names)-limit)
}

// Distance returns the number of insertions, deletions, replacements and swaps of neighbours that turn p into n. With
// globs, * in p matches anything and ? matches one element.
func Distance[T byte | rune](p, n []T, globs bool) int {
	rows := make([][]int, len(p)+1)
	for i := range rows {
		rows[i] = make([]int, len(n)+1)
		for j := range rows[i] {
			switch {
			case i == 0:
				rows[i][j] = j
			case globs && p[i-1] == '*':
				rows[i][j] = rows[i-1][j]
				if j > 0 {
					rows[i][j] = min(rows[i][j], rows[i][j-1])
				}
			case j == 0:
				rows[i][j] = rows[i-1][j] + 1
			default:
				change := 1
				if p[i-1] == n[j-1] || globs && p[i-1] == '?' {
					change = 0
				}
				rows[i][j] = min(rows[i-1][j]+1, rows[i][j-1]+1, rows[i-1][j-1]+change)
				if i > 1 && j > 1 && p[i-1] == n[j-2] && p[i-2] == n[j-1] {
					rows[i][j] = min(rows[i][j], rows[i-2][j-2]+1)
				}
			}
		}
	}
	return rows[len(p)][len(n)]
}
