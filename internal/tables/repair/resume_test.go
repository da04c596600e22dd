package repair

import (
	"math"
	"testing"

	"github.com/walrelay/walrelay/checkpoint"
)

func TestOnlyATruncateAfterTheCheckpointIsUndelivered(t *testing.T) {
	whole := checkpoint.Position{LSN: 110, CommitLSN: 100}
	cut := checkpoint.Position{LSN: 110, CommitLSN: 120, Cut: checkpoint.Cut{CommitLSN: 120, Changes: 2}}
	for name, c := range map[string]struct {
		truncate checkpoint.Cut
		at       checkpoint.Position
		want     bool
	}{
		"none":                      {at: whole},
		"delivered":                 {truncate: checkpoint.Cut{CommitLSN: 100, Changes: 1}, at: whole},
		"in the next transaction":   {truncate: checkpoint.Cut{CommitLSN: 110, Changes: 1}, at: whole, want: true},
		"in the cut transaction":    {truncate: checkpoint.Cut{CommitLSN: 120, Changes: 3}, at: cut},
		"after the cut transaction": {truncate: checkpoint.Cut{CommitLSN: 130, Changes: 1}, at: cut, want: true},
		"of a whole read":           {truncate: checkpoint.Cut{CommitLSN: 130, Changes: math.MaxUint64}, at: whole},
	} {
		if got := undelivered(c.truncate, c.at); got != c.want {
			t.Errorf("%s: undelivered = %t, want %t", name, got, c.want)
		}
	}
}
