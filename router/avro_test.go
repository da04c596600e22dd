package router

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router/format"
	"github.com/walrelay/walrelay/router/schema"
)

// avroSample is a type, a default for it, and values that it has. Some of them fit no schema.
type avroSample struct {
	oid    uint32
	mod    int32
	def    string
	values []string
}

func avroUserTypes() map[uint32]*format.Type {
	text := format.Builtin(pgtype.TextOID)
	return map[uint32]*format.Type{
		20001: {OID: 20001, Name: "mood", Schema: "public", Kind: format.KindEnum, Labels: []string{"sad", `"ok"`}},
		20002: {OID: 20002, Name: "email", Schema: "public", Kind: format.KindDomain, Base: text, Mod: format.NoMod},
		20003: {OID: 20003, Name: "hstore", Schema: "public", Kind: format.KindHstore},
		20004: {OID: 20004, Name: "pair", Schema: "public", Kind: format.KindComposite, Fields: []format.Field{
			{Name: "a", Type: text, Mod: format.NoMod}, {Name: "b", Type: format.Builtin(pgtype.Int4OID), Mod: format.NoMod},
		}},
		20005: {OID: 20005, Name: "vector", Schema: "public", Kind: format.KindBase},
		20006: {OID: 20006, Name: "geometry", Schema: "public", Kind: format.KindBase},
	}
}

func avroSamples() []avroSample {
	texts := []string{"", "null", "plain", `a "b" \`, `\\"`, "zwölf\n\x01\u2028😀", strings.Repeat(`"x`, 200), "\xff"}
	numbers := []string{"0", "1.27", "1.28", "-327.68", "9999999999.99", "NaN"}
	times := []string{"2026-12-01 05:54:20.5", "1969-12-31 23:59:59", "0044-03-15 12:00:00 BC", "infinity"}
	const none, money = format.NoMod, 790
	return []avroSample{
		{pgtype.TextOID, none, "'x'::text", texts}, {pgtype.VarcharOID, 24, "", texts}, {pgtype.BPCharOID, 9, "", texts},
		{pgtype.NameOID, none, "", texts}, {pgtype.XMLOID, none, "", texts}, {20002, none, "", texts}, {29999, none, "", texts},
		{pgtype.JSONBOID, none, "'{}'::jsonb", []string{"null", `{"a": "b\n\"c"}`, `"s"`, "1.10"}},
		{pgtype.JSONOID, none, "", []string{" null ", "[1,\n2]"}},
		{pgtype.UUIDOID, none, "", []string{"3fa85f64-5717-4562-b3fc-2c963f66afa6"}},
		{pgtype.BoolOID, none, "false", []string{"t", "f"}},
		{pgtype.Int2OID, none, "0", []string{"0", "-32768", "32767"}},
		{pgtype.Int4OID, none, "7", []string{"64", "-1", "2147483647", "2147483648", "x"}},
		{pgtype.Int8OID, none, "", []string{"999999999999999999", "9223372036854775807", "-9223372036854775808"}},
		{pgtype.OIDOID, none, "", []string{"4294967295"}},
		{pgtype.Float4OID, none, "", []string{"0.1", "-0", "NaN", "-Infinity"}},
		{pgtype.Float8OID, none, "1.5", []string{"1e+22", "0.1234567890123456", "Infinity"}},
		{pgtype.NumericOID, 12<<16 + 2 + 4, "0", numbers}, {pgtype.NumericOID, none, "", numbers},
		{money, none, "", []string{"$1,234.50", "-$0.01"}},
		{pgtype.ByteaOID, none, "", []string{`\x`, `\x00ff10`, `\xfbff`}},
		{pgtype.BitOID, 1, "", []string{"0", "1"}}, {pgtype.VarbitOID, none, "", []string{"", "101010101"}},
		{pgtype.DateOID, none, "", []string{"2026-12-01", "1900-01-01", "infinity", "-infinity"}},
		{pgtype.TimeOID, none, "", []string{"05:54:20.123456", "24:00:00"}}, {pgtype.TimeOID, 0, "", []string{"00:00:01"}},
		{pgtype.TimetzOID, none, "", []string{"05:54:20.123456+02"}},
		{pgtype.TimestampOID, none, "now()", times}, {pgtype.TimestampOID, 3, "", times},
		{pgtype.TimestamptzOID, none, "now()", []string{"2026-12-01 05:54:20.123456+00", "infinity"}},
		{pgtype.IntervalOID, none, "", []string{"1 year 2 mons 3 days 04:05:06.789", "-00:00:01"}},
		{pgtype.PointOID, none, "", []string{"(1.5,-2)"}}, {pgtype.InetOID, none, "", []string{"192.168.1.5/24"}},
		{pgtype.TstzrangeOID, none, "", []string{`["2026-12-01 05:54:20+00",)`}},
		{pgtype.Int4ArrayOID, none, "'{}'::integer[]", []string{"{}", "{1,NULL,3}", "{{1},{2}}"}},
		{pgtype.TextArrayOID, none, "", []string{`{plain,"q\"q",NULL}`}},
		{pgtype.NumericArrayOID, none, "", []string{"{1.5,NaN}"}},
		{20001, none, "'sad'::mood", []string{"sad", `"ok"`}}, {20003, none, "", []string{"", `"a"=>"1", "q\"u"=>NULL`}},
		{20004, none, "", []string{`("a ""b""",7)`, "(,)", "(a,1,2)"}}, {20005, none, "", []string{"[1,2.5]"}},
		{20006, none, "", []string{"0101000020E6100000000000000000F03F0000000000000040"}},
	}
}

func anyOf[T any](random *rand.Rand, choices ...T) T { return choices[random.IntN(len(choices))] }

// avroTable is a random table with random options.
type avroTable struct {
	random  *rand.Rand
	options Options
	rel     *replication.Relation
	samples []avroSample
	txn     *replication.Transaction
	read    *replication.ReadPoint
}

func newAvroTable(t *testing.T, seed uint64) *avroTable {
	random := rand.New(rand.NewPCG(seed, 0))
	a := &avroTable{random: random, rel: relationOf(t, anyOf(random, "t", `Ä "t"`), "id int")}
	a.samples = []avroSample{{values: []string{"1", "2", "300"}}}
	a.options, _ = registryOptions(schema.Avro, true)
	a.options.TableTopic = func(string, string) string { return "t" }
	a.options.Debezium.Debezium = format.Debezium{
		Decimal: anyOf(random, "", "string", "double"), Time: anyOf(random, "", "connect", "isostring", format.TimeAdaptiveMicros),
		Interval: anyOf(random, "", "string"), Binary: anyOf(random, "", "base64", "hex", "base64-url-safe"),
		Hstore: anyOf(random, "", "map"), Unavailable: anyOf(random, "", `"gone"`),
	}
	a.options.Debezium.ContextHeaders, a.options.Version = anyOf(random, true, false), anyOf(random, true, false)
	a.options.Types = func(oid uint32) (*format.Type, error) { return avroUserTypes()[oid], nil }
	hidden, definitions := ColumnOptions{Masks: map[string]format.Mask{}}, []checkpoint.KeyColumn{{Name: "id", Type: 23}}
	for n := range random.IntN(6) {
		sample, name := anyOf(random, avroSamples()...), fmt.Sprint(anyOf(random, "c", "a-b"), n)
		a.samples = append(a.samples, sample)
		a.rel.Columns = append(a.rel.Columns, replication.Column{Name: name, TypeOID: sample.oid, TypeMod: sample.mod})
		definitions = append(definitions, checkpoint.KeyColumn{
			Name: name, Type: sample.oid, Nullable: anyOf(random, true, false), Default: anyOf(random, "", sample.def),
		})
		switch kind := format.MaskKind(random.IntN(18)); {
		case kind == 0:
			hidden.Exclude = append(hidden.Exclude, name)
		case kind <= format.MaskHMAC:
			hidden.Masks[name] = format.Mask{Kind: kind, Text: `*"*`, Length: 2, Salt: []byte("salt")}
		}
	}
	a.options.Columns = map[string]ColumnOptions{"public." + a.rel.Name: hidden}
	a.chooseKey(definitions, hidden)
	if random.IntN(4) > 0 {
		a.options.Definitions = func(uint32) ([]checkpoint.KeyColumn, error) { return definitions, nil }
	}
	return a
}

// chooseKey adds some columns to the key, in any order.
func (a *avroTable) chooseKey(definitions []checkpoint.KeyColumn, hidden ColumnOptions) {
	key := []checkpoint.KeyColumn{definitions[0]}
	for i, d := range definitions[1:] {
		mask, isMasked := hidden.Masks[d.Name]
		isLossy := isMasked && !mask.KeepsDistinct()
		if a.random.IntN(4) > 0 || isLossy || slices.Contains(hidden.Exclude, d.Name) {
			continue
		}
		a.rel.Columns[i+1].Identity = true
		key = slices.Insert(key, a.random.IntN(len(key)+1), d)
	}
	a.options.Key = func(*replication.Change) ([]checkpoint.KeyColumn, error) { return key, nil }
}

func (a *avroTable) row(mayBeUnchanged bool) (row replication.Tuple) {
	for i, sample := range a.samples {
		v := replication.Value{Kind: replication.ValueText, Text: []byte(anyOf(a.random, sample.values...))}
		switch chance := a.random.IntN(10); {
		case i > 0 && chance == 0:
			v = replication.Value{Kind: replication.ValueNull}
		case i > 0 && chance == 1 && mayBeUnchanged:
			v = replication.Value{Kind: replication.ValueUnchanged}
		}
		row = append(row, v)
	}
	return row
}

// change returns the change number n. It often shares its transaction or chunk with the one before.
func (a *avroTable) change(n int) *replication.Change {
	lsn := checkpoint.LSN(0x100000 * (n + 1))
	if at := time.UnixMicro(a.random.Int64N(2e15) - 1e14); a.txn == nil || a.random.IntN(3) == 0 {
		a.txn = &replication.Transaction{XID: checkpoint.XID(a.random.Int64N(1 << 40)), CommitLSN: lsn + 1<<32, CommitTime: at}
		a.read = &replication.ReadPoint{CommitLSN: lsn + 1<<32, Time: at}
	}
	c := &replication.Change{Relation: a.rel, Txn: a.txn, LSN: lsn}
	switch c.Op = anyOf(a.random, replication.OpCreate, replication.OpRead, replication.OpUpdate, replication.OpDelete); c.Op {
	case replication.OpCreate:
		c.New = a.row(false)
	case replication.OpRead:
		c.New, c.Read, c.Txn, c.LSN = a.row(false), a.read, nil, 0
	case replication.OpUpdate:
		if c.New = a.row(true); a.random.IntN(2) == 0 {
			c.Old, c.OldIsKey = a.row(false), anyOf(a.random, true, false)
		}
	default:
		c.Old, c.OldIsKey = a.row(false), anyOf(a.random, true, false)
	}
	return c
}

// subjectsOf returns the subjects of a change. The first two are those of its key and its value.
func subjectsOf(t *testing.T, r *Router, c *replication.Change) []*subject {
	p, err := r.plan(c)
	if err != nil {
		t.Fatal(err)
	}
	return []*subject{p.keySubject, cmp.Or(p.exactSubject, p.valueSubject), p.valueSubject}
}

func TestAvroHasTheBytesOfTheConversionFromJSON(t *testing.T) {
	const tables, changes = 1500, 30
	var written [2]int // keys and values
	for seed := range uint64(tables) {
		a := newAvroTable(t, seed)
		reject := anyOf(a.random, "", "", "", `"connect.default":0`) // only in an exact schema
		newRouter := func() *Router {
			a.options.Encoding.Registry = &fakeRegistry{reject: reject}
			return mustRouter(t, a.options, newFixedTopics())
		}
		direct, oracle := newRouter(), newRouter()
		var planned [2]bool
		for n := range changes {
			c, got, want := a.change(n), NewBatch(Limits{}), NewBatch(Limits{})
			for _, s := range subjectsOf(t, oracle, c) {
				s.direct = nil
			}
			if n == 0 {
				planned = [2]bool{subjectsOf(t, direct, c)[0].direct != nil, true}
			}
			gotErr, wantErr := direct.Route(c, got), oracle.Route(c, want)
			if fmt.Sprint(contents(got), gotErr) != fmt.Sprint(contents(want), wantErr) {
				t.Fatalf("seed %d, change %d:\n got %q, %v\nwant %q, %v", seed, n, contents(got), gotErr, contents(want), wantErr)
			}
			for side, s := range subjectsOf(t, direct, c)[:2] {
				if planned[side] && s.direct == nil {
					t.Fatalf("seed %d, change %d: the first key or value differed from %q", seed, n, contents(want))
				}
				if planned[side] && s.direct.frame != nil {
					written[side]++
				}
			}
		}
	}
	if slices.Min(written[:]) < tables*changes/2 {
		t.Errorf("only %d keys and values of %d changes could take the direct way", written, tables*changes)
	}
}

func TestADeleteFromATableWithRequiredColumnsTakesTheDirectWay(t *testing.T) {
	rel := relationOf(t, "t", "id int", "state text")
	o, _ := registryOptions(schema.Avro, true)
	o.Definitions = func(uint32) ([]checkpoint.KeyColumn, error) {
		return []checkpoint.KeyColumn{{Name: "id", Type: pgtype.Int4OID}, {Name: "state", Type: pgtype.TextOID}}, nil
	}
	r, c := mustRouter(t, o, newFixedTopics()), insertOf(rel, "1", "paid")
	c.Op, c.Old, c.OldIsKey, c.New = replication.OpDelete, c.New, true, nil
	if err := r.Route(c, NewBatch(Limits{})); err != nil {
		t.Fatal(err)
	}
	if direct := subjectsOf(t, r, c)[1].direct; direct == nil || direct.frame == nil {
		t.Error("the delete was only converted from JSON")
	}
}

func TestRowFormOfAvroIsWhatItsRecordsDecodeTo(t *testing.T) {
	for seed := range uint64(1500) {
		a := newAvroTable(t, seed)
		if seed%3 == 0 {
			a.options.Debezium = nil
		}
		f, err := mustRouter(t, a.options, newFixedTopics()).RowForm(a.rel)
		if err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		checkKey, checkRow := roundTripCheck(t, seed, f.p.keySubject.codec()), roundTripCheck(t, seed, f.row.codec())
		for range 20 {
			row := a.row(true)
			if key, err := f.p.appendKey(nil, row, nil); err == nil {
				checkKey(key)
			}
			if value, err := f.p.appendRow(nil, row, nil, false); err == nil {
				checkRow(value)
			}
		}
	}
}

// roundTripCheck returns a function that compares AppendRoundTrip with encoding and decoding.
func roundTripCheck(t *testing.T, seed uint64, c *schema.Codec) func(value []byte) {
	decoder, err := schema.NewDecoder(c.Schema())
	if err != nil {
		t.Fatalf("seed %d: %v", seed, err)
	}
	return func(value []byte) {
		var e schema.Encoder
		want, overflow, wantErr := e.Encode(c, value)
		if wantErr == nil {
			want, wantErr = decoder.Append(nil, want, overflow)
		}
		got, gotErr := c.AppendRoundTrip(nil, &e, value)
		if fmt.Sprint(got, gotErr) != fmt.Sprint(want, wantErr) {
			t.Fatalf("seed %d, %s:\n got %s, %v\nwant %s, %v", seed, value, got, gotErr, want, wantErr)
		}
	}
}

// The rows are those of the benchmark's narrow table and of its documents.
func BenchmarkAvroBesideJSON(b *testing.B) {
	narrow := insertOf(relationOf(b, "orders", "id bigint", "customer uuid", "state text", "amount int",
		"created_at timestamptz", "address text", "note text"), "123456", "3fa85f64-5717-4562-b3fc-2c963f66afa6", "paid",
		"234.56", "2026-01-02 10:17:36+00", "Unter den Linden 56, 10117 Berlin", "leave it behind the green gate 123456")
	narrow.Relation.Columns[3].TypeOID, narrow.Relation.Columns[3].TypeMod = pgtype.NumericOID, 12<<16+2+4
	section := `"section1": "` + strings.Repeat("c2hhNTEy", 11) + `"`
	document := insertOf(relationOf(b, "documents", "id bigint", "body jsonb"), "123456",
		"{"+strings.Repeat(section+", ", 15)+section+"}")
	for _, c := range []*replication.Change{narrow, document} {
		for _, f := range []schema.Format{"json", schema.Avro} {
			b.Run(c.Relation.Name+"/"+string(f), func(b *testing.B) {
				o, _ := registryOptions(f, f == schema.Avro)
				benchmarkRoute(b, c, o)
			})
		}
	}
}
