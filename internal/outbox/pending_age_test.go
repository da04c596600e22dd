package outbox

import (
	"math"
	"testing"
)

const hour, noon = 3600.0, 1.8e9

func localRows(now, oldest, newest float64) reading {
	return reading{rows: 2, now: noon + now, oldest: new(noon + oldest), newest: new(noon + newest), local: true}
}

func TestANewRowShowsTheZoneOfItsWriter(t *testing.T) {
	for _, zone := range []float64{0, 9 * hour, -5 * hour, 5.75 * hour} {
		var a ager
		old := zone - 2*hour
		a.age(localRows(0, old, old), []float64{0})
		if got := a.age(localRows(5, old, zone+3), []float64{0}); got != 2*hour+5 {
			t.Errorf("offset %v: the age is %v", zone, got)
		}
		if got := a.age(localRows(10, old, old), []float64{0}); got != 2*hour+10 {
			t.Errorf("offset %v: once the new row is marked, the age is %v", zone, got)
		}
	}
}

func TestTheAgeOfARowThatWasThereAtTheStart(t *testing.T) {
	for name, c := range map[string]struct{ written, database, want float64 }{
		"local time in the east": {9*hour - 600, 9 * hour, 605},
		"local time in the west": {-5*hour - 600, -5 * hour, 605},
		"UTC in the east":        {-600, 9 * hour, 605},
		"UTC in the west":        {-600, -5 * hour, 605},
		"an unknown zone":        {9*hour - 600, 0, 5},
		"-infinity":              {math.Inf(-1), 0, 5},
	} {
		var a ager
		a.age(localRows(0, c.written, c.written), []float64{0, c.database})
		if got := a.age(localRows(5, c.written, c.written), []float64{0, c.database}); got != c.want {
			t.Errorf("%s: the age is %v, want %v", name, got, c.want)
		}
	}
}
