package sandbox

import (
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/config"
)

func TestWrongInputIsRefusedBeforeAnyServerStarts(t *testing.T) {
	for _, c := range []struct{ file, dsn, want string }{
		{"name: a\nformat: {value: avro, schema-registry: {kind: glue}}", "", "stand-in only for Confluent's"},
		{"name: a\nsnapshot: {mode: only}", "", "would not stream"},
		{"name: a", "postgres://u@nowhere..invalid:port/db", "--dsn: "},
		{"", "", "name"},
	} {
		if _, err := validate([]byte(c.file), c.dsn); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func TestTheConnectorInheritsNoAddressOrLogin(t *testing.T) {
	for _, name := range []string{"PGHOSTADDR", "OTEL_EXPORTER_OTLP_ENDPOINT", "AWS_PROFILE", "HTTP_PROXY"} {
		t.Setenv(name, "nowhere..invalid")
	}
	// A child with a nil environment inherits everything.
	if env := connectorEnvironment(); env == nil || strings.Contains(strings.Join(env, " "), "nowhere") {
		t.Error("the connector inherits one of the variables")
	}
}

func TestOnlyALostOutboxOrSchemaNeedsAFreshStart(t *testing.T) {
	outbox, orders := table{ID: "1/1", Name: "public.outbox"}, table{ID: "1/2", Name: "public.orders"}
	file := config.Config{Outbox: []config.Outbox{{Table: "*.outbox"}}}
	for name, c := range map[string]struct {
		old, now schema
		want     bool
	}{
		"first table":      {nil, schema{orders}, false},
		"table dropped":    {schema{outbox, orders}, schema{outbox}, false},
		"outbox replaced":  {schema{outbox, orders}, schema{orders, {ID: "1/3", Name: outbox.Name}}, true},
		"another database": {schema{orders}, schema{{ID: "2/2", Name: orders.Name}}, true},
	} {
		if got := c.now.replaces(c.old, file); got != c.want {
			t.Errorf("%s: %t", name, got)
		}
	}
}
