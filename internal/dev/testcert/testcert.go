// Package testcert issues certificates and revocation lists for tests.
package testcert

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// Authority is a certificate authority.
type Authority struct {
	tls.Certificate
	t testing.TB
}

// New returns a root authority.
func New(t testing.TB) Authority { return Authority{t: t}.Intermediate() }

// Intermediate returns an authority below a.
func (a Authority) Intermediate() Authority {
	return Authority{t: a.t, Certificate: a.sign(&x509.Certificate{
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
		NotAfter: time.Now().Add(24 * time.Hour),
	})}
}

// Issue returns a server's certificate with its chain. It has expired if validFor is negative.
func (a Authority) Issue(host string, validFor time.Duration) tls.Certificate {
	template := &x509.Certificate{DNSNames: []string{host}, NotAfter: time.Now().Add(validFor)}
	if ip := net.ParseIP(host); ip != nil {
		template.IPAddresses = []net.IP{ip}
	}
	return a.sign(template)
}

func (a Authority) sign(template *x509.Certificate) tls.Certificate {
	public, private, err := ed25519.GenerateKey(rand.Reader)
	a.must(err)
	template.Subject, template.NotBefore = pkix.Name{CommonName: rand.Text()}, time.Now().Add(-24*time.Hour)
	if a.Leaf == nil {
		a.Leaf, a.PrivateKey = template, private
	}
	der, err := x509.CreateCertificate(rand.Reader, template, a.Leaf, public, a.PrivateKey)
	a.must(err)
	leaf, err := x509.ParseCertificate(der)
	a.must(err)
	chain := append([][]byte{der}, a.Certificate.Certificate...)
	return tls.Certificate{Certificate: chain, PrivateKey: private, Leaf: leaf}
}

// File returns the path of a PEM file with the authority's certificate.
func (a Authority) File() string { return a.write("ca.pem", "CERTIFICATE", a.Leaf.Raw) }

// Revoke returns the path of a PEM file with a revocation list. It is alone in its directory, under a hashed name.
func (a Authority) Revoke(validFor time.Duration, revoked ...tls.Certificate) string {
	list := &x509.RevocationList{
		Number: big.NewInt(1), ThisUpdate: a.Leaf.NotBefore, NextUpdate: time.Now().Add(validFor),
	}
	for _, c := range revoked {
		list.RevokedCertificateEntries = append(list.RevokedCertificateEntries,
			x509.RevocationListEntry{SerialNumber: c.Leaf.SerialNumber, RevocationTime: list.ThisUpdate})
	}
	der, err := x509.CreateRevocationList(rand.Reader, list, a.Leaf, a.PrivateKey.(ed25519.PrivateKey))
	a.must(err)
	return a.write("0123abcd.r0", "X509 CRL", der)
}

func (a Authority) write(name, kind string, der []byte) string {
	path := filepath.Join(a.t.TempDir(), name)
	a.must(os.WriteFile(path, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), 0o600))
	return path
}

func (a Authority) must(err error) {
	a.t.Helper()
	if err != nil {
		a.t.Fatal(err)
	}
}
