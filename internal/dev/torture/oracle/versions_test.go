package oracle

import (
	"strings"
	"testing"
)

func TestEachKeysVersionsMustGrow(t *testing.T) {
	for versions, rules := range map[string]string{
		"2 1 3 4 5 6": "[]", "1 2 3 4 3 6": "[version]", "9 2 3 4 5 6": "[version]", "1 2 3 4 5": "[version]",
	} {
		e := correct()
		e.Format.Versions = true
		for i, version := range strings.Fields(versions) {
			e.Log.Records[i].Headers["version"] = version
		}
		expectRules(t, versions, e, rules)
	}
}
