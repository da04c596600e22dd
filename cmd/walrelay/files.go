package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"

	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/config"
)

// worstFirst orders the exit codes of several files. A result that is unknown is worse than one that is bad. As with
// one file of verify, a difference is worse than a refusal.
var worstFirst = []int{exitUsage, exitFailed, exitDifference, exitRefused, 0}

// moreFiles validates the arguments of a command that takes -c A B.
func moreFiles(cmd *cobra.Command, args []string) error {
	if len(args) > 0 && cmd.Flag("config").Value.String() == "" {
		return fmt.Errorf("unexpected argument %q; name the files after -c, as in -c a.yaml b.yaml", args[0])
	}
	if slices.Contains(args, "") {
		return errors.New("the name of a file after -c is empty; give a name, or leave it out")
	}
	return nil
}

// configFiles returns the file of -c and those that follow it, each once. Like PATH, the first may be a list, which is
// how $WALRELAY_CONFIG names several files.
func (a *app) configFiles(more ...string) (files []string) {
	first := filepath.SplitList(a.configFile)
	if _, err := os.Stat(a.configFile); err == nil {
		first = []string{a.configFile} // the colon is a part of its name
	}
	seen := map[string]bool{}
	for _, file := range slices.Concat(first, more) {
		if file != "" && !seen[filepath.Clean(file)] {
			files, seen[filepath.Clean(file)] = append(files, file), true
		}
	}
	return files
}

// fileRun is the part of a command that concerns one file. Its app prints advice with the name of that file.
type fileRun struct {
	*app
	config config.Config
	warned bool         // the result has warnings
	err    error        // of the step that failed; later steps skip the file
	result bytes.Buffer // what the command printed, if finish has to combine the JSON of several files
}

// fileSet runs a command for each of its files, in one or more steps. With one file, it adds nothing to the output.
type fileSet struct {
	app    *app
	files  []*fileRun
	asJSON bool
}

// loadFiles loads the files of -c and the arguments. An invalid file fails like any later step.
func (a *app) loadFiles(args []string, output choice) *fileSet {
	s := &fileSet{app: a, asJSON: output.value == "json"}
	a.findConfig() // loadConfig reports if there is none
	if paths := a.configFiles(args...); len(paths) <= 1 {
		s.files = []*fileRun{{app: a}}
	} else {
		for _, path := range paths {
			own := *a
			own.configFile, own.label = path, path+": "
			f := &fileRun{app: &own}
			if s.asJSON {
				f.stdout = &f.result
			}
			s.files = append(s.files, f)
		}
	}
	for _, f := range s.files {
		f.config, f.err = f.loadConfig()
	}
	return s
}

// each runs a step for the files that have not failed, one after the other.
func (s *fileSet) each(ctx context.Context, step func(*fileRun) error) {
	for _, f := range s.files {
		if f.err == nil {
			f.err = context.Cause(ctx)
		}
		if f.err == nil {
			f.err = step(f)
		}
	}
}

// report is each for a step that prints. Text gets a heading for each file. JSON must be one object for each file.
func (s *fileSet) report(ctx context.Context, step func(*fileRun) error) {
	gap := ""
	s.each(ctx, func(f *fileRun) error {
		if len(s.files) > 1 && !s.asJSON {
			_, err := fmt.Fprintf(f.stdout, "%s== %s (%s)\n", gap, f.config.Name, quoting.Terminal(f.configFile))
			if err != nil {
				return fmt.Errorf("print result: %w", err)
			}
			gap = "\n"
		}
		return step(f)
	})
}

// finish prints the errors and the JSON of several files, worst first. It returns the command's error.
func (s *fileSet) finish(cmd *cobra.Command) error {
	if len(s.files) == 1 {
		return s.files[0].err
	}
	slices.SortStableFunc(s.files, func(x, y *fileRun) int {
		return slices.Index(worstFirst, exitCode(x.err)) - slices.Index(worstFirst, exitCode(y.err))
	})
	var entries []map[string]any
	for _, f := range s.files {
		entry, err := f.entry(f.exit(cmd, f.err))
		if err != nil {
			return err
		}
		entries = append(entries, entry)
	}
	if s.asJSON {
		if err := printJSON(s.app.stdout, entries); err != nil {
			return err
		}
	}
	return commandExit(exitCode(s.files[0].err))
}

// entry returns the file's JSON, with the fields by which status names and rates one of several connectors.
func (f *fileRun) entry(code int) (map[string]any, error) {
	entry := map[string]any{}
	if f.result.Len() > 0 {
		decoder := json.NewDecoder(&f.result)
		decoder.UseNumber() // a float would round a large key
		if err := decoder.Decode(&entry); err != nil {
			return nil, fmt.Errorf("combine the result of %s: %w", f.configFile, err)
		}
	}
	entry["source"], entry["state"] = f.configFile, stateOK
	if f.config.Name != "" {
		entry["name"] = f.config.Name
	}
	switch {
	case code == exitDifference, code == exitRefused:
		entry["state"], entry["reason"] = stateNotReady, f.err.Error()
	case code != 0:
		entry["state"], entry["reason"] = stateUnknown, f.err.Error()
	case f.warned:
		entry["state"] = stateWarning
	}
	return entry, nil
}

// eventsFirst moves the connectors that have an outbox to the front, so that events do not wait for tables.
func (s *fileSet) eventsFirst() {
	slices.SortStableFunc(s.files, func(x, y *fileRun) int {
		return min(len(y.config.Outbox), 1) - min(len(x.config.Outbox), 1)
	})
}
