// Package sandbox implements walrelay dev. It starts the demo's servers, runs an application's migrations, and
// supervises "walrelay run" as a child process. The connector has no development mode: if a migration removes what its
// checkpoint depends on, the supervisor removes that checkpoint too, and starts a new connector.
package sandbox

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/walrelay/walrelay/internal/config"
)

// Options configures Run.
type Options struct {
	File        []byte   // production's configuration; nil: that of Draft
	DSN         string   // the developer's database; empty: a temporary one
	Setup       string   // a shell command, or empty
	Command     []string // empty: run until the context ends
	ServersOnly bool

	Executable     string   // walrelay
	LogFlags       []string // for the connector
	Stdout, Stderr io.Writer
	Notify         func(message string)
	// Draft returns the file that init would write.
	Draft func(ctx context.Context, dsn, broker string) ([]byte, error)
	// Tail prints the connector's records until ctx ends.
	Tail func(ctx context.Context, c config.Config) error
}

// Run runs until the command or ctx ends, and removes what it has created. It returns the command's exit code, which
// is 0 if none has run. It removes libpq's variables from the environment of this process.
func Run(ctx context.Context, o Options) (code int, err error) {
	if err := unsetLibpqVariables(); err != nil {
		return 0, err
	}
	c, err := validate(o.File, o.DSN)
	if err != nil {
		return 0, err
	}
	s := &servers{}
	if err = s.start(ctx, o, c); err == nil {
		code, err = runOn(ctx, o, s)
	}
	if ctx.Err() != nil && len(o.Command) == 0 {
		err = nil // Ctrl-C is the normal end, whichever step it interrupts
	} else if ctx.Err() != nil && err != nil {
		err = context.Cause(ctx)
	}
	return code, errors.Join(err, s.close())
}

// runOn runs the set-up, and then the connector beside the command.
func runOn(ctx context.Context, o Options, s *servers) (code int, err error) {
	env, err := s.environment(o)
	if err != nil {
		return 0, err
	}
	v := &supervisor{o: o, servers: s}
	defer func() { err = errors.Join(err, v.stop()) }()
	if err := v.setUp(ctx, env); err != nil {
		return 0, err
	}
	o.Notify(s.describe(o))
	ctx, cancel := context.WithCancel(ctx)
	var watcher sync.WaitGroup
	defer watcher.Wait()
	defer cancel()
	first := v.config // the supervisor replaces its own
	if !o.ServersOnly {
		if err := v.start(ctx); err != nil && len(o.Command) > 0 {
			return 0, fmt.Errorf("%w; if a table is missing, create it with --setup", err)
		} else if err != nil {
			v.report(ctx, err)
		}
		watcher.Go(func() { v.watch(ctx) })
	}
	if len(o.Command) > 0 {
		return runCommand(ctx, o.Command, env, o.Stdout, o.Stderr)
	}
	return 0, o.Tail(ctx, first)
}
