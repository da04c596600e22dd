package config

import (
	"testing"
	"time"
)

func TestAFlagTakesTheDurationsOfTheFileAndOfGo(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"2w": 14 * day, "5min": 5 * time.Minute, "10 s": 10 * time.Second, "7d": 7 * day, "1d36h": 60 * time.Hour,
		"65535d": 65535 * day, "1d0": day, "0": 0, "-0": 0, "1.5h": 90 * time.Minute, "-1s": -time.Second,
	} {
		if got, err := ParseDurationFlag(text); err != nil || got != want {
			t.Errorf("%s: got %v, %v; want %v", text, got, err, want)
		}
	}
	for _, text := range []string{"", "5", "d", "1d5", "-1d", "1d-1h", "1.5d", "65535d2500000h", "soon"} {
		if got, err := ParseDurationFlag(text); err == nil {
			t.Errorf("%q is taken as %v", text, got)
		}
	}
}
