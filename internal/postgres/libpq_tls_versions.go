package postgres

import (
	"crypto/tls"
	"errors"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"
)

func limitTLSVersions(c *pgconn.Config) error {
	lowest, err := takeVersion(c, "ssl_min_protocol_version", tls.VersionTLS12)
	if err != nil {
		return err
	}
	highest, err := takeVersion(c, "ssl_max_protocol_version", 0)
	if err != nil {
		return err
	}
	if highest != 0 && highest < lowest {
		return errors.New("ssl_max_protocol_version is below the lowest version, by default TLSv1.2; raise or remove it")
	}
	for _, t := range tlsConfigs(c) {
		t.MinVersion, t.MaxVersion = lowest, highest
	}
	return nil
}

func takeVersion(c *pgconn.Config, name string, unset uint16) (uint16, error) {
	version, known := map[string]uint16{
		"": unset, "tlsv1": tls.VersionTLS10, "tlsv1.1": tls.VersionTLS11,
		"tlsv1.2": tls.VersionTLS12, "tlsv1.3": tls.VersionTLS13,
	}[strings.ToLower(take(c, name))]
	if !known {
		return 0, fmt.Errorf("%s is not a version of TLS; write TLSv1.2 or TLSv1.3", name)
	}
	return version, nil
}
