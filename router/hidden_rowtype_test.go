package router

import (
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router/format"
	"github.com/walrelay/walrelay/router/outbox"
)

// The types of these tests, beside those of newRowTypes.
const (
	oidUsers, oidUsersArray, oidUsersRange, oidGone, oidPart = 90001, 90002, 90003, 90004, 90005

	relUsers, relPart = 80001, 80005
)

// rowTypes are the catalog entries for users and for an array, a range and a partition of it.
func rowTypes() *format.Resolver {
	row := func(relation uint32, kin ...uint32) (r format.RowTypeRow, fields []format.FieldRow) {
		r = format.RowTypeRow{Relation: relation, Related: kin}
		for _, f := range []format.FieldRow{{Name: "id", OID: pgtype.Int4OID}, {Name: "email", OID: pgtype.TextOID}, {Name: "pw", OID: pgtype.TextOID}} {
			fields = append(fields, f)
			r.Attributes = append(r.Attributes, format.AttributeRow{FieldRow: f, Since: 5})
		}
		return r, fields
	}
	types := new(format.Resolver)
	users, fields := row(relUsers)
	part, _ := row(relPart, relUsers)
	types.Add(
		format.TypeRow{OID: oidUsers, Schema: "public", Name: "users", Class: 'c', Delim: ',', Fields: fields, Row: users},
		format.TypeRow{OID: oidUsersArray, Schema: "public", Name: "_users", Class: 'b', Delim: ',', Elem: oidUsers},
		format.TypeRow{OID: oidUsersRange, Schema: "public", Name: "span", Class: 'r', Delim: ',', Row: format.RowTypeRow{Bounds: oidUsers}},
		format.TypeRow{OID: oidPart, Schema: "public", Name: "users_1", Class: 'c', Delim: ',', Fields: fields, Row: part},
	)
	return types
}

func usersRelation(t *testing.T, oid uint32, name string) *replication.Relation {
	rel := relationOf(t, name, "id int", "email text", "pw text")
	rel.OID = oid
	return rel
}

// newRowTypeRouter hides pw and the e-mail of users.
func newRowTypeRouter(t *testing.T, change func(o *Options)) *Router {
	t.Helper()
	types := rowTypes()
	o := testOptions()
	o.Types = func(oid uint32) (*format.Type, error) { return types.Type(oid), nil }
	o.Columns = map[string]ColumnOptions{"public.users": {Exclude: []string{"pw"}, Masks: map[string]format.Mask{"email": {Kind: format.MaskFixed, Text: "*"}}}}
	if change != nil {
		change(&o)
	}
	r := mustRouter(t, o, newFixedTopics())
	if err := r.Guard(usersRelation(t, relUsers, "users")); err != nil {
		t.Fatal(err)
	}
	return r
}

// routed returns the keys and values of a change's records.
func routed(t *testing.T, r *Router, c *replication.Change) string {
	t.Helper()
	b := NewBatch(Limits{Bytes: 1 << 20, Records: 1000})
	if err := r.Route(c, b); err != nil {
		return "error: " + err.Error()
	}
	var all strings.Builder
	for _, rec := range b.records {
		all.Write(b.bytes(rec.key))
		all.WriteByte(' ')
		all.Write(b.bytes(rec.value))
		all.WriteByte('\n')
	}
	return all.String()
}

func TestNothingHiddenLeavesThroughRowTypes(t *testing.T) {
	for _, tt := range []struct {
		name string
		oid  uint32
		text string
		want string // of `after`, or of a dead letter
	}{
		{"a row", oidUsers, `(1,mail-secret,pw-secret)`, `{"id":1,"v":{"id":1,"email":"*"}}`},
		{"an array of rows", oidUsersArray, `{"(1,mail-secret,pw-secret)"}`, `{"id":1,"v":[{"id":1,"email":"*"}]}`},
		{"a range of rows", oidUsersRange, `["(1,mail-secret,pw-secret)",)`, `{"id":1}`},
		{"a row of a partition", oidPart, `(1,mail-secret,pw-secret)`, `{"id":1,"v":{"id":1,"email":"*"}}`},
		{"a row with more fields than its type", oidUsers, `(1,mail-secret,pw-secret,4)`, `"reason":"encode"`},
		{"no row at all", oidUsers, `pw-secret`, `"reason":"encode"`},
		{"a type that is gone, and may have been a row's", oidGone, `(1,mail-secret,pw-secret)`, `"reason":"encode"`},
		{"a type that is gone, and was none", oidGone, `new`, `{"id":1,"v":"new"}`},
	} {
		t.Run(tt.name, func(t *testing.T) {
			rel := relationOf(t, "audit", "id int", "v text")
			rel.Columns[1].TypeOID = tt.oid
			got := routed(t, newRowTypeRouter(t, nil), insertOf(rel, "1", tt.text))
			if !strings.Contains(got, tt.want) || strings.Contains(got, "secret") {
				t.Errorf("got %s, want %s", got, tt.want)
			}
			got = routed(t, newRowTypeRouter(t, func(o *Options) { o.DeadLetterOn = nil }), insertOf(rel, "1", tt.text))
			if strings.Contains(got, "secret") {
				t.Errorf("where dead letters stop the stream: %s", got)
			}
		})
	}
}

// A dead letter with another reason contains the row without its hidden values.
func TestADeadLetterWithARowValue(t *testing.T) {
	rel := relationOf(t, "audit", "id int", "v text", "w text")
	rel.Columns[1].TypeOID = oidUsers
	got := routed(t, newRowTypeRouter(t, nil), insertOf(rel, "1", `(1,mail-secret,pw-secret)`, "\xff"))
	if !strings.Contains(got, `"reason":"encode"`) || !strings.Contains(got, `"v":"{\"id\":1,\"email\":\"*\"}"`) || strings.Contains(got, "secret") {
		t.Errorf("got %s", got)
	}
}

func TestARowValueAsAnEventsPayload(t *testing.T) {
	rel := relationOf(t, "outbox", "id text", "event_type text", "payload text")
	rel.Columns[2].TypeOID = oidUsers
	r := newRowTypeRouter(t, func(o *Options) {
		o.Outbox = []outbox.Options{{Schema: "public", Table: "outbox", Headers: []string{"payload"}}}
	})
	for text, want := range map[string]string{
		`(1,mail-secret,pw-secret)`: `{"id":1,"email":"*"}`,
		`(mail-secret)`:             `"reason":"encode"`,
	} {
		if got := routed(t, r, insertOf(rel, "e1", "t", text)); !strings.Contains(got, want) || strings.Contains(got, "secret") {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestARowValueInTheKey(t *testing.T) {
	rel := relationOf(t, "audit", "id int", "v text")
	rel.Columns[0].Identity, rel.Columns[1].Identity = false, true
	rel.Columns[1].TypeOID = oidUsers
	if got := routed(t, newRowTypeRouter(t, nil), insertOf(rel, "1", `(1,mail-secret,pw-secret)`)); !strings.Contains(got, "different rows would have the same key") {
		t.Errorf("got %s", got)
	}
}

// A column of the row type that may be the hidden one under another name ends the stream, as it does in the table
// itself.
func TestARowTypeWithoutAHiddenColumn(t *testing.T) {
	types := rowTypes()
	renamed := format.RowTypeRow{Relation: relUsers, Attributes: []format.AttributeRow{
		{FieldRow: format.FieldRow{Name: "id", OID: pgtype.Int4OID}}, {FieldRow: format.FieldRow{Name: "email", OID: pgtype.TextOID}}, {FieldRow: format.FieldRow{Name: "password", OID: pgtype.TextOID}}}}
	var fields []format.FieldRow
	for _, a := range renamed.Attributes {
		fields = append(fields, a.FieldRow)
	}
	types.Add(format.TypeRow{OID: oidUsers, Schema: "public", Name: "users", Class: 'c', Delim: ',', Fields: fields, Row: renamed})
	r := newRowTypeRouter(t, func(o *Options) { o.Types = func(oid uint32) (*format.Type, error) { return types.Type(oid), nil } })
	rel := relationOf(t, "audit", "id int", "v text")
	rel.Columns[1].TypeOID = oidUsers
	err := r.Route(insertOf(rel, "1", `(1,mail-secret,pw-secret)`), NewBatch(Limits{Bytes: 1 << 20, Records: 1000}))
	if !checkpoint.IsRefusal(err) || !strings.Contains(err.Error(), `"password"`) {
		t.Errorf("got %v", err)
	}
}

// The table has taken the name of another one, whose entry hides columns that it lacks.
func TestARowTypeIsHiddenByColumnNumberUnderAnotherEntry(t *testing.T) {
	o, types := testOptions(), rowTypes()
	o.Types = func(oid uint32) (*format.Type, error) { return types.Type(oid), nil }
	o.Columns = map[string]ColumnOptions{"public.former": {Exclude: []string{"pw"}}, "public.users": {Exclude: []string{"pan"}}}
	o.Bound = map[string][]checkpoint.HiddenTable{"public.former": {
		{OID: relUsers, Columns: map[string][]int16{"pw": {3}}, Layout: []string{"id", "email", "pw"}},
	}}
	r := mustRouter(t, o, newFixedTopics())
	if err := r.Guard(); err != nil { // the table itself is set aside
		t.Fatal(err)
	}
	rel := relationOf(t, "audit", "id int", "v text")
	rel.Columns[1].TypeOID = oidUsers
	if got := routed(t, r, insertOf(rel, "1", `(1,mail,pw-secret)`)); !strings.Contains(got, `"v":{"id":1,"email":"mail"}`) {
		t.Errorf("got %s", got)
	}
}

// Columns hidden in a partitioned table are also hidden in its partitions, when these are published separately and
// after they are detached.
func TestPartitionsOfATableWithHiddenColumns(t *testing.T) {
	part := usersRelation(t, relPart, "users_1")
	row := insertOf(part, "1", "mail-secret", "pw-secret")
	want := `"after":{"id":1,"email":"*"}`
	r := newRowTypeRouter(t, func(o *Options) { o.Ancestors = func(uint32) ([]uint32, error) { return []uint32{relUsers}, nil } })
	if got := routed(t, r, row); !strings.Contains(got, want) {
		t.Errorf("published by itself: %s", got)
	}
	r = newRowTypeRouter(t, nil)
	r.Partition(relPart, relUsers)
	if got := routed(t, r, row); !strings.Contains(got, want) {
		t.Errorf("detached: %s", got)
	}
	r = newRowTypeRouter(t, func(o *Options) {
		o.Columns["public.users_1"] = ColumnOptions{Exclude: []string{"id"}, Masks: map[string]format.Mask{"email": {Kind: format.MaskNull}}}
		o.Keys = map[string][]string{"public.users_1": {"email"}}
	})
	r.Partition(relPart, relUsers)
	if got := routed(t, r, row); strings.Contains(got, "secret") {
		t.Errorf("with an entry of its own: %s", got)
	}
}
