package wiring

import (
	"fmt"
	"strings"
	"testing"

	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/internal/config"
)

func parseTopics(text string) (config.Config, error) {
	return config.Parse([]byte("name: eu\nsource: {dsn: 'postgres://u@db/shop'}\nkafka: {brokers: [kafka:9092]}\n"+text),
		func(string) (string, bool) { return "", false }, nil)
}

func TestRoutesNameTopicsAndSources(t *testing.T) {
	const topics = `
topics:
  prefix: shop
  overrides: {tenant_7.logs: {topic: logs}, tenant_7.orders: {partitions: 24}}
  routes:
    - {match: 'tenant_0\..*', topic: 'own.{table}'}
    - {match: 'tenant_(\d+)\.(.*)', topic: '{prefix}.$2', shared: source-in-key, source: '{name}-$1'}
    - {match: 'org_.*\.(.*)', topic: '$1', shared: source-in-key}
`
	for _, tt := range []struct{ format, table, want, replayed string }{
		{"plain", "tenant_7.orders", "shop.orders {true true __source eu-7 }", "r.orders"},
		{"plain", "tenant_0.orders", "own.orders {true false   }", "r.own.orders"},
		{"plain", "tenant_7.logs", "logs {false false   }", "r.logs"},
		{"plain", "my_tenant_7.orders", "shop.my_tenant_7.orders {false false   }", "r.my_tenant_7.orders"},
		{"plain", "org_a.Order Items", "Order_Items-dbc868c6 {true true __source eu.org_a.Order Items }", "r.Order_Items-dbc868c6"},
		{"debezium", "org_a.Order Items", "Order_Items {true true __source eu.org_a.Order_Items Order_Items}", "r.Order_Items"},
	} {
		c, err := parseTopics(topics + "format: {types: " + tt.format + "}")
		if err != nil {
			t.Fatal(err)
		}
		spec, err := Spec(c, zerolog.Nop())
		if err != nil {
			t.Fatal(err)
		}
		schema, table, _ := strings.Cut(tt.table, ".")
		s := spec.Router.Sharing(schema, table)
		got := fmt.Sprintf("%s {%t %t %s %s %s}", spec.Router.TableTopic(schema, table),
			s.Routed, s.Shared, s.Field, s.Source, s.Namespace)
		if got != tt.want {
			t.Errorf("%s: %s, want %s", tt.table, got, tt.want)
		}
		if replayed, _, err := tableTopics(c, "r"); err != nil || replayed(schema, table) != tt.replayed {
			t.Errorf("%s is not replayed to %s: %v", tt.table, tt.replayed, err)
		}
		if n := spec.Topics.For("shop.orders").Partitions; n != 24 {
			t.Errorf("the routed topic has %d partitions, not those of the override", n)
		}
	}
}

func TestMistakesInRoutesAreNamed(t *testing.T) {
	for text, want := range map[string]string{
		`topics: {routes: [{topic: a}]}`:                           "topics.routes[0].match: is missing",
		`topics: {routes: [{match: a}]}`:                           "topics.routes[0].topic: is missing",
		`topics: {routes: [{match: '(?!a)', topic: a}]}`:           "RE2",
		`topics: {routes: [{match: a, topic: $1}]}`:                "match has no group $1",
		`topics: {routes: [{match: a, topic: a/b}]}`:               "not '/'",
		`topics: {routes: [{match: a, topic: eu.dead-letter}]}`:    "the dead-letter topic",
		`topics: {routes: [{match: a, topic: a, source: b}]}`:      "requires shared: source-in-key",
		`topics: {routes: [{match: a, topic: a, shared: unique}]}`: "is not one of the choices",
		`topics: {source: '{db}'}`:                                 "unknown field {db}",
		`topics: {source-field: a.b}`:                              "is not a valid name of a field",
		"topics: {shared: source-in-key}\nformat: {key: string}":   "a key has only one",
	} {
		if _, err := parseTopics(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", text, err, want)
		}
	}
}
