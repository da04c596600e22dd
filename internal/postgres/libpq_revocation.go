package postgres

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
)

// checkRevocations applies sslcrl and sslcrldir. As in libpq, they have no effect if no authority is checked.
func checkRevocations(c *pgconn.Config) error {
	file, dir := take(c, "sslcrl"), take(c, "sslcrldir")
	verifying := slices.DeleteFunc(tlsConfigs(c), func(t *tls.Config) bool {
		return t.InsecureSkipVerify && t.VerifyPeerCertificate == nil
	})
	if file+dir == "" || len(verifying) == 0 {
		return nil
	}
	lists, err := readLists(file, dir)
	if pathErr, ok := errors.AsType[*fs.PathError](err); ok {
		err = pathErr.Err
	}
	if err != nil {
		return fmt.Errorf("read sslcrl or sslcrldir: %w; name PEM files with revocation lists of version 2", err)
	}
	for _, t := range verifying {
		t.VerifyConnection = func(s tls.ConnectionState) error {
			if err := lists.verify(s.PeerCertificates, t.RootCAs); err != nil {
				return &tls.CertificateVerificationError{UnverifiedCertificates: s.PeerCertificates, Err: err}
			}
			return nil
		}
	}
	return nil
}

type revocationLists []*x509.RevocationList

// hashedName matches the names that "openssl rehash" gives to revocation lists.
var hashedName = regexp.MustCompile(`^[0-9a-f]{8}\.r[0-9]+$`)

func listFiles(file, dir string) (paths []string, _ error) {
	if file != "" {
		paths = append(paths, file)
	}
	if dir == "" {
		return paths, nil
	}
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		if hashedName.MatchString(e.Name()) {
			paths = append(paths, filepath.Join(dir, e.Name()))
		}
	}
	return paths, err
}

func readLists(file, dir string) (lists revocationLists, _ error) {
	paths, err := listFiles(file, dir)
	if err != nil {
		return nil, err
	}
	for _, path := range paths {
		data, err := os.ReadFile(path)
		if err != nil {
			return nil, err
		}
		for block, rest := pem.Decode(data); block != nil; block, rest = pem.Decode(rest) {
			if block.Type != "X509 CRL" {
				continue
			}
			list, err := x509.ParseRevocationList(block.Bytes)
			if err != nil {
				return nil, err
			}
			lists = append(lists, list)
		}
	}
	if len(lists) == 0 {
		return nil, errors.New("there is no list")
	}
	return lists, nil
}

// verify requires one chain from the server's certificate to a root in which nothing is revoked.
func (l revocationLists) verify(sent []*x509.Certificate, roots *x509.CertPool) error {
	o := x509.VerifyOptions{Roots: roots, Intermediates: x509.NewCertPool()}
	for _, c := range sent[1:] {
		o.Intermediates.AddCert(c)
	}
	chains, err := sent[0].Verify(o)
	for _, chain := range chains {
		if err = l.checkChain(chain); err == nil {
			break
		}
	}
	return err
}

// checkChain needs a current list of every issuer, as libpq does.
func (l revocationLists) checkChain(chain []*x509.Certificate) error {
	for i, issuer := range chain[1:] {
		listed := func(e x509.RevocationListEntry) bool { return e.SerialNumber.Cmp(chain[i].SerialNumber) == 0 }
		current := false
		for _, list := range l {
			if list.CheckSignatureFrom(issuer) != nil {
				continue // another authority's
			}
			if slices.ContainsFunc(list.RevokedCertificateEntries, listed) {
				return fmt.Errorf("the certificate of %q is revoked", chain[i].Subject)
			}
			current = current || list.NextUpdate.IsZero() || time.Now().Before(list.NextUpdate)
		}
		if !current {
			return fmt.Errorf("sslcrl and sslcrldir have no current revocation list of %q", issuer.Subject)
		}
	}
	return nil
}
