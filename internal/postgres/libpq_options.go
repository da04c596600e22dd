package postgres

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
)

// The code in libpq*.go implements the connection options that psql accepts and pgx does not know. pgx would send them
// to the server as settings, and the server would refuse the login.
//
// No error contains an option's value, which may be part of a badly quoted password.

// ignored options neither protect a connection nor decide whether it succeeds.
var ignored = []string{
	"fallback_application_name", "gssdelegation", "gsslib", "sslcompression", "sslkeylogfile",
	"load_balance_hosts", // all connections of a session must reach the same server
	"requiressl",         // see RewriteDSN
}

// otherLogins are the options of ways to log in that walrelay lacks.
var otherLogins = []string{
	"oauth_issuer", "oauth_client_id", "oauth_client_secret", "oauth_scope", "scram_client_key", "scram_server_key",
}

// TCP holds how a connection detects that its peer has vanished.
type TCP struct {
	KeepAlive   net.KeepAliveConfig
	UserTimeout time.Duration
}

// ApplyLibpqOptions removes the options from the settings of c, and applies them to c and tcp. It leaves hostaddr to
// UseAddresses. c must be parsed from the result of RewriteDSN.
func ApplyLibpqOptions(c *pgconn.Config, tcp *TCP) error {
	for _, name := range ignored {
		take(c, name)
	}
	if err := refuseUnsupported(c); err != nil {
		return err
	}
	if err := tcp.apply(c); err != nil {
		return err
	}
	if err := limitTLSVersions(c); err != nil {
		return err
	}
	return checkRevocations(c)
}

// take removes an option and returns its value. As in libpq, an empty value means that it is not set.
func take(c *pgconn.Config, name string) string {
	value := c.RuntimeParams[name]
	delete(c.RuntimeParams, name)
	return value
}

func refuseUnsupported(c *pgconn.Config) error {
	for _, name := range otherLogins {
		if take(c, name) != "" {
			return fmt.Errorf("%s is not supported; remove it, and log in with a password, a certificate or source.iam", name)
		}
	}
	if !slices.Contains([]string{"", "disable", "prefer"}, take(c, "gssencmode")) {
		return errors.New("gssencmode must be disable or prefer, because GSSAPI is not supported; " +
			"remove it, and encrypt with sslmode=verify-full")
	}
	if take(c, "requirepeer") != "" && slices.ContainsFunc(attempts(c), isSocket) { // it has no effect on TCP
		return errors.New("requirepeer is not supported; " +
			"remove it, and keep the socket in a directory that only the server may write to")
	}
	return nil
}

// apply keeps a value of t if its option is 0, which in libpq selects the default.
func (t *TCP) apply(c *pgconn.Config) error {
	for _, o := range []struct {
		name string
		set  func(n int)
	}{
		{"keepalives", func(n int) { t.KeepAlive.Enable = n != 0 }},
		{"keepalives_idle", setPositive(&t.KeepAlive.Idle, time.Second)},
		{"keepalives_interval", setPositive(&t.KeepAlive.Interval, time.Second)},
		{"keepalives_count", setPositive(&t.KeepAlive.Count, 1)},
	} {
		if text := take(c, o.name); text != "" {
			n, err := strconv.ParseInt(text, 10, 32)
			if err != nil {
				return fmt.Errorf("%s is not a whole number; correct or remove it", o.name)
			}
			o.set(int(n))
		}
	}
	// The server has a setting of this name too. A value with a unit can only mean that one, which walrelay sets itself.
	if n, err := strconv.ParseInt(take(c, "tcp_user_timeout"), 10, 32); err == nil {
		setPositive(&t.UserTimeout, time.Millisecond)(int(n))
	}
	return nil
}

func setPositive[T int | time.Duration](field *T, unit T) func(int) {
	return func(n int) {
		if n > 0 {
			*field = T(n) * unit
		}
	}
}

// attempts returns what the driver tries in turn: each host with TLS, without it, or both.
func attempts(c *pgconn.Config) []*pgconn.FallbackConfig {
	return append([]*pgconn.FallbackConfig{{Host: c.Host, Port: c.Port, TLSConfig: c.TLSConfig}}, c.Fallbacks...)
}

// tlsConfigs returns those of all attempts. Change them in place: the driver finds client certificates by the pointer.
func tlsConfigs(c *pgconn.Config) (list []*tls.Config) {
	for _, a := range attempts(c) {
		if a.TLSConfig != nil {
			list = append(list, a.TLSConfig)
		}
	}
	return list
}

// OnlyTLS removes the attempts without TLS that sslmode=prefer and allow make. It leaves c alone if no attempt has TLS.
func OnlyTLS(c *pgconn.Config) {
	left := slices.DeleteFunc(attempts(c), func(a *pgconn.FallbackConfig) bool { return a.TLSConfig == nil })
	if len(left) > 0 {
		c.Host, c.Port, c.TLSConfig, c.Fallbacks = left[0].Host, left[0].Port, left[0].TLSConfig, left[1:]
	}
}

func isSocket(a *pgconn.FallbackConfig) bool {
	network, _ := pgconn.NetworkAddress(a.Host, a.Port)
	return network == "unix"
}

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
