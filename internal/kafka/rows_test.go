package kafka

import (
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/router/outbox"
)

// null stands for NULL in rowOf.
const null = "\x00NULL"

// testEvents is a relation of outbox rows: id, key, topic, payload.
func testEvents(t testing.TB) (*replication.Relation, outbox.Options) {
	return relationOf(t, "outbox", "id text", "aggregate_id text", "event_type text", "payload text"),
		outbox.Options{Schema: "public", Table: "outbox", Topic: "{event_type}"}
}

// testOptions are the defaults of the configuration, as far as the router sees them.
func testOptions() router.Options {
	return router.Options{
		Name: "shop", Database: "shop", Prefix: "shop",
		Tables:          func(string, string) bool { return true },
		Messages:        func(string) bool { return true },
		MessageTopic:    "shop.message",
		Tombstones:      true,
		DeadLetterTopic: "shop.dead-letter",
		DeadLetterOn:    []string{router.ReasonOversize, router.ReasonRoute, router.ReasonEncode, router.ReasonMalformed},
	}
}

func mustRouter(t testing.TB, o router.Options, topics router.Topics) *router.Router {
	t.Helper()
	r, err := router.NewRouter(o, topics)
	if err == nil {
		err = r.Guard()
	}
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// relationOf makes a relation of "name type" columns.
func relationOf(t testing.TB, name string, columns ...string) *replication.Relation {
	t.Helper()
	oids := map[string]uint32{
		"bytea": pgtype.ByteaOID, "bigint": pgtype.Int8OID, "smallint": pgtype.Int2OID, "int": pgtype.Int4OID, "text": pgtype.TextOID, "json": pgtype.JSONOID,
		"varchar": pgtype.VarcharOID, "timestamp": pgtype.TimestampOID, "timestamptz": pgtype.TimestamptzOID, "uuid": pgtype.UUIDOID, "jsonb": pgtype.JSONBOID,
	}
	rel := &replication.Relation{OID: 16384, Schema: "public", Name: name}
	for i, c := range columns {
		column, typ, _ := strings.Cut(c, " ")
		oid, ok := oids[typ]
		if !ok {
			t.Fatalf("no OID for type %q", typ)
		}
		rel.Columns = append(rel.Columns, replication.Column{Name: column, TypeOID: oid, TypeMod: -1, Identity: i == 0})
	}
	return rel
}

func insertOf(rel *replication.Relation, texts ...string) *replication.Change {
	return &replication.Change{Op: replication.OpCreate, LSN: 0x2FFFF00, Relation: rel, New: rowOf(texts...)}
}

func rowOf(texts ...string) replication.Tuple {
	row := make(replication.Tuple, len(texts))
	for i, s := range texts {
		row[i] = replication.Value{Kind: replication.ValueText, Text: []byte(s)}
		if s == null {
			row[i] = replication.Value{Kind: replication.ValueNull}
		}
	}
	return row
}

// wideRow is an insert of ten columns of usual types.
func wideRow(t testing.TB) *replication.Change {
	rel := relationOf(t, "orders", "id bigint", "customer bigint", "state text", "note text", "placed timestamptz",
		"changed timestamp", "data jsonb", "ref uuid", "n int", "code varchar")
	return insertOf(rel, "123456789", "42", "paid", "left at the door, \"please ring\"", "2026-12-01 05:54:20.512345+00",
		"2026-12-01 05:54:20.5", `{"items": [{"sku": "a-1", "n": 2}], "total": "12.50"}`, "3fa85f64-5717-4562-b3fc-2c963f66afa6", null, "AB-12")
}
