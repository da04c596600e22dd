package harness

import (
	"fmt"
	"os"
	"path"
	"regexp"
	"strconv"
	"sync"
	"testing"
)

// DefaultsEnv names the variable that selects the set of defaults for all tests that do not pin one.
const DefaultsEnv = "WALRELAY_TEST_DEFAULTS"

// pinnedDefaults maps the name of a running test to its set of defaults.
var pinnedDefaults sync.Map

// Defaults returns the value of the key "defaults" for the files of a test. It is the set that init writes, unless
// PinDefaults or DefaultsEnv selects another.
func Defaults(t testing.TB) int {
	t.Helper()
	for name := t.Name(); name != "."; name = path.Dir(name) {
		if set, found := pinnedDefaults.Load(name); found {
			return set.(int)
		}
	}
	text := os.Getenv(DefaultsEnv)
	if text == "" {
		return 2
	}
	set, err := strconv.Atoi(text)
	if err != nil || set < 1 || set > 2 {
		t.Fatalf("%s is %q; use a number from 1 to %d", DefaultsEnv, text, 2)
	}
	return set
}

// PinDefaults gives a test and its subtests one set of defaults. Call it before the test creates its fixture. why names
// the behavior of that set which the test is about.
func PinDefaults(t testing.TB, set int, why string) {
	t.Helper()
	t.Logf("defaults: %d, because %s", set, why)
	pinnedDefaults.Store(t.Name(), set)
	t.Cleanup(func() { pinnedDefaults.Delete(t.Name()) })
}

// EachDefaults runs a parallel subtest for each set of defaults.
func EachDefaults(t *testing.T, test func(t *testing.T)) {
	for set := 1; set <= 2; set++ {
		t.Run(fmt.Sprintf("set-%d", set), func(t *testing.T) {
			t.Parallel()
			PinDefaults(t, set, "the test runs every set")
			test(t)
		})
	}
}

var defaultsKey = regexp.MustCompile(`(?m)^defaults:`)

// WithDefaults adds the test's set of defaults to the text of a configuration file, unless the text names one.
func WithDefaults(t testing.TB, file string) string {
	t.Helper()
	if defaultsKey.MatchString(file) {
		return file
	}
	return fmt.Sprintf("defaults: %d\n%s", Defaults(t), file)
}
