package main

import (
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/internal/dev/harness"
)

func TestARowKeepsOnlyItsMissingValues(t *testing.T) {
	target := harness.Postgres(t)
	target.Exec(schema)
	db, err := pgx.Connect(t.Context(), target.DSN())
	must(t, err)
	defer db.Close(t.Context())
	for _, step := range []struct{ name, op, after, missing, want string }{
		{"an insert", "c", `{"id":1,"body":"long","email":"a"}`, "", `{"id": 1, "body": "long", "email": "a"}`},
		{"a hidden column", "u", `{"id":1}`, `["body"]`, `{"id": 1, "body": "long"}`},
		{"a placeholder", "u", `{"id":1,"body":"__walrelay_unchanged"}`, `["body"]`, `{"id": 1, "body": "long"}`},
		{"a hidden large value", "u", `{"id":1}`, "", `{"id": 1}`},
	} {
		r := &kgo.Record{Topic: "t", Key: []byte(`{"id":1}`), Value: []byte(`{"op":"` + step.op + `","after":` + step.after + `}`)}
		if step.missing != "" {
			r.Headers = []kgo.RecordHeader{{Key: "toast-missing", Value: []byte(step.missing)}}
		}
		must(t, pgx.BeginFunc(t.Context(), db, func(tx pgx.Tx) error { return apply(t.Context(), tx, r) }))
		if got := target.Value(`SELECT row::text FROM copy`); got != step.want {
			t.Errorf("after %s, the copy has %s, want %s", step.name, got, step.want)
		}
	}
}
