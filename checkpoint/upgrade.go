package checkpoint

import "strings"

// upgradeState removes the prefixes with which formats 1.13 and 1.14 keep earlier releases from continuing a read.
func upgradeState(s TableState) TableState {
	return TableState(strings.TrimPrefix(strings.TrimPrefix(string(s), "needs-format-1.13:"), "needs-format-1.14:"))
}
