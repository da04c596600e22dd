// Package pgsetup has what only tests need of a temporary PostgreSQL: TLS, standbys, copies and client programs.
package pgsetup

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/walrelay/walrelay/internal/command/demo/pgserver"
)

// Start is pgserver.Start, and also provides the certificate for the setting ssl = on.
func Start(ctx context.Context, o pgserver.Options) (*pgserver.Server, error) {
	if o.Settings["ssl"] != "on" {
		return pgserver.Start(ctx, o)
	}
	o.Settings = maps.Clone(o.Settings)
	delete(o.Settings, "ssl")
	s, err := pgserver.Start(ctx, o)
	if err != nil {
		return nil, err
	}
	if err = writeCertificate(s.DataDir()); err == nil {
		err = s.Restart(ctx, map[string]string{"ssl": "on"})
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("turn on TLS: %w", err), s.Close())
	}
	return s, nil
}

// writeCertificate writes a self-signed certificate and its key, under the names that PostgreSQL expects.
func writeCertificate(dir string) error {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return err
	}
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: "localhost"}, NotBefore: time.Now(), NotAfter: time.Now().AddDate(1, 0, 0),
	}
	certificate, certErr := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	private, keyErr := x509.MarshalPKCS8PrivateKey(key)
	if err := errors.Join(certErr, keyErr); err != nil {
		return err
	}
	return errors.Join(writePEM(dir, "server.crt", "CERTIFICATE", certificate),
		writePEM(dir, "server.key", "PRIVATE KEY", private))
}

// writePEM writes a file that belongs to the owner of dir.
func writePEM(dir, name, kind string, der []byte) error {
	info, err := os.Stat(dir)
	if err != nil {
		return err
	}
	path := filepath.Join(dir, name)
	if err := os.WriteFile(path, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), 0o600); err != nil {
		return err
	}
	return os.Chown(path, int(info.Sys().(*syscall.Stat_t).Uid), -1)
}
