package outbox

import (
	"fmt"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/router/lookup"
	events "github.com/walrelay/walrelay/router/outbox"
)

const markTypes = `CREATE TYPE state AS ENUM ('NEW', 'SENT', 'SKIPPED'); CREATE DOMAIN state_domain AS state;
	CREATE TYPE usual AS ENUM ('pending', 'processed', 'failed')`

// read creates the table outbox anew and describes it.
func (s *stand) read(t *testing.T, conn *replication.Conn, columns string, o events.Options) (Table, error) {
	t.Helper()
	s.Exec("DROP TABLE IF EXISTS outbox; CREATE TABLE outbox (" + columns + ")")
	oid := s.oid("outbox")
	described, err := replication.Describe(t.Context(), conn, []uint32{oid})
	if err != nil {
		t.Fatal(err)
	}
	o.Schema, o.Table, o.Topic = "public", "outbox", "events"
	r, err := connector.NewStaticRouter(connector.RouterInput{
		Options: router.Options{Outbox: []events.Options{o}}, Lookup: lookup.New(t.Context(), conn),
	})
	if err != nil {
		t.Fatal(err)
	}
	return ReadTable(t.Context(), conn, r, described[oid], connector.AfterMark)
}

func TestSelectingMarkingAndVerifyingAgreeOnWhatIsPublished(t *testing.T) {
	s := newStand(t, markTypes)
	conn := s.connect()
	for _, tt := range []struct{ column, values, rows, pending, refused string }{
		{column: "timestamptz", rows: "(NULL), (now())", pending: "1"},
		{column: "boolean", rows: "(NULL), (false), (true)", pending: "1,2"},
		{column: "boolean NOT NULL DEFAULT false", rows: "(false), (true)", pending: "1"},
		{column: "boolean NOT NULL DEFAULT true", values: "false", rows: "(false), (true)", pending: "2"},
		{column: "smallint DEFAULT 1", values: "02,-1", rows: "(1), (2), (-1), (NULL)", pending: "1,4"},
		{column: "text NOT NULL", values: `it's \,b`, rows: `('it''s \'), ('b'), ('b '), ('B')`, pending: "3,4"},
		{column: "char(6)", values: "SENT", rows: "('SENT'), ('NEW')", pending: "2"},
		{column: "state", values: "SENT,SKIPPED", rows: "('NEW'), ('SENT'), ('SKIPPED'), (NULL)", pending: "1,4"},
		{column: "state_domain", values: "SENT", rows: "('NEW'), ('SENT')", pending: "1"},

		{column: "timestamptz DEFAULT now()", refused: "a new row would count as published"},
		{column: "timestamptz", values: "1", refused: "takes no value"},
		{column: "boolean DEFAULT true", refused: "a new row would count as published"},
		{column: "smallint DEFAULT -1", values: "2,-1", refused: "a new row would count as published"},
		{column: "varchar(9) DEFAULT 'SENT'", values: "SENT", refused: "a new row would count as published"},
		{column: "smallint", values: "40000", refused: "not a value of type smallint"},
		{column: "int", values: "1 OR true", refused: "not a value of type integer"},
		{column: "text", refused: "needs a value"},
		{column: "state", values: "sent", refused: `no label "sent", only "NEW", "SENT", "SKIPPED"`},
		{column: "jsonb", values: "1", refused: "cannot be a mark"},
	} {
		values := strings.Split(tt.values, ",")
		table, err := s.read(t, conn, `id serial PRIMARY KEY, payload text, published_at timestamptz, "the Mark" `+tt.column,
			events.Options{Published: events.Published{Column: "the Mark", Value: values[0], Also: values[1:]}})
		if tt.refused != "" || err != nil {
			if tt.refused == "" || !checkpoint.IsRefusal(err) || !strings.Contains(err.Error(), tt.refused) {
				t.Errorf("%s: error %v, want a refusal with %q", tt.column, err, tt.refused)
			}
			continue
		}
		s.Exec(`INSERT INTO outbox ("the Mark") VALUES ` + tt.rows)
		ids := "SELECT coalesce(string_agg(id::text, ',' ORDER BY id), '') FROM outbox WHERE "
		if got := s.Value(ids + "(" + table.Pending + ") IS NULL"); got != "" {
			t.Errorf("%s: %s is NULL for some rows", tt.column, table.Pending)
		}
		if got := s.Value(ids + table.Pending); got != tt.pending {
			t.Errorf("%s: rows %s are pending, want %s", tt.column, got, tt.pending)
		}
		rows, err := replication.TextRows(t.Context(), conn,
			`SELECT "the Mark", `+table.Pending+` FROM outbox WHERE "the Mark" IS NOT NULL`)
		if err != nil {
			t.Fatal(err)
		}
		for _, row := range rows {
			if published := table.IsPublished(string(row[0])); published != (string(row[1]) == "f") {
				t.Errorf("%s: IsPublished(%q) = %t, unlike the SQL condition", tt.column, row[0], published)
			}
		}
		s.Exec("UPDATE outbox SET " + table.Set() + " WHERE " + table.Pending)
		if got := s.Value(ids + table.Pending); got != "" {
			t.Errorf("%s: rows %s are pending after marking", tt.column, got)
		}
	}
}

func TestStatusIsTrustedOnlyInADocumentedLayout(t *testing.T) {
	s := newStand(t, markTypes)
	conn := s.connect()
	const documented = "id serial PRIMARY KEY, event_type text, payload text, status "
	for _, tt := range []struct{ columns, rows, doubt string }{
		{documented + "smallint DEFAULT 0", "(1), (NULL)", ""},
		{documented + "int", "(0), (1)", ""},
		{documented + "int, retry_count int, next_retry_at timestamptz", "(1)", ""},
		{documented + "char(10) DEFAULT 'pending'", "('pending'), ('processed')", ""},
		{documented + "usual", "('pending')", ""},
		{documented + "int DEFAULT 1, published_at timestamptz", "(7)", ""},

		{documented + "int DEFAULT 0", "(1), (2)", `other values than 0, 1 (values found: "1", "2")`},
		{documented + "int DEFAULT 1", "(0)", "has the default 1"},
		{documented + "int", "(1)", "1 may be the value of a new row"},
		{documented + "text", "('pending'), ('PROCESSED')", `"PROCESSED"`},
		{documented + "text DEFAULT 'NEW'", "(NULL)", "has the default 'NEW'"},
		{documented + "usual", "('failed')", `"failed"`},
		{documented + "state", "(NULL)", `without the label processed, only with "NEW"`},
		{"id serial PRIMARY KEY, payload text, status int DEFAULT 0", "(0)", "not part of a documented layout"},
	} {
		table, err := s.read(t, conn, tt.columns, events.Options{})
		if err != nil {
			t.Fatal(err)
		}
		s.Exec("INSERT INTO outbox (status) VALUES " + tt.rows)
		doubt, err := table.CheckGuess(t.Context(), conn)
		if err != nil || (doubt == nil) != (tt.doubt == "") || doubt != nil && !strings.Contains(doubt.String(), tt.doubt) {
			t.Errorf("%s: %v, %v; want %q", tt.columns, doubt, err, tt.doubt)
		}
		if tt.doubt == "" {
			continue
		}
		if c, err := s.clean(table, CleanOptions{Batch: 10}); !checkpoint.IsRefusal(err) || c.Deleted > 0 {
			t.Errorf("%s: cleaning deleted %d rows, error %v; want a refusal", tt.columns, c.Deleted, err)
		}
	}
}

func TestASampleDoesNotWaitForALockedTable(t *testing.T) {
	s := newStand(t, markTypes)
	conn := s.connect()
	table, err := s.read(t, conn, "id int, event_type text, payload text, status int DEFAULT 1", events.Options{})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := s.connect().Exec(t.Context(), "BEGIN; LOCK TABLE outbox"); err != nil {
		t.Fatal(err)
	}
	if doubt, err := table.SampleGuess(t.Context(), conn); doubt == nil || err != nil {
		t.Errorf("%v, %v; want a doubt about the default", doubt, err)
	}
}

func TestMappedColumnsOrderTheBacklog(t *testing.T) {
	s := newStand(t, markTypes)
	conn := s.connect()
	const uuid = `id uuid PRIMARY KEY, payload text, "at" timestamp NOT NULL, `
	for _, tt := range []struct{ columns, occurred, seq, want string }{
		{uuid + "n int", "", "", "[id]"},
		{uuid + "n int", "at", "", "[at id]"},
		{uuid + "created_at timestamp NOT NULL", "at", "", "[at id]"},
		{uuid + "created_at timestamp NOT NULL, version int NOT NULL", "", "", "[created_at version id]"},
		{uuid + "created_at timestamp NOT NULL, version int NOT NULL", "", "version", "[created_at version id]"},
		{uuid + "created_at timestamp NOT NULL, version int NOT NULL, a int, UNIQUE (a, version)", "", "", "[created_at version id]"},
		{uuid + "created_at timestamp NOT NULL, aggregate_seq int NOT NULL", "", "", "[created_at aggregate_seq id]"},
		{uuid + "created_at timestamp NOT NULL, n int NOT NULL", "", "n", "[created_at n id]"},
		{"tenant int, id uuid, payload text, aggregate_seq int NOT NULL, PRIMARY KEY (tenant, id)", "", "", "[tenant aggregate_seq id]"},
		{uuid + "version int NOT NULL", "at", "", "[at version id]"},
		{uuid + "millis bigint NOT NULL", "millis", "", "[millis id]"},
		{uuid + "n int NOT NULL", "at", "n", "[n at id]"},
		{uuid + "n int, maybe timestamp", "maybe", "n", "[id]"},
		{`id bigserial PRIMARY KEY, payload text, "at" timestamp NOT NULL`, "at", "", "[id]"},
	} {
		mapped := map[string]string{}
		for role, column := range map[string]string{"occurred": tt.occurred, "seq": tt.seq} {
			if column != "" {
				mapped[role] = column
			}
		}
		table, err := s.read(t, conn, tt.columns, events.Options{Columns: mapped})
		if got := fmt.Sprint(table.Order.Columns); err != nil || got != tt.want {
			t.Errorf("%s with %v: %s, %v; want %s", tt.columns, mapped, got, err, tt.want)
		}
	}
}
