package config

import (
	"fmt"
	"slices"
)

// fitDefaults replaces the few defaults that would contradict another key of the file. has reports whether the file has
// the key at path.
func (c *Config) fitDefaults(has func(path string) bool) {
	if c.Source.Mode == ModePolling { // it reads no tables, and validation refuses these keys in its file
		c.Source.Secrets, c.Source.TOAST = SecretsSend, TOASTOmit
		c.Format.Oversize, c.Audit.Enabled = OversizeDeadLetter, false
	}
	// Without lookups, compaction would remove the only record that has a large value.
	if c.Source.TOAST != TOASTLookup && !has("topics.compact-after") {
		c.Topics.CompactAfter = 0
	}
	stopsAtLargeRows := c.DeadLetter.OnError == OnErrorStop || !slices.Contains(c.DeadLetter.On, "oversize")
	if stopsAtLargeRows && !has("format.oversize") {
		c.Format.Oversize = OversizeDeadLetter
	}
	for i := range c.Outbox {
		o := &c.Outbox[i]
		o.BinaryKeyImplied = !has(fmt.Sprintf("outbox[%d].binary-key", i))
		if c.Format.EncodesEventKeys() && o.BinaryKeyImplied {
			o.BinaryKey = false
		}
	}
}
