package main

import (
	"slices"
	"testing"

	"github.com/walrelay/walrelay/internal/dev/torture/oracle"
)

func TestTheGapOfALikelyCopyBeginsWithItsCreationUnlessItWasCaptured(t *testing.T) {
	const delivered = 20
	for _, c := range []struct {
		name          string
		created, from int64
	}{
		{"the stream has passed its first rows", 10, 10},
		{"the stream has not reached it", 25, delivered},
		{"it was captured", 0, delivered},
	} {
		w, late := &world{plan: &plan{}, history: history{delivered: delivered}}, &table{created: c.created}
		w.waitedAsCopy(late)
		for stamp := range int64(30) {
			excused := slices.ContainsFunc(late.Allowances, func(a oracle.Allowance) bool {
				return a.Limit == oracle.Gap && a.From < stamp && stamp <= a.To
			})
			if want := stamp > c.from; excused != want {
				t.Errorf("%s: stamp %d is excused: %t, want %t", c.name, stamp, excused, want)
			}
		}
	}
}
