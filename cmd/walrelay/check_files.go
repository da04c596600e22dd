package main

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/command/check"
	"github.com/walrelay/walrelay/internal/config"
	"github.com/walrelay/walrelay/internal/connector"
)

// checkFiles prints a report for each file, or one script for all of them.
func (a *app) checkFiles(cmd *cobra.Command, args []string, f checkFlags) error {
	ctx, set := cmd.Context(), a.loadFiles(args, f.output)
	f.tally = check.Tally{}
	printsScript := f.fix.value != "" || f.strimzi != ""
	if printsScript && !set.asJSON {
		if err := a.printOneScript(ctx, set, f); err != nil {
			return err
		}
		return set.finish(cmd)
	}
	set.report(ctx, func(r *fileRun) error {
		report, summary, err := r.checkConfig(ctx, r.config, f.forFile(set, r))
		if err != nil {
			return err
		}
		r.warned = report.Count(check.Warning) > 0
		if err := r.printCheck(report, summary, f); err != nil {
			return err
		}
		return r.checkVerdict(report, f)
	})
	return set.finish(cmd)
}

// forFile leaves out the flags that can only be meant for the other files.
func (f checkFlags) forFile(set *fileSet, r *fileRun) checkFlags {
	switch {
	case len(set.files) == 1:
	case r.config.Source.Mode == config.ModePolling, len(r.config.Source.Tables) == 0:
		f.newTables.value = ""
	}
	return f
}

// printOneScript prints no SQL for several databases, because psql would run all of it in one of them.
func (a *app) printOneScript(ctx context.Context, set *fileSet, f checkFlags) error {
	var merged check.Report
	files := map[string]string{} // by database
	set.each(ctx, func(r *fileRun) error {
		report, _, err := r.checkConfig(ctx, r.config, f.forFile(set, r))
		if err != nil {
			return err
		}
		merged = merged.Merge(report)
		if database := report.Database(); database != "" {
			files[database] += " " + quoting.Shell(r.configFile)
		}
		return r.checkVerdict(report, f)
	})
	if len(files) > 1 && f.printsSQL() {
		return connector.Usagef("the files name %d databases, and a script is for one; repeat the command with -c%s",
			len(files), strings.Join(slices.Sorted(maps.Values(files)), ", and with -c"))
	}
	if merged == nil {
		return nil // every file has failed
	}
	return a.printCheck(merged, nil, f)
}
