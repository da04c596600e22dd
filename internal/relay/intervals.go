package relay

import (
	"fmt"
	"strconv"
	"time"

	"github.com/walrelay/walrelay/internal/base/testhook"
)

// Intervals sets how often a running connector polls. A zero field means the default.
type Intervals struct {
	Sample  time.Duration // lag, and requests for snapshots; 1 s
	Catalog time.Duration // tables, publications and partitions; 5 s
	Idle    time.Duration // between two checkpoints that carry no records, on average; 2 s
	Anchor  time.Duration // position of the anchor slot; 2 s

	CatalogHold testhook.PollHold // only tests set it
}

// SpeedupEnv is the environment variable whose value main passes to Speedup. Tests set it: most
// of their time would otherwise be spent waiting for the next interval.
const SpeedupEnv = "WALRELAY_TEST_SPEEDUP"

// Speedup returns the default intervals, divided by the factor that text holds; an empty text means 1.
func Speedup(text string) (Intervals, error) {
	factor := 1
	if text != "" {
		var err error
		if factor, err = strconv.Atoi(text); err != nil || factor < 1 || factor > 100 {
			return Intervals{}, fmt.Errorf("parse %s %q: want a whole number from 1 to 100", SpeedupEnv, text)
		}
	}
	by := time.Duration(factor)
	return Intervals{
		Sample: sampleInterval / by, Catalog: catalogInterval / by,
		Idle: idleInterval / by, Anchor: anchorInterval / by,
	}, nil
}

func (i Intervals) withDefaults() Intervals {
	for _, f := range []struct {
		value    *time.Duration
		standard time.Duration
	}{
		{&i.Sample, sampleInterval}, {&i.Catalog, catalogInterval},
		{&i.Idle, idleInterval}, {&i.Anchor, anchorInterval},
	} {
		if *f.value == 0 {
			*f.value = f.standard
		}
	}
	return i
}

const (
	sampleInterval  = time.Second
	catalogInterval = 5 * time.Second
	anchorInterval  = 2 * time.Second
	// idleInterval is how often the position advances without records, such as for the WAL of other databases.
	idleInterval = 2 * time.Second
)
