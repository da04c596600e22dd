package policy

import (
	"github.com/walrelay/walrelay/internal/capture/stale"
)

// CauseOf returns the cause of the repair that follows a difference, or a doubt that no comparison has ended.
func CauseOf(why stale.Subject) stale.Cause {
	switch why {
	case stale.WhyReplaced:
		return Replaced
	case stale.WhyNewKey, stale.WhySharedKey, stale.WhyKeyAltered:
		return Key
	case stale.WhyRewritten, stale.WhyColumnReused, stale.WhyEnumRenamed, stale.WhyNewType, stale.WhyUnpolledColumn:
		return Rewrite
	case stale.WhyNewName:
		return Topic
	}
	return Gap
}
