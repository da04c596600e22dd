package bindings

import (
	"math"
	"slices"
)

// What align must assume, from the likeliest to the least likely.
const (
	costAddedLater  = 1  // the rows are older than a column
	costNameless    = 2  // a name is that of a column which was dropped unseen
	costUnseenName  = 4  // a column had a name between two looks at the catalog
	costUnseen      = 6  // a column was added, and its table dropped, between two looks
	costUnpublished = 8  // an existing column is generated, or was outside a column list
	costOthersName  = 32 // a column had, unseen, a name of another one
)

// align returns the index in cs for each column of some rows, or -1. Rows have their columns in the order of the
// numbers, without those that were dropped before or added later. It chooses the reading that assumes the least.
func align(names []string, cs columns) []int {
	// cost[i][j] explains names[i:] with cs[j:].
	cost := make([][]int, len(names)+1)
	takes := make([][]bool, len(names)+1)
	for i := len(names); i >= 0; i-- {
		cost[i], takes[i] = make([]int, len(cs)+1), make([]bool, len(cs))
		cost[i][len(cs)] = (len(names) - i) * costUnseen
		isKnown := i < len(names) && cs.find(names[i]) >= 0
		for j, c := range slices.Backward(cs) {
			take, skip := math.MaxInt, costAddedLater
			if i < len(names) {
				take, skip = nameCost(c, names[i], isKnown)+cost[i+1][j+1], costUnpublished
			}
			if c.Dropped {
				skip = 0
			}
			cost[i][j] = min(take, skip+cost[i][j+1])
			takes[i][j] = cost[i][j] == take
		}
	}
	at := slices.Repeat([]int{-1}, len(names))
	for i, j := 0, 0; i < len(names) && j < len(cs); j++ {
		if takes[i][j] {
			at[i] = j
			i++
		}
	}
	return at
}

func nameCost(c column, name string, isKnown bool) int {
	switch {
	case slices.Contains(c.Names, name):
		return 0
	case len(c.Names) == 0:
		return costNameless
	case isKnown:
		return costOthersName
	}
	return costUnseenName
}
