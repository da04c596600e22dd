// Package sandbox implements walrelay dev, which runs a connector on temporary servers. It starts the demo's servers,
// runs an application's migrations, and supervises "walrelay run" as a child process. The connector has no development
// mode: if a migration removes what its checkpoint depends on, the supervisor removes that checkpoint too, and starts a
// new connector.
package sandbox

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"golang.org/x/sync/errgroup"

	"github.com/walrelay/walrelay/internal/config"
)

// Options configures Run.
type Options struct {
	Files       []File   // one for each connector; none: that of Draft
	Major       int      // of the temporary PostgreSQL; 0: whichever is available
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
	// SetIdentities gives tables the replica identities of check --fix, and returns the statements that it has run.
	SetIdentities func(ctx context.Context, c config.Config) ([]string, error)
	// InstallGuard installs the guard of check --fix, hidden from pg_dump.
	InstallGuard func(ctx context.Context, c config.Config) error
	// Tail prints the connector's records until ctx ends.
	Tail func(ctx context.Context, c config.Config) error
}

// Run runs until the command or ctx ends, and removes what it has created. It returns the command's exit code, which
// is 0 if none has run. It removes libpq's variables from the environment of this process.
func Run(ctx context.Context, o Options) (code int, err error) {
	if err := unsetLibpqVariables(); err != nil {
		return 0, err
	}
	if err := o.validate(); err != nil {
		return 0, err
	}
	files := o.Files
	if len(files) == 0 {
		files = []File{{config: config.Default()}}
	}
	s := &servers{}
	if err = s.start(ctx, o, files); err == nil {
		code, err = runOn(ctx, o, s, files)
	}
	if ctx.Err() != nil && len(o.Command) == 0 {
		err = nil // Ctrl-C is the normal end, whichever step it interrupts
	} else if ctx.Err() != nil && err != nil {
		err = context.Cause(ctx)
	}
	return code, errors.Join(err, s.close())
}

// runOn runs the set-up, and then the connectors beside the command.
func runOn(ctx context.Context, o Options, s *servers, files []File) (code int, err error) {
	db, err := pgconn.ParseConfig(s.dsn)
	if err != nil {
		return 0, fmt.Errorf("read the database's address: %w", err)
	}
	env, all := s.environment(o, db), newSupervisors(o, s, files)
	defer func() { err = errors.Join(err, all.each(ctx, (*supervisor).close)) }()
	err = s.withDatabase(ctx, func(ctx context.Context, conn *pgx.Conn) error { return chooseNames(ctx, conn, o, all) })
	if err != nil {
		return 0, err
	}
	if err := all.setUp(ctx, o, env); err != nil {
		return 0, err
	}
	o.Notify(s.describe(o, db))
	if o.ServersOnly {
		return runBeside(ctx, o, env, all)
	}
	if err := all.each(ctx, (*supervisor).startFirst); err != nil {
		return 0, err
	}
	if code, err = runBeside(ctx, o, env, all); err != nil || ctx.Err() != nil {
		return code, err
	}
	return code, all.each(ctx, (*supervisor).verifyStreamed)
}

// runBeside runs the command, or prints the records, while the supervisors follow the schema.
func runBeside(ctx context.Context, o Options, env []string, all supervisors) (code int, err error) {
	ctx, cancel := context.WithCancel(ctx)
	tails, ctx := errgroup.WithContext(ctx)
	var watchers sync.WaitGroup
	defer watchers.Wait()
	defer cancel()
	for _, v := range all {
		first := v.config // the supervisor replaces its own
		if len(o.Command) == 0 {
			tails.Go(func() error { return o.Tail(ctx, first) })
		}
		if !o.ServersOnly {
			watchers.Go(func() { v.watch(ctx) })
		}
	}
	if len(o.Command) > 0 {
		return runCommand(ctx, o.Command, env, o.Stdout, o.Stderr)
	}
	return 0, tails.Wait()
}
