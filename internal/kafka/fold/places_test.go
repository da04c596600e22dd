package fold

import (
	"math/rand/v2"
	"slices"
	"testing"
)

func TestRunsHaveEachPlaceInTheirBoundsAndLeaveOutLongGaps(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	for range 1000 {
		places, start, end := Places{}.Add(1, 500), random.Int64N(300), 700+random.Int64N(300)
		var offsets []int64
		for range random.IntN(8) {
			offsets = append(offsets, random.Int64N(1000))
			places.Add(0, offsets[len(offsets)-1])
		}
		runs := places.Runs(0, start, end, 100)
		for _, offset := range offsets {
			covered := slices.ContainsFunc(runs, func(r Run) bool { return r.From <= offset && offset < r.To })
			if covered != (start <= offset && offset < end) {
				t.Fatalf("%v from %d to %d: runs %v", offsets, start, end, runs)
			}
		}
		for i, r := range runs {
			endsAtPlace := r.To == end || slices.Contains(offsets, r.To-1)
			if !endsAtPlace || i > 0 && r.From-runs[i-1].To < 100 {
				t.Fatalf("%v from %d to %d: runs %v", offsets, start, end, runs)
			}
		}
	}
}
