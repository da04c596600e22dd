package harness_test

import (
	"testing"

	"github.com/walrelay/walrelay/internal/dev/harness"
)

func TestAPinOverridesTheSwitchOnlyForItsOwnTest(t *testing.T) {
	expect := func(t *testing.T, want int) {
		t.Helper()
		if got := harness.Defaults(t); got != want {
			t.Errorf("set %d, want %d", got, want)
		}
	}
	t.Setenv(harness.DefaultsEnv, "")
	expect(t, 2)
	t.Setenv(harness.DefaultsEnv, "1")
	t.Run("pinned", func(pinned *testing.T) {
		harness.PinDefaults(pinned, 2, "pins are the subject")
		pinned.Run("a/subtest", func(t *testing.T) { expect(t, 2) })
		expect(t, 1)
	})
}

func TestAFileKeepsTheSetThatItNames(t *testing.T) {
	t.Setenv(harness.DefaultsEnv, "1")
	for file, want := range map[string]string{
		"name: a\n":              "defaults: 1\nname: a\n",
		"name: a\ndefaults: 2\n": "name: a\ndefaults: 2\n",
	} {
		if got := harness.WithDefaults(t, file); got != want {
			t.Errorf("%q became %q, want %q", file, got, want)
		}
	}
}
