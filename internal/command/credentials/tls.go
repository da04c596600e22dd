package credentials

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"

	"github.com/walrelay/walrelay/internal/config"
)

// KafkaTLS reads the files of kafka.tls.
func (p *Provider) KafkaTLS() (*tls.Config, error) {
	return loadTLS("kafka.tls", p.initial.Kafka.TLS)
}

func loadTLS(path string, t config.TLS) (*tls.Config, error) {
	c := &tls.Config{MinVersion: tls.VersionTLS12}
	if t.CA != "" {
		var err error
		if c.RootCAs, err = config.ReadCertPool(t.CA); err != nil {
			return nil, fmt.Errorf("%s.ca: %w", path, err)
		}
		if t.Verify == config.VerifyCA {
			// crypto/tls cannot skip only the name, so its whole check is replaced.
			c.InsecureSkipVerify, c.VerifyConnection = true, verifyAuthority(c.RootCAs)
		}
	}
	if t.Cert != "" {
		pair, err := config.ReadKeyPair(t.Cert, t.Key)
		if err != nil {
			return nil, fmt.Errorf("%s.cert and key: %w", path, err)
		}
		c.Certificates = []tls.Certificate{pair}
	}
	return c, nil
}

// verifyAuthority checks a server's certificate as crypto/tls does, except for its name.
func verifyAuthority(roots *x509.CertPool) func(tls.ConnectionState) error {
	return func(s tls.ConnectionState) error {
		chain := s.PeerCertificates // never empty for a client
		o := x509.VerifyOptions{Roots: roots, Intermediates: x509.NewCertPool()}
		for _, c := range chain[1:] {
			o.Intermediates.AddCert(c)
		}
		if _, err := chain[0].Verify(o); err != nil {
			return &tls.CertificateVerificationError{UnverifiedCertificates: chain, Err: err}
		}
		return nil
	}
}
