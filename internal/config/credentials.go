package config

import (
	"bytes"
	"maps"
	"net/url"
	"os"
	"reflect"
	"slices"
	"strings"
	"sync"

	"github.com/jackc/pgx/v5/pgconn"
)

// Values of source.iam and kafka.sasl.iam.
const (
	IAMAWSRDS = "aws-rds"
	IAMAzure  = "azure"
	IAMGCP    = "gcp"
)

// Command is a program and its arguments. Print masks the arguments, which may be secret.
type Command []string

// secretFiles reads the files of ${file:PATH} references and remembers their contents. After Load, only its
// rereader uses it.
type secretFiles struct {
	last map[string][]byte
}

// read returns the previous contents if the file is missing or empty, as it may be during a rotation. A pipe is
// read only once.
func (f *secretFiles) read(path string) ([]byte, error) {
	last, known := f.last[path]
	if info, err := os.Stat(path); known && (os.IsNotExist(err) || err == nil && !info.Mode().IsRegular()) {
		return last, nil
	}
	data, err := ReadReference(path)
	if err == nil && (len(data) > 0 || !known) {
		f.last[path] = data
	}
	return f.last[path], err
}

// rereader returns a Config.Reread that calls parse only if a file has other contents than for the last result, which
// is c at first. Every new connection asks for the credentials, and a file with many tables is slow to parse.
func (f *secretFiles) rereader(c Config, parse func() (Config, error)) func() (Config, error) {
	var mu sync.Mutex
	parsed := maps.Clone(f.last)
	return func() (Config, error) {
		mu.Lock()
		defer mu.Unlock()
		if f.stillHave(parsed) {
			return c, nil
		}
		now, err := parse()
		if err == nil {
			c, parsed = now, maps.Clone(f.last)
		}
		return now, err
	}
}

// stillHave reports whether the files can be read, and have these contents.
func (f *secretFiles) stillHave(contents map[string][]byte) bool {
	for path, before := range contents {
		if now, err := f.read(path); err != nil || !bytes.Equal(now, before) {
			return false
		}
	}
	return true
}

// DSNs returns source.dsn, source.primary-dsn and snapshot.dsn. Those that are not set are zero.
func (c Config) DSNs() []DSN { return []DSN{c.Source.DSN, c.Source.PrimaryDSN, c.Snapshot.DSN} }

func (v *validator) sourceCredentials(c Config) {
	s := c.Source
	v.command("source.password-command", s.PasswordCommand)
	if s.IAM != "" && len(s.PasswordCommand) > 0 {
		v.report("source.iam", s.IAM, "cannot be combined with source.password-command", "keep one of the two")
	}
	if s.IAM != IAMAWSRDS {
		return
	}
	for _, dsn := range c.DSNs() {
		pg, err := pgconn.ParseConfig(dsn.Reveal())
		other := func(f *pgconn.FallbackConfig) bool { return f.Host != pg.Host || f.Port != pg.Port }
		if err == nil && !dsn.IsZero() && slices.ContainsFunc(pg.Fallbacks, other) {
			v.report("source.iam", s.IAM, "signs its token for one host, but the connection string has several",
				"use the endpoint of the instance or cluster, which follows a failover")
		}
	}
}

func (v *validator) command(path string, c Command) {
	if len(c) > 0 && (c[0] == "" || len(c) == 1 && strings.Contains(c[0], " ")) {
		v.report(path, masked, "must begin with a program", `write [program, argument, …], or [sh, -c, "…"]`)
	}
}

// keys returns a name for the way of authentication that s selects, and its required and optional keys.
func (s SASL) keys() (name string, required, optional []string) {
	switch {
	case s.Mechanism == SASLAWSMSKIAM:
		if s.AccessKey != "" || !s.SecretKey.IsZero() || !s.SessionToken.IsZero() {
			required = []string{"access-key", "secret-key"}
		}
		if s.ExternalID != "" {
			required = append(required, "role-arn")
		}
		return s.Mechanism, required, []string{"session-token", "role-arn", "external-id"}
	case s.Mechanism != SASLOAuthBearer:
		return s.Mechanism, []string{"username", "password"}, nil
	case s.IAM == IAMAzure:
		return "oauthbearer with iam azure", nil, []string{"iam", "scope", "extensions"}
	case s.IAM == IAMGCP:
		return "oauthbearer with iam gcp", []string{"username"}, []string{"iam", "extensions"}
	case len(s.TokenCommand) > 0:
		return "oauthbearer with token-command", nil, []string{"token-command", "extensions"}
	case s.TokenURL != "" || s.ClientID != "" || !s.ClientSecret.IsZero():
		return "oauthbearer with client credentials", []string{"token-url", "client-id", "client-secret"},
			[]string{"scope", "audience", "extensions"}
	}
	return s.Mechanism, []string{"token"}, []string{"extensions"}
}

// sasl checks that the credentials match the mechanism. It is skipped if kafka.sasl already has a problem, which
// may be the reason for a missing credential.
func (v *validator) sasl(s SASL) {
	if v.reportedWithin("kafka.sasl") {
		return
	}
	name, required, optional := s.keys()
	for _, f := range fieldsOf(reflect.ValueOf(s)) {
		path, needed := "kafka.sasl."+f.key, slices.Contains(required, f.key)
		set := !f.value.IsZero() && (f.value.Kind() != reflect.Slice || f.value.Len() > 0)
		switch {
		case set && s.Mechanism == "":
			v.report("kafka.sasl.mechanism", "", "is required if credentials are set",
				"write "+orList(v.table.at("kafka.sasl.mechanism").enum))
			return
		case s.Mechanism == "" || f.key == "mechanism":
		case set && !needed && !slices.Contains(optional, f.key):
			v.add(Problem{
				Path: path, Line: v.at(path).line, Reason: "is not used by " + name,
				Remedy: "remove it, or choose its mechanism",
			})
		case !set && needed:
			remedy := "set it; use ${VAR} or ${file:/path} for secrets"
			if f.key == "token" {
				remedy = "set it, or one of token-url, token-command and iam"
			}
			v.add(Problem{Path: path, Reason: "is missing; " + name + " needs it", Remedy: remedy})
		}
	}
	v.command("kafka.sasl.token-command", s.TokenCommand)
	u, err := url.Parse(s.TokenURL)
	if s.TokenURL != "" && (err != nil || u.Host == "" || u.User != nil || u.Scheme != "https" && u.Scheme != "http") {
		v.report("kafka.sasl.token-url", masked, "must be an HTTP URL without user and password",
			"write for example https://login.example.com/oauth2/token")
	}
}
