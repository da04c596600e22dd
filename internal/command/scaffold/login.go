package scaffold

import (
	"cmp"
	"fmt"
	"net"
	"net/url"
	"regexp"
	"strconv"
	"strings"

	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/config"
	"github.com/walrelay/walrelay/replication"
)

// Login holds kafka.tls and kafka.sasl. Its values may be references, such as ${VAR}.
type Login struct {
	TLS                           config.TLS
	Mechanism, Username, Password string
}

var reference = regexp.MustCompile(`^\$\{[^}]+\}$`)

// HasLiteralPassword reports whether Password must be replaced with a reference before the file is written.
func (l Login) HasLiteralPassword() bool {
	return l.Password != "" && !reference.MatchString(l.Password)
}

// yaml returns the lines of the mapping kafka. A part that is not used is an example in a comment.
func (l Login) yaml() string {
	tls := "# tls: {enabled: true}"
	if l.TLS != (config.TLS{}) {
		tls = "tls: {enabled: true" + member("ca", l.TLS.CA) + member("cert", l.TLS.Cert) + member("key", l.TLS.Key) + "}"
	}
	if l.HasLiteralPassword() {
		l.Password = quoting.NoReferences(l.Password)
	} else if l.Username != "" {
		l.Password = cmp.Or(l.Password, "${KAFKA_PASSWORD}")
	}
	sasl := `# sasl: {mechanism: scram-sha-512, username: walrelay, password: "${KAFKA_PASSWORD}"}`
	if credentials := member("username", l.Username) + member("password", l.Password); l.Mechanism+credentials != "" {
		sasl = fmt.Sprintf("sasl: {mechanism: %q%s}", l.Mechanism, credentials)
	}
	return "  " + tls + "\n  " + sasl + "\n"
}

// member continues a mapping on one line, unless value is empty.
func member(key, value string) string {
	if value == "" {
		return ""
	}
	return fmt.Sprintf(", %s: %q", key, value)
}

// SuperuserURL returns the address of the connector's database for the usual superuser, without a password.
func SuperuserURL(conn *replication.Conn) string {
	server := conn.Config()
	u, port := url.URL{Scheme: "postgres", User: url.User("postgres")}, strconv.Itoa(int(server.Port))
	u.Path = "/" + server.Database
	if server.Database == "" {
		u.Path += server.User
	}
	if strings.HasPrefix(server.Host, "/") { // the directory of a socket
		u.RawQuery = strings.ReplaceAll(url.Values{"host": {server.Host}, "port": {port}}.Encode(), "+", "%20")
	} else {
		u.Host = net.JoinHostPort(server.Host, port)
	}
	return u.String()
}
