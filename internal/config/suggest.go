package config

import (
	"strings"

	"github.com/walrelay/walrelay/internal/base/wording"
)

// closest returns the choice that s most likely means: one that differs only in case, in _ for -, or by a few
// letters. It returns false on a tie.
func closest(s string, choices []string) (string, bool) {
	plain := strings.ReplaceAll(strings.ToLower(s), "_", "-")
	best, bestAt, tie := 0, -1, false
	for i, c := range choices {
		if c == plain {
			return c, true
		}
		n := wording.Distance([]byte(plain), []byte(c), false)
		switch {
		case bestAt < 0 || n < best:
			best, bestAt, tie = n, i, false
		case n == best:
			tie = true
		}
	}
	// Allow one edit per three letters: max-dely matches max-delay, but mode does not match name.
	if bestAt < 0 || tie || best > max(1, len(plain)/3) {
		return "", false
	}
	return choices[bestAt], true
}
