package e2e

import (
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

func TestMain(m *testing.M) {
	if os.Getenv(relay.SpeedupEnv) == "" {
		if err := os.Setenv(relay.SpeedupEnv, speedup); err != nil {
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
