package config

import (
	"fmt"
	"io"
	"net/url"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"
)

// masked is what a secret prints as.
const masked = "***"

// Secret is a string that prints as *** with any fmt verb, in text, JSON and YAML, and in logs. Only Reveal returns
// the value.
//
// The text is stored as a pointer because fmt ignores the methods of unexported fields and would print a plain
// string. The zero Secret is empty.
type Secret struct{ text *string }

// NewSecret wraps s.
func NewSecret(s string) Secret {
	if s == "" {
		return Secret{}
	}
	return Secret{text: &s}
}

// Reveal returns the unmasked value.
func (s Secret) Reveal() string {
	if s.text == nil {
		return ""
	}
	return *s.text
}

// IsZero reports whether there is no secret.
func (s Secret) IsZero() bool { return s.text == nil }

// Equal reports whether two secrets hold the same text; == compares pointers.
func (s Secret) Equal(o Secret) bool { return s.Reveal() == o.Reveal() }

// String returns ***, or "" for the empty secret, so that an operator can see whether it is set.
func (s Secret) String() string {
	if s.IsZero() {
		return ""
	}
	return masked
}

// Format prints String whatever the verb, %#v, %d and %x included.
func (s Secret) Format(f fmt.State, _ rune) { _, _ = io.WriteString(f, s.String()) }

// MarshalText is String; JSON, YAML and loggers use it.
func (s Secret) MarshalText() ([]byte, error) { return []byte(s.String()), nil }

// DSN is a PostgreSQL connection string, as a URL or as key=value pairs. It
// prints with everything that may be a password masked.
type DSN struct{ text *string }

// NewDSN wraps s without validating it. White space around a URL is removed.
func NewDSN(s string) DSN {
	if trimmed := strings.TrimSpace(s); isURL(trimmed) {
		s = trimmed
	}
	return DSN(NewSecret(s))
}

// Reveal returns the connection string with its password.
func (d DSN) Reveal() string { return Secret(d).Reveal() }

// IsZero reports whether the DSN is empty.
func (d DSN) IsZero() bool { return d.text == nil }

// Equal reports whether both are the same text; == compares pointers.
func (d DSN) Equal(o DSN) bool { return d.Reveal() == o.Reveal() }

// String returns the connection string with its password masked.
func (d DSN) String() string { return maskDSN(d.Reveal()) }

// Format prints String whatever the verb.
func (d DSN) Format(f fmt.State, _ rune) { _, _ = io.WriteString(f, d.String()) }

// MarshalText is String.
func (d DSN) MarshalText() ([]byte, error) { return []byte(d.String()), nil }

// Check validates the connection string. It never returns the driver's error, which quotes parts of the string: in
// a malformed string, any part may be the password. That error only selects one of several fixed messages.
func (d DSN) Check() (reason, remedy string) {
	if reason, remedy := foreignForm(d.Reveal()); reason != "" {
		return reason, remedy
	}
	_, err := pgconn.ParseConfig(d.Reveal())
	if err == nil {
		return "", ""
	}
	// The driver's error is "cannot parse `STRING`: MESSAGE". Match against the message only.
	text := err.Error()
	text = text[strings.LastIndex(text, "`: ")+1:]
	for _, known := range []struct{ sign, reason, remedy string }{
		{
			"sslmode is invalid", "the sslmode is not known",
			"write disable, allow, prefer, require, verify-ca or verify-full",
		},
		{
			"failed to configure TLS", "the TLS settings cannot be used",
			"check sslrootcert, sslcert and sslkey: each must be a readable PEM file without a byte order mark",
		},
		{
			"invalid port", "the port is not a number from 1 to 65535",
			"write it as host:5432; if the password contains @ : / ? or #, percent-encode it (@ is %40)",
		},
		{
			"invalid connect_timeout", "the connect_timeout is not a number of seconds",
			"write for example connect_timeout=10",
		},
		{"service", "the service is not known", "use a service from the service file, or write host, user and dbname"},
	} {
		if strings.Contains(text, known.sign) {
			return known.reason, known.remedy
		}
	}
	return "is not a connection string that PostgreSQL's driver can read",
		"write postgres://user:password@host:5432/database, special characters of the password percent-encoded (@ " +
			"is %40, / is %2F), or host=… user=… dbname=…"
}

// maskDSN masks the secrets in s. s may be malformed, so a part is shown only if it cannot belong to a password.
func maskDSN(s string) string {
	shown := maskParts(s)
	if reason, _ := foreignForm(s); reason != "" || otherSecret.MatchString(shown) {
		return masked
	}
	return shown
}

// maskParts masks what the driver takes for a secret.
func maskParts(s string) string {
	switch {
	case s == "":
		return ""
	case isURL(s):
		return maskURL(s)
	case strings.Contains(s, "="):
		return maskKeywords(s)
	}
	return masked
}

// maskURL takes the last '@' of all as the end of the userinfo, so that an
// unencoded '@', '/' or '?' in a password does not end the masking early.
func maskURL(s string) string {
	i := strings.Index(s, "://") + len("://")
	out, rest := s[:i], s[i:]
	if at := strings.LastIndexByte(rest, '@'); at >= 0 {
		user, _, hasPassword := strings.Cut(rest[:at], ":")
		if strings.ContainsAny(user, "/?#=@") {
			return out + masked // not a user name, so the structure is ambiguous
		}
		out += user
		if hasPassword {
			out += ":" + masked
		}
		out, rest = out+"@", rest[at+1:]
	} else if !plausibleHosts(rest) {
		return out + masked // perhaps user:password with the host left out
	}
	head, query, hasQuery := strings.Cut(rest, "?")
	if !hasQuery {
		return out + head
	}
	pairs := strings.Split(query, "&")
	for j, pair := range pairs {
		key, _, ok := strings.Cut(pair, "=")
		name, err := url.QueryUnescape(key)
		switch {
		case !ok:
			pairs[j] = masked // the tail of a password with an unencoded '&'
		case err != nil || secretKey(name):
			pairs[j] = key + "=" + masked
		}
	}
	return out + head + "?" + strings.Join(pairs, "&")
}

// plausibleHosts reports whether the authority at the start of rest is hosts
// with numeric ports, not userinfo.
func plausibleHosts(rest string) bool {
	if i := strings.IndexAny(rest, "/?#"); i >= 0 {
		rest = rest[:i]
	}
	for host := range strings.SplitSeq(rest, ",") {
		if i := strings.LastIndexByte(host, ']'); i >= 0 {
			host = host[i+1:]
		}
		if _, port, ok := strings.Cut(host, ":"); ok && strings.Trim(port, "0123456789") != "" {
			return false
		}
	}
	return true
}

// maskKeywords masks the key=value form. A value is quoted or ends at whitespace, and a backslash escapes the next
// character. Everything from the first syntax error on is masked.
func maskKeywords(s string) string {
	var out strings.Builder
	rest := strings.TrimSpace(s)
	for rest != "" {
		key, after, ok := strings.Cut(rest, "=")
		key = strings.TrimSpace(key)
		if !ok || key == "" || strings.ContainsAny(key, " \t\n'\\") {
			out.WriteString(masked)
			break
		}
		after = strings.TrimLeft(after, " \t\n")
		n := keywordValueLen(after)
		if n < 0 {
			out.WriteString(key + "=" + masked)
			break
		}
		if secretKey(key) {
			out.WriteString(key + "=" + masked)
		} else {
			out.WriteString(key + "=" + after[:n])
		}
		if rest = strings.TrimLeft(after[n:], " \t\n"); rest != "" {
			out.WriteByte(' ')
		}
	}
	return out.String()
}

// keywordValueLen returns the length of the value at the start of s, including quotes, or -1 if a quote is not
// closed.
func keywordValueLen(s string) int {
	quoted := strings.HasPrefix(s, "'")
	i := 0
	if quoted {
		i = 1
	}
	for ; i < len(s); i++ {
		switch {
		case s[i] == '\\':
			i++
		case quoted && s[i] == '\'':
			return i + 1
		case !quoted && strings.IndexByte(" \t\n", s[i]) >= 0:
			return i
		}
	}
	if quoted || i > len(s) {
		return -1
	}
	return len(s)
}

// secretKey reports whether a connection parameter is a secret, by name:
// password, sslpassword, oauth_client_secret, scram_client_key and the like.
func secretKey(name string) bool {
	name = strings.ToLower(name)
	return strings.Contains(name, "password") || strings.Contains(name, "secret") || strings.HasPrefix(name, "scram_")
}
