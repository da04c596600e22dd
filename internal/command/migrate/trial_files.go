package migrate

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/walrelay/walrelay/internal/config"
)

// TrialFiles holds temporary copies of the PEM files that a translation has not written yet. Clients read them by path.
type TrialFiles struct{ dir string }

// Use points c, the configuration of t, to the copies.
func (f *TrialFiles) Use(t Translation, c *config.Config) (err error) {
	kafka, registry := &c.Kafka.TLS, &c.Format.Registry.TLS
	for _, path := range []*string{&kafka.CA, &kafka.Cert, &kafka.Key, &registry.CA, &registry.Cert, &registry.Key} {
		text, unwritten := t.Secrets[*path]
		if !unwritten {
			continue
		}
		if f.dir == "" {
			if f.dir, err = os.MkdirTemp("", "walrelay"); err != nil {
				return fmt.Errorf("try the certificates: %w; set TMPDIR to a writable directory", err)
			}
		}
		*path = filepath.Join(f.dir, filepath.Base(*path))
		err = errors.Join(err, os.WriteFile(*path, []byte(text), 0o600))
	}
	return err
}

// Remove removes the copies.
func (f *TrialFiles) Remove() error { return os.RemoveAll(f.dir) }
