package stale

import (
	"testing"

	"github.com/walrelay/walrelay/internal/base/problem"
)

// The file's key accept refuses an id by its class.
func TestEveryMarkHasHappened(t *testing.T) {
	for kind := range kindCount {
		if id := kind.ID(); kind != Due && id.Class() != problem.Happened {
			t.Errorf("add %q to the class Happened in package problem", id)
		}
	}
}
