// Package wording helps to write messages for people. It shortens and groups lists, formats quantities, breaks long
// lines, and finds the name that was probably meant.
package wording

import (
	"fmt"
	"math"
	"strings"
	"time"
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
	// Only the last three rows of the table are kept, because p is a user's text of any length.
	row, last, beforeLast := make([]int, len(n)+1), make([]int, len(n)+1), make([]int, len(n)+1)
	for i := range len(p) + 1 {
		row, last, beforeLast = beforeLast, row, last
		for j := range row {
			switch {
			case i == 0:
				row[j] = j
			case globs && p[i-1] == '*':
				row[j] = last[j]
				if j > 0 {
					row[j] = min(row[j], row[j-1])
				}
			case j == 0:
				row[j] = last[j] + 1
			default:
				change := 1
				if p[i-1] == n[j-1] || globs && p[i-1] == '?' {
					change = 0
				}
				row[j] = min(last[j]+1, row[j-1]+1, last[j-1]+change)
				if i > 1 && j > 1 && p[i-1] == n[j-2] && p[i-2] == n[j-1] {
					row[j] = min(row[j], beforeLast[j-2]+1)
				}
			}
		}
	}
	return row[len(n)]
}

// GroupBy returns the items that have the same key, in the order of their first members.
func GroupBy[T any](items []T, key func(T) string) (groups [][]T) {
	indexes := map[string]int{}
	for _, item := range items {
		k := key(item)
		if _, known := indexes[k]; !known {
			indexes[k], groups = len(groups), append(groups, nil)
		}
		groups[indexes[k]] = append(groups[indexes[k]], item)
	}
	return groups
}

// Duration formats d with about two significant digits.
func Duration(d time.Duration) string {
	switch {
	case d < 10*time.Second:
		return fmt.Sprintf("%.1f s", d.Seconds())
	case d < 2*time.Minute:
		return fmt.Sprintf("%.0f s", d.Seconds())
	case d < 2*time.Hour:
		return fmt.Sprintf("%.0f min", d.Minutes())
	case d < 48*time.Hour:
		return fmt.Sprintf("%.1f h", d.Hours())
	}
	return fmt.Sprintf("%.1f days", d.Hours()/24)
}

// Bytes formats a byte count with up to four significant digits.
func Bytes(n int64) string {
	v := float64(n)
	for _, unit := range []string{"B", "KiB", "MiB", "GiB"} {
		if math.Abs(v) < 1024 {
			return fmt.Sprintf("%.4g %s", v, unit)
		}
		v /= 1024
	}
	return fmt.Sprintf("%.4g TiB", v)
}
