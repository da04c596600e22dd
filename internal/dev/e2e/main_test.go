package e2e

import (
	"cmp"
	"fmt"
	"os"
	"runtime"
	"runtime/debug"
	"testing"

	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/internal/relay"
)

// speedup shortens the connectors' intervals, so a test waits one second for a catalog poll instead of five. A
// higher value would be slower, because all tests' polls together saturate a core. Set the variable to 1 for
// production intervals.
const speedup = "5"

// childGC is GOGC for the programs that tests start. Most are short-lived and have a small heap, which they would
// collect many times. A test that measures memory calls useProductionGC.
const childGC = "200"

func TestMain(m *testing.M) {
	for name, value := range map[string]string{relay.SpeedupEnv: speedup, "GOGC": childGC} {
		if err := os.Setenv(name, cmp.Or(os.Getenv(name), value)); err != nil {
			fmt.Fprintln(os.Stderr, "e2e:", err)
			os.Exit(1)
		}
	}
	debug.SetGCPercent(300) // kfake and the clients that read topics make much garbage; connectors do not inherit this
	harness.EnableBackgroundWAL()
	os.Exit(harness.Main(m))
}

// writeHeavy is the semaphore of limitWriteHeavy.
var writeHeavy = make(chan struct{}, runtime.GOMAXPROCS(0)+1)

// limitWriteHeavy limits how many tests run at once that keep writing until a check has finished. Each needs about
// half a core. On an overloaded machine the check takes longer, so more is written, which slows the check further.
func limitWriteHeavy(t *testing.T) {
	writeHeavy <- struct{}{}
	t.Cleanup(func() { <-writeHeavy })
}
