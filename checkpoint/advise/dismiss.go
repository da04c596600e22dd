package advise

import (
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/base/quoting"
)

// Dismiss returns the command that ends a table's stored warnings with an id, or everyone's if table is empty.
func Dismiss(id problem.ID, table string) string {
	command := "walrelay dismiss -c FILE " + string(id)
	if table == "" {
		return command
	}
	return command + " --table " + quoting.Shell(table)
}
