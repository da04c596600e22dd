package config

import (
	"reflect"
	"slices"
	"strings"
	"testing"
)

// notPortable lists the keys that walrelay dev leaves out, each with all keys below it.
const notPortable = `source.dsn source.primary-dsn source.host source.port source.user source.password source.database
source.sslmode source.password-command source.iam source.heartbeat-query source.slot source.publication
source.publication-mode source.toast-memory source.max-retained-wal source.hold source.spool-limit source.catch-up
source.on-lost-slot
source.poll-interval snapshot.dsn snapshot.chunk-rows snapshot.chunk-bytes snapshot.readers snapshot.max-rate
snapshot.priority snapshot.order topics.replication-factor topics.create topics.overrides.*.replication-factor
format.schema-registry.url format.schema-registry.region format.schema-registry.registry format.schema-registry.username
format.schema-registry.password format.schema-registry.token format.schema-registry.token-url
format.schema-registry.client-id format.schema-registry.client-secret format.schema-registry.scope
format.schema-registry.audience format.schema-registry.logical-cluster format.schema-registry.identity-pool
format.schema-registry.tls kafka.brokers kafka.tls kafka.sasl kafka.client-id kafka.transactional-id
kafka.transaction-timeout kafka.checkpoint-topic batch replay audit.budget on-fenced stop-timeout admin log`

func TestEachKeyIsPortableOrNot(t *testing.T) {
	var walk func(path string, typ reflect.Type)
	walk = func(path string, typ reflect.Type) {
		switch {
		case isGroupList(typ):
			walk(path+"[]", typ.Elem())
		case typ.Kind() == reflect.Map:
			walk(path+".*", typ.Elem())
		case isGroup(typ):
			for _, f := range fieldsOf(reflect.Zero(typ)) {
				key, taken := join(path, f.key), newTable().isPortable(join(path, f.key))
				if taken == slices.Contains(strings.Fields(notPortable), key) {
					t.Errorf("may walrelay dev take %s from production? Declare it portable, or add it to notPortable", key)
				}
				if taken {
					walk(key, f.value.Type())
				}
			}
		case holdsSecret(typ) && typ != reflect.TypeFor[Mask]():
			t.Errorf("%s is a secret, an address or a command, and must not be portable", path)
		}
	}
	walk("", reflect.TypeFor[Config]())
}

func portableForTest(t *testing.T, file string) ([]byte, Config, error) {
	env := func(name string) (string, bool) {
		if name == "LIVE" {
			t.Error("the variable of a secret is read")
		}
		return "null", name == "PREFIX"
	}
	return Portable([]byte(file), env,
		map[string]string{"source.dsn": "postgres://u@local/db", "kafka.brokers": "local:1"})
}

func TestAPortableFileHasNothingOfProduction(t *testing.T) {
	text, c, err := portableForTest(t, `
x-login: &login {host: LIVE, password-command: [LIVE], tables: ["public.*", "!public.b"]}
name: shop # LIVE
defaults: 2
source:
  <<: *login
  heartbeat-query: SELECT LIVE
  columns:
    public.a: {mask: {mail: {hmac-sha256: "${LIVE}"}, phone: null, note: {fixed: "$${x}"}}}
outbox: [{table: public.outbox, null-payload: null, where: {queue: [a, b]}}]
topics:
  prefix: ${PREFIX}
  overrides: {public.a: {replication-factor: 3, config: {min.insync.replicas: "2", retention.ms: "5"}}}
kafka: {brokers: ["LIVE:1"], tls: {ca: LIVE}, sasl: {password: "${file:LIVE}"}}
admin: {token: "${LIVE}"}
`)
	if err != nil {
		t.Fatal(err)
	}
	if strings.Contains(string(text), "LIVE") || strings.Contains(string(text), "replica") {
		t.Errorf("production is in:\n%s", text)
	}
	if len(c.Source.Tables) != 2 || len(c.Source.Columns["public.a"].Mask) != 3 || c.Topics.Prefix != "null" {
		t.Errorf("a portable key is missing from:\n%s", text)
	}
	if again, err := Parse(text, nil, nil); err != nil || !reflect.DeepEqual(again, c) {
		t.Errorf("the file has another configuration (%v):\n%s", err, text)
	}
}

func TestAPortableFileKeepsItsProblems(t *testing.T) {
	for file, want := range map[string]string{
		"name: a\n\noutbx: []":                    "did you mean outbox? (line 3",
		"name: ${file:name}":                      "reads no files of production",
		"name: ${UNSET}":                          "UNSET is not set",
		"name: a\nsource: 1":                      "must be a mapping",
		"name: a\nsource: {tables: [!public.a ]}": "YAML tag",
		"[a]": "must be a mapping",
	} {
		if _, _, err := portableForTest(t, file); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", file, err, want)
		}
	}
}
