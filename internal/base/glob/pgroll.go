package glob

import "strings"

// OriginalColumn maps a migration tool's temporary copy of a column to the original. pgroll names the replacement
// _pgroll_new_COLUMN, and the column to be dropped _pgroll_del_COLUMN.
func OriginalColumn(column string) string {
	for _, prefix := range []string{"_pgroll_new_", "_pgroll_dup_", "_pgroll_del_"} {
		if original, ok := strings.CutPrefix(column, prefix); ok {
			return original
		}
	}
	return column
}
