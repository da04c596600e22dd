package main

import (
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

func TestEveryDurationFlagTakesWhatTheFileTakes(t *testing.T) {
	var found int
	var visit func(*cobra.Command)
	visit = func(cmd *cobra.Command) {
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			if f.Value.Type() != "duration" {
				return
			}
			found++
			for text, want := range map[string]string{"2w": "336h0m0s", "5min": "5m0s", "1.5h": "1h30m0s"} {
				if err := f.Value.Set(text); err != nil || f.Value.String() != want {
					t.Errorf("%s --%s %s: got %s, %v", cmd.Name(), f.Name, text, f.Value, err)
				}
			}
			if f.Value.Set("5") == nil {
				t.Errorf("%s --%s takes a number without a unit", cmd.Name(), f.Name)
			}
		})
		for _, sub := range cmd.Commands() {
			visit(sub)
		}
	}
	if visit(newRootCommand(&app{})); found == 0 {
		t.Error("no flag is a duration")
	}
}
