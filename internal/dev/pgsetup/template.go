package pgsetup

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/walrelay/walrelay/internal/command/demo/pgserver"
	"github.com/walrelay/walrelay/internal/dev/diskcache"
)

// StartCopy is Start with a copy of a cached cluster, which costs a tenth of initdb. Servers with the same version and
// template have the same system identifier. o must have a Major, and no Password.
func StartCopy(ctx context.Context, template string, o pgserver.Options) (*pgserver.Server, error) {
	bin, err := o.Binaries(ctx)
	if err != nil {
		return nil, err
	}
	// The settings are part of the name, because the cluster has them in its postgresql.conf.
	name := diskcache.Name("cluster", template, bin, pgserver.DefaultSettings(o.Fsync))
	dir, err := diskcache.Dir(name, func(dir string) error {
		return makeTemplate(ctx, dir, pgserver.Options{Major: o.Major, Release: o.Release, Fsync: o.Fsync})
	})
	if err != nil {
		return nil, err
	}
	password, err := os.ReadFile(filepath.Join(dir, "password"))
	if err != nil {
		return nil, fmt.Errorf("read the cached cluster: %w; remove %s", err, dir)
	}
	o.Password = string(password)
	o.Fill = func(dataDir string) error { return copyData(ctx, filepath.Join(dir, "data"), dataDir) }
	return Start(ctx, o)
}

func makeTemplate(ctx context.Context, dir string, o pgserver.Options) (err error) {
	s, err := pgserver.Start(ctx, o)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	if err := s.Stop(pgserver.Fast); err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(dir, "password"), []byte(s.Options().Password), 0o600); err != nil {
		return fmt.Errorf("save the cluster's password: %w", err)
	}
	return copyData(ctx, s.DataDir(), filepath.Join(dir, "data"))
}
