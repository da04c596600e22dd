package connector

import "github.com/walrelay/walrelay/internal/base/glob"

// What is done to a row that was delivered (outbox[].after).
const (
	AfterKeep   = "keep" // nothing
	AfterMark   = "mark"
	AfterDelete = "delete"
)

// AfterPolicies maps outbox entries ("schema.table", or a pattern) to AfterKeep, Mark or AfterDelete. It is empty if
// all are AfterKeep.
type AfterPolicies map[string]string

// Of returns what happens to the delivered rows of an entry. The default is AfterKeep.
func (p AfterPolicies) Of(entry string) string {
	if policy, ok := glob.Lookup(p, entry); ok {
		return policy
	}
	return AfterKeep
}
