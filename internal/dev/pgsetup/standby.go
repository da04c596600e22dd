package pgsetup

import (
	"context"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/walrelay/walrelay/internal/command/demo/pgserver"
)

// Standby makes a streaming standby of s and starts it: a server of its own, with the same password. s is restarted
// for that. Settings are added to those of s. The caller must Close it.
func Standby(ctx context.Context, s *pgserver.Server, settings map[string]string) (*pgserver.Server, error) {
	if err := s.Stop(pgserver.Fast); err != nil {
		return nil, err
	}
	all := map[string]string{"primary_conninfo": connInfo(s, "127.0.0.1")}
	maps.Copy(all, settings)
	return clone(ctx, s, all, func(dataDir string) error {
		if err := os.WriteFile(filepath.Join(dataDir, "standby.signal"), nil, 0o644); err != nil {
			return fmt.Errorf("write standby.signal: %w", err)
		}
		return s.Restart(ctx, nil)
	})
}

// SocketDSN is like s.DSN for the Unix-domain socket. It needs unix_socket_directories = SocketDir.
func SocketDSN(s *pgserver.Server) string { return connInfo(s, s.DataDir()) }

// SocketDir stands for the data directory, whose path must be short then.
const SocketDir = "."

func connInfo(s *pgserver.Server, host string) string {
	_, port, _ := strings.Cut(s.Addr(), ":")
	return fmt.Sprintf("host=%s port=%s user=%s password=%s dbname=postgres", host, port, pgserver.Superuser,
		s.Options().Password)
}

// Clone starts a copy of s, which must be stopped. That is much faster than Start. Settings are added to those of s.
// The caller must Close it.
func Clone(ctx context.Context, s *pgserver.Server, settings map[string]string) (*pgserver.Server, error) {
	return clone(ctx, s, settings, func(string) error { return nil })
}

// clone calls copied before it starts the copy.
func clone(
	ctx context.Context, s *pgserver.Server, settings map[string]string, copied func(dataDir string) error,
) (*pgserver.Server, error) {
	o := s.Options()
	o.Dir, o.Settings = "", settings
	o.Fill = func(dataDir string) error {
		if err := copyData(ctx, s.DataDir(), dataDir); err != nil {
			return err
		}
		return copied(dataDir)
	}
	return pgserver.Start(ctx, o)
}

// copyData copies the data of a server that does not run. Slots belong to a server and are left out.
func copyData(ctx context.Context, from, to string) error {
	if out, err := exec.CommandContext(ctx, "cp", "-a", from+"/.", to).CombinedOutput(); err != nil {
		return fmt.Errorf("copy PostgreSQL's data: %w: %s", err, out)
	}
	slots, err := filepath.Glob(filepath.Join(to, "pg_replslot", "*"))
	if err != nil {
		return fmt.Errorf("list the copied slots: %w", err)
	}
	for _, slot := range slots {
		if err := os.RemoveAll(slot); err != nil {
			return fmt.Errorf("remove a copied slot: %w", err)
		}
	}
	return nil
}
