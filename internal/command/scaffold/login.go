package scaffold

import (
	"cmp"
	"fmt"
	"regexp"

	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/config"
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
