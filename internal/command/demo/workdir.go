package demo

import (
	"context"
	"fmt"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"strings"
)

// workDir is the demo's temporary directory:
//
//	walrelay.yaml   the connector's configuration
//	password        PostgreSQL's password, referenced by the YAML
//	pgpass          the same for psql
//	connector.log   the connector's log
//	postgres/       the database
type workDir string

// MakeTempDir creates a temporary directory. Other users may traverse but not list it, because PostgreSQL runs as
// another user if we are root. Only the owner can read its files.
func MakeTempDir(prefix string) (string, error) {
	dir, err := os.MkdirTemp("", prefix)
	if err != nil {
		return "", fmt.Errorf("create a temporary directory: %w; check TMPDIR", err)
	}
	if err := os.Chmod(dir, 0o711); err != nil {
		return "", fmt.Errorf("create a temporary directory: %w; check TMPDIR", err)
	}
	return dir, nil
}

func (d workDir) path(name string) string { return filepath.Join(string(d), name) }

// remove deletes the directory and its contents.
func (d workDir) remove() error {
	if err := os.RemoveAll(string(d)); err != nil {
		return fmt.Errorf("remove the demo's directory: %w", err)
	}
	return nil
}

// writeConnection writes the password files for the YAML and for psql. It returns dsn in two forms: without the
// password for display, and with a file reference for the YAML.
func (d workDir) writeConnection(dsn string) (public, reference string, err error) {
	u, err := url.Parse(dsn)
	if err != nil || u.User == nil {
		return "", "", fmt.Errorf("read the database's DSN: want postgres://user:password@host:port/database")
	}
	user := u.User.Username()
	password, _ := u.User.Password()
	u.User = url.User(user)
	public = u.String()
	// Percent-encoded, because it is put into a URL; pgpass has its own escapes.
	encoded := strings.TrimPrefix(url.UserPassword("", password).String(), ":")
	if err := os.WriteFile(d.path("password"), []byte(encoded), 0o600); err != nil {
		return "", "", fmt.Errorf("write the password file: %w", err)
	}
	escape := strings.NewReplacer(`\`, `\\`, `:`, `\:`)
	line := strings.Join([]string{u.Hostname(), u.Port(), "*", escape.Replace(user), escape.Replace(password)}, ":")
	if err := os.WriteFile(d.path("pgpass"), []byte(line+"\n"), 0o600); err != nil {
		return "", "", fmt.Errorf("write the pgpass file: %w", err)
	}
	reference = strings.Replace(public, "@", ":${file:"+d.path("password")+"}@", 1)
	return public, reference, nil
}

// writeConfig writes the connector's YAML and returns its path. It is minimal, because it is the first
// configuration that a new user reads.
func (d workDir) writeConfig(dsn string, brokers []string, listen string) (string, error) {
	text := fmt.Sprintf(`# Written by walrelay demo. Everything else has its default.
name: %s
source:
  dsn: %s
outbox:
  - table: public.outbox
kafka:
  brokers: [%s]
admin:
  listen: %s
`, shopName, dsn, strings.Join(brokers, ", "), listen)
	if err := os.WriteFile(d.path("walrelay.yaml"), []byte(text), 0o600); err != nil {
		return "", fmt.Errorf("write the connector's configuration: %w", err)
	}
	return d.path("walrelay.yaml"), nil
}

// freeAddress returns wanted if it is free, and otherwise a free loopback port. Another process may take it before
// it is used; the connector then reports that.
func freeAddress(ctx context.Context, wanted string) (string, error) {
	var lc net.ListenConfig
	l, err := lc.Listen(ctx, "tcp", wanted)
	if err != nil {
		if l, err = lc.Listen(ctx, "tcp", "127.0.0.1:0"); err != nil {
			return "", fmt.Errorf("find a free port: %w", err)
		}
	}
	addr := l.Addr().String()
	return addr, l.Close()
}
