package sandbox

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walrelay/walrelay/internal/config"
)

func TestWrongInputIsRefusedBeforeAnyServerStarts(t *testing.T) {
	for _, c := range []struct{ file, dsn, want string }{
		{"name: a\nformat: {value: avro, schema-registry: {kind: glue}}", "", "stand-in only for Confluent's"},
		{"name: a\nsnapshot: {mode: only}", "", "would not stream"},
		{"name: a", "postgres://u@nowhere..invalid:port/db", "--dsn: "},
		{"", "", "name"},
	} {
		_, err := ParseFile([]byte(c.file))
		if err = errors.Join(err, Options{DSN: c.dsn}.validate()); err == nil || !strings.Contains(err.Error(), c.want) {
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

func TestTheRowsOfAnOutboxThatIsNewerThanTheSchemaAreSent(t *testing.T) {
	old := table{ID: "1/1", Name: "public.outbox", Keyed: true}
	v := supervisor{
		servers: &servers{dsn: "postgres://127.0.0.1:1/dev", broker: "127.0.0.1:1"}, admin: "127.0.0.1:1",
		initial: schema{old},
	}
	for name, c := range map[string]struct {
		entry string
		now   schema
		want  string
	}{
		"from the start":          {old.Name, schema{old}, config.OutboxNone},
		"created again":           {old.Name, schema{{ID: "1/2", Name: old.Name, Keyed: true}}, config.OutboxAll},
		"without a key":           {old.Name, schema{{ID: "1/2", Name: old.Name}}, config.OutboxNone},
		"not created yet":         {old.Name, nil, config.OutboxAll},
		"a pattern with no table": {"public.out*", nil, config.OutboxNone},
	} {
		v.file.Text = []byte("name: a\noutbox: [{table: " + c.entry + ", snapshot: none}]")
		_, file, err := v.plan(t.Context(), c.now)
		if err != nil {
			t.Fatal(err)
		}
		if got := file.Outbox[0].Snapshot; got != c.want {
			t.Errorf("%s: snapshot is %s, want %s", name, got, c.want)
		}
	}
}

func TestDevTakesNoPublicationThatAnotherMayUse(t *testing.T) {
	for name, c := range map[string]struct {
		o           Options
		existing    bool
		taken, want string
	}{
		"managed":              {Options{DSN: "own"}, false, "", "p"},
		"there before":         {Options{DSN: "own"}, false, "p", "temporary"},
		"from the set-up":      {Options{Setup: "migrate"}, true, "", "p"},
		"from the command":     {Options{}, true, "", "temporary"},
		"in your own database": {Options{DSN: "own", Setup: "migrate"}, true, "", "temporary"},
	} {
		notified := false
		c.o.Notify = func(string) { notified = true }
		v := supervisor{o: c.o, file: File{Text: []byte("name: a")}, slot: "temporary"}
		got := v.choosePublication(config.ProductionNames{Publication: "p", Existing: c.existing}, []string{c.taken})
		if got != c.want || notified != (got == v.slot) {
			t.Errorf("%s: %s, notified: %t", name, got, notified)
		}
	}
}

func TestTheJDBCURLEscapesOrHidesThePassword(t *testing.T) {
	db, s := &pgconn.Config{Host: "::1", Port: 1, Database: "dev", User: "u", Password: "a&b"}, &servers{}
	for hide, password := range map[bool]string{false: "a%26b", true: "***"} {
		got := s.variables(db, hide)
		if !slices.Contains(got, "JDBC_DATABASE_URL=jdbc:postgresql://[::1]:1/dev?user=u&password="+password) {
			t.Errorf("got %q", got)
		}
	}
}
