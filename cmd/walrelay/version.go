package main

import (
	"fmt"
	"runtime/debug"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/spf13/cobra"
)

// version is the release's number. It stands in the source, so that every build knows it, also one without git. It
// equals the first section of CHANGELOG.md. A packager may override it: -ldflags "-X main.version=v1.2.3".
var version = "v0.12.0"

func newVersionCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "version",
		Short: "Print the release's number, and how the binary was built",
		Args:  cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			info, _ := debug.ReadBuildInfo()
			if _, err := fmt.Fprintln(cmd.OutOrStdout(), versionLine(version, info)); err != nil {
				return fmt.Errorf("print version: %w", err)
			}
			return nil
		},
	}
}

// addVersionFlag makes --version print the same as the version command.
func addVersionFlag(root *cobra.Command) {
	asked, help := root.Flags().Bool("version", false, "print the release's number"), root.RunE
	root.RunE = func(cmd *cobra.Command, args []string) error {
		if *asked {
			return newVersionCommand().RunE(cmd, args)
		}
		return help(cmd, args)
	}
}

// versionLine returns "walrelay VERSION (commit COMMIT, GO VERSION, OS/ARCH)". It omits parts that the build did
// not record.
func versionLine(version string, info *debug.BuildInfo) string {
	if info == nil {
		info = &debug.BuildInfo{}
	}
	settings := buildSettings(info)
	line := "walrelay " + version
	var facts string
	if commit := settings["vcs.revision"]; commit != "" {
		facts = ", commit " + commit[:min(len(commit), 12)]
		if settings["vcs.modified"] == "true" {
			facts += " with local changes"
		}
	}
	if info.GoVersion != "" {
		facts += ", " + info.GoVersion
	}
	if settings["GOOS"] != "" {
		facts += ", " + settings["GOOS"] + "/" + settings["GOARCH"]
	}
	if facts != "" {
		line += " (" + facts[2:] + ")"
	}
	return line
}

// buildInfo returns the metric walrelay_build_info.
func buildInfo() prometheus.Collector {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		info = &debug.BuildInfo{}
	}
	labels := prometheus.Labels{
		"version": version, "goversion": info.GoVersion,
		"revision": buildSettings(info)["vcs.revision"],
	}
	return prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "walrelay_build_info", Help: "Always 1; the labels describe the binary.", ConstLabels: labels,
	}, func() float64 { return 1 })
}

func buildSettings(info *debug.BuildInfo) map[string]string {
	settings := make(map[string]string)
	for _, s := range info.Settings {
		settings[s.Key] = s.Value
	}
	return settings
}
