package pgsetup

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walrelay/walrelay/internal/command/demo/pgserver"
	"github.com/walrelay/walrelay/internal/dev/diskcache"
)

// superuserRounds is the iteration count of the superuser's SCRAM secret. A client computes that many hashes at each
// login, and the default is 4,096. Roles that a test creates have the default.
const superuserRounds = 1

// StartCopy is Start with a copy of a cached cluster, which costs a tenth of initdb. Servers with the same version and
// template have the same system identifier. o must have a Major, and no Password.
func StartCopy(ctx context.Context, template string, o pgserver.Options) (*pgserver.Server, error) {
	bin, err := o.Binaries(ctx)
	if err != nil {
		return nil, err
	}
	// The settings are part of the name, because the cluster has them in its postgresql.conf.
	name := diskcache.Name("cluster", template, bin, superuserRounds, pgserver.DefaultSettings(o.Fsync))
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
	if err := rehashPassword(ctx, s); err != nil {
		return err
	}
	if err := s.Stop(pgserver.Fast); err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(dir, "password"), []byte(s.Options().Password), 0o600); err != nil {
		return fmt.Errorf("save the cluster's password: %w", err)
	}
	return copyData(ctx, s.DataDir(), filepath.Join(dir, "data"))
}

// rehashPassword stores the superuser's password again, with superuserRounds.
func rehashPassword(ctx context.Context, s *pgserver.Server) error {
	if s.Version() < 16 { // scram_iterations does not exist yet
		return nil
	}
	conn, err := pgconn.Connect(ctx, s.DSN())
	if err != nil {
		return fmt.Errorf("connect to the new cluster: %w", err)
	}
	sql := fmt.Sprintf("SET scram_iterations = %d; ALTER ROLE CURRENT_USER PASSWORD '%s'",
		superuserRounds, s.Options().Password)
	if err := errors.Join(conn.Exec(ctx, sql).Close(), conn.Close(ctx)); err != nil {
		return fmt.Errorf("store the superuser's password: %w", err)
	}
	return nil
}
