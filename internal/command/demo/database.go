package demo

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/walrelay/walrelay/internal/command/demo/pgserver"
)

// postgres is a server that shuts down cleanly before its files are removed.
type postgres struct{ *pgserver.Server }

// Close stops the server.
func (d postgres) Close() error {
	return errors.Join(d.Stop(pgserver.Fast), d.Server.Close())
}

// StartPostgres starts the demo's PostgreSQL in dir. It is meant for Options.StartDatabase.
func StartPostgres(ctx context.Context, dir string, notify func(string)) (Database, error) {
	return StartPostgresWith(ctx, pgserver.Options{Dir: dir}, notify)
}

// StartPostgresWith starts a server of o.Major, or else of whichever major version is available.
func StartPostgresWith(ctx context.Context, o pgserver.Options, notify func(string)) (Database, error) {
	major, err := findMajor(ctx, o.Major, noteWriter{notify})
	if err != nil {
		return nil, err
	}
	o.Major = major
	server, err := pgserver.Start(ctx, o)
	if err != nil {
		return nil, err
	}
	return postgres{server}, nil
}

// findMajor downloads the default PostgreSQL version, or falls back to an installed one. Unlike the tests, the demo
// works with any version.
func findMajor(ctx context.Context, wanted int, log noteWriter) (int, error) {
	if wanted != 0 { // no other version may stand for it
		_, err := pgserver.Binaries(ctx, wanted, log)
		return wanted, err
	}
	_, fetchErr := pgserver.Binaries(ctx, pgserver.DefaultMajor, log)
	if fetchErr == nil {
		return pgserver.DefaultMajor, nil
	}
	for _, major := range slices.Backward(pgserver.Majors()) {
		if _, err := os.Stat(filepath.Join("/usr/lib/postgresql", strconv.Itoa(major), "bin", "initdb")); err != nil {
			continue
		}
		if _, err := pgserver.Binaries(ctx, major, log); err == nil {
			return major, nil
		}
	}
	return 0, fmt.Errorf("%w; any of the versions %v works", fetchErr, pgserver.Majors())
}

// noteWriter passes each write to notify as one line.
type noteWriter struct{ notify func(string) }

func (w noteWriter) Write(p []byte) (int, error) {
	w.notify(strings.TrimSpace(string(p)))
	return len(p), nil
}
