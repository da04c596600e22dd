package config

import (
	"encoding/base64"
	"encoding/json"
	"net/url"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"
)

// redactMin is the minimum length of a secret to redact. Shorter ones would match unrelated words and could corrupt
// the JSON of a log line.
const redactMin = 8

// Redactor returns a replacer that masks the configuration's secrets in any text, whether literal, percent-encoded,
// base64-encoded or JSON-escaped. It is a last line of defense for text produced by drivers; nothing may rely on
// it. A secret that equals a DSN's user, host or database is not masked, because those are public.
//
// A secret such as "postgres" is part of walrelay's own words. A gap in those would break scripts and give the secret
// away, so it is masked only where a connection string has its password.
//
// It masks the secrets of others too.
func (c Config) Redactor(others ...Config) *strings.Replacer {
	forms := c.secretForms()
	for _, o := range others {
		forms = append(forms, o.secretForms()...)
	}
	// Longest first, so that a form that has another as its prefix is masked completely.
	slices.SortFunc(forms, func(a, b string) int { return len(b) - len(a) })
	var pairs []string
	for _, f := range slices.Compact(forms) {
		if isFixedWord(f) {
			pairs = append(pairs, ":"+f+"@", ":"+masked+"@", "password="+f, "password="+masked)
		} else {
			pairs = append(pairs, f, masked)
		}
	}
	return strings.NewReplacer(pairs...)
}

func isFixedWord(text string) bool {
	return slices.ContainsFunc(strings.Fields(fixedWords), func(word string) bool { return strings.Contains(word, text) })
}

func (c Config) secretForms() []string {
	secrets := []string{
		c.Kafka.SASL.Password.Reveal(), c.Kafka.SASL.Token.Reveal(), c.Kafka.SASL.SecretKey.Reveal(),
		c.Kafka.SASL.SessionToken.Reveal(), c.Kafka.SASL.ClientSecret.Reveal(), c.Admin.Token.Reveal(),
		c.Format.Registry.Password.Reveal(), c.Format.Registry.Token.Reveal(), c.Format.Registry.ClientSecret.Reveal(),
	}
	for _, columns := range c.Source.Columns {
		for _, m := range columns.Mask {
			secrets = append(secrets, m.Salt.Reveal())
		}
	}
	var public []string
	for _, dsn := range c.DSNs() {
		if pg, err := pgconn.ParseConfig(dsn.Reveal()); err == nil && !dsn.IsZero() {
			secrets = append(secrets, pg.Password)
			public = append(public, pg.User, pg.Host, pg.Database)
		}
	}
	var forms []string
	for _, s := range secrets {
		if len(s) < redactMin || slices.Contains(public, s) {
			continue
		}
		quoted, _ := json.Marshal(s) // encoding a string cannot fail
		forms = append(forms, s, url.QueryEscape(s), url.PathEscape(s), strings.Trim(string(quoted), `"`),
			base64.StdEncoding.EncodeToString([]byte(s)), base64.RawStdEncoding.EncodeToString([]byte(s)),
			base64.URLEncoding.EncodeToString([]byte(s)), base64.RawURLEncoding.EncodeToString([]byte(s)))
	}
	return forms
}

// fixedWords are the long words of walrelay's own codes, field names and usual messages.
const fixedWords = `
accepted administrator advanced aggregate approval attached attempts automatic cancelled captured checkpoint
comparing component condition configuration confirmed confluent connecting connector continue continues creating
creation credentials database debezium delivered detached differences disables dismissed duplicates existing failover
finished instance internal listening localhost meanwhile partition partitions password pgbouncer pgoutput
position possible postgresql previous producer prometheus publication publications published reachable
recognised recorded recreated recreating registry rejected released reloaded reordered repaired replaced replication
requests restarting retained retrying sequence snapshot sqlstate standing starting statement stopping streaming
succeeded supabase superuser throttled transactions truncate truncates unmarked unreachable username variable
walrelay warnings
PostgreSQL PgBouncer Debezium`
