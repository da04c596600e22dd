package main

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/rs/zerolog"
	"go.yaml.in/yaml/v3"

	"github.com/walrelay/walrelay/internal/command/wiring"
	"github.com/walrelay/walrelay/internal/config"
	"github.com/walrelay/walrelay/internal/connector"
)

// loginKeys are the keys that the file of -login may have. None of them can name an object outside the trial.
var loginKeys = []string{
	"source.iam", "source.password-command", "kafka.tls", "kafka.sasl", "kafka.compression",
	"topics.replication-factor", "topics.config",
}

// document is a configuration file, or one of its sections.
type document = map[string]any

// set sets a key such as topics.prefix.
func set(file document, key string, value any) {
	name, field, _ := strings.Cut(key, ".")
	section, ok := file[name].(document)
	if !ok {
		section = document{}
		file[name] = section
	}
	section[field] = value
}

// target is the servers, and the way to log in to them.
type target struct {
	login    map[string]*yaml.Node // by key, with references such as ${KAFKA_PASSWORD} as they were written
	config   config.Config
	spec     connector.Spec
	postgres *pgconn.Config
}

func newTarget(o options) (t target, err error) {
	if t.login, err = readLogin(o.login); err != nil {
		return t, err
	}
	file := document{"name": "acceptance"}
	set(file, "source.dsn", o.dsn)
	set(file, "kafka.brokers", strings.FieldsFunc(o.brokers, func(r rune) bool { return r == ',' || r == ' ' }))
	t.addLogin(file)
	text, err := yaml.Marshal(file)
	if err != nil {
		return t, fmt.Errorf("encode the addresses: %w", err)
	}
	if t.config, err = config.Parse(text, os.LookupEnv, config.ReadReference); err != nil {
		return t, fmt.Errorf("check DSN, BROKERS and LOGIN: %w", err)
	}
	if t.spec, err = wiring.Spec(t.config, zerolog.Nop()); err != nil {
		return t, fmt.Errorf("check LOGIN: %w", err)
	}
	if t.postgres, err = pgconn.ParseConfig(t.spec.DSN); err != nil {
		return t, fmt.Errorf("check DSN: %w", err)
	}
	return t, nil
}

func readLogin(path string) (map[string]*yaml.Node, error) {
	if path == "" {
		return nil, nil
	}
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("read LOGIN: %w", err)
	}
	allowed := "it may have only the keys " + strings.Join(loginKeys, ", ")
	var sections map[string]map[string]yaml.Node
	if yaml.Unmarshal(text, &sections) != nil { // the parser's error can quote a secret
		return nil, fmt.Errorf("%s is not YAML with sections such as kafka; %s", path, allowed)
	}
	login := map[string]*yaml.Node{}
	for name, section := range sections {
		for field, value := range section {
			login[name+"."+field] = &value
		}
	}
	for _, key := range slices.Sorted(maps.Keys(login)) {
		if !slices.Contains(loginKeys, key) {
			return nil, fmt.Errorf("remove %s from %s; %s", key, path, allowed)
		}
	}
	return login, nil
}

func (t target) addLogin(file document) {
	for key, value := range t.login {
		set(file, key, value)
	}
}

// The variables by which walrelay gets secrets, so that they are in no file and on no command line.
const (
	dsnVariable           = "WALRELAY_ACCEPTANCE_DSN"
	kafkaPasswordVariable = "WALRELAY_ACCEPTANCE_KAFKA_PASSWORD"
)

func (t target) environment() []string {
	return append(os.Environ(),
		dsnVariable+"="+t.spec.DSN, kafkaPasswordVariable+"="+t.config.Kafka.SASL.Password.Reveal())
}

// initFlags returns the flags by which init reaches the servers. It has none for OAuth, and then only writes the file.
func (t target) initFlags() []string {
	k := t.config.Kafka
	flags := []string{"--dsn=${" + dsnVariable + "}", "--brokers=" + strings.Join(k.Brokers, ",")}
	if k.TLS.Enabled {
		flags = append(flags, "--tls", "--tls-ca="+k.TLS.CA, "--tls-cert="+k.TLS.Cert, "--tls-key="+k.TLS.Key)
	}
	switch {
	case !k.SASL.Password.IsZero():
		flags = append(flags, "--sasl-mechanism="+k.SASL.Mechanism, "--sasl-username="+k.SASL.Username,
			"--sasl-password=${"+kafkaPasswordVariable+"}")
	case k.SASL.Mechanism == "aws-msk-iam":
		flags = append(flags, "--sasl-mechanism="+k.SASL.Mechanism)
	}
	return flags
}

// secrets returns the texts that the report must not have.
func (t target) secrets() []string {
	s := t.config.Kafka.SASL
	return []string{
		t.postgres.Password, s.Password.Reveal(), s.Token.Reveal(), s.SecretKey.Reveal(), s.SessionToken.Reveal(),
		s.ClientSecret.Reveal(),
	}
}
