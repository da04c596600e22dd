package router

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router/format"
	"github.com/walrelay/walrelay/router/outbox"
	"github.com/walrelay/walrelay/router/schema"
)

type fakeRegistry struct {
	err      error
	reject   string // schemas that contain it are incompatible
	subjects []string
	versions []schema.Version
}

func (f *fakeRegistry) Check(string, *schema.Codec) error { return f.err }

func (f *fakeRegistry) Register(subject string, c *schema.Codec) (schema.Version, error) {
	v := c.Schema()
	if f.reject != "" && strings.Contains(v.Text, f.reject) {
		return v, schema.ErrIncompatible
	}
	v.ID = len(f.versions)
	f.subjects, f.versions = append(f.subjects, subject), append(f.versions, v)
	return v, f.err
}

func (f *fakeRegistry) decode(t *testing.T, data []byte) string {
	t.Helper()
	id, ok := schema.ID(data)
	if !ok {
		return "raw " + string(data)
	}
	d, err := schema.NewDecoder(f.versions[id])
	if err == nil {
		data, err = d.Append(nil, data, nil)
	}
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}

func registryOptions(f schema.Format, debezium bool) (Options, *fakeRegistry) {
	o, registry := testOptions(), new(fakeRegistry)
	if o.Encoding = (Encoding{Key: f, Value: f}); f.Registered() {
		o.Encoding.Registry = registry
	}
	if debezium {
		o.Debezium = &DebeziumOptions{}
	}
	return o, registry
}

func eachRegistryFormat(t *testing.T, test func(*testing.T, Options, *fakeRegistry)) {
	for _, f := range []schema.Format{schema.Avro, schema.JSONSchema, schema.Protobuf} {
		for _, debezium := range []bool{false, true} {
			o, registry := registryOptions(f, debezium)
			t.Run(fmt.Sprint(f, " debezium=", debezium), func(t *testing.T) { test(t, o, registry) })
		}
	}
}

func routeAlone(t testing.TB, o Options, c *replication.Change) (*Batch, error) {
	b := NewBatch(Limits{})
	return b, mustRouter(t, o, newFixedTopics()).Route(c, b)
}

func TestRegistryFormatsDoNotAllocate(t *testing.T) {
	eachRegistryFormat(t, func(t *testing.T, o Options, _ *fakeRegistry) {
		event, entry := eventRow(t)
		o.Outbox = []outbox.Options{entry}
		numbers := insertOf(relationOf(t, "numbers", "id int", "a int", "b int", "c int"), "1", "1.5", "1.50", "{1,2}")
		columns := numbers.Relation.Columns
		columns[1].TypeOID, columns[2].TypeOID, columns[2].TypeMod, columns[3].TypeOID = 701, 1700, 9<<16+6, 1007
		for i, c := range []*replication.Change{wideRow(t), readOf(wideRow(t)), numbers, event, messageOf("hello")} {
			r, b := mustRouter(t, o, newFixedTopics()), NewBatch(Limits{})
			allocs := testing.AllocsPerRun(100, func() {
				b.Reset()
				if err := r.Route(c, b); err != nil || b.LastIsDeadLetter() {
					t.Fatal(err, contents(b))
				}
			})
			if !raceDetector && allocs != 0 {
				t.Errorf("change %d: %v allocations", i, allocs)
			}
		}
	})
}

func TestSchemasLackHiddenColumns(t *testing.T) {
	eachRegistryFormat(t, func(t *testing.T, o Options, registry *fakeRegistry) {
		o.Encoding.Key = schema.String
		o.Columns = map[string]ColumnOptions{"public.t": {
			Exclude: []string{"secret_name"}, Masks: map[string]format.Mask{"id": {Kind: format.MaskSHA256}},
		}}
		b, err := routeAlone(t, o, insertOf(relationOf(t, "t", "id text", "secret_name text"), "secret 1", "secret 2"))
		all := fmt.Sprint(registry.versions, string(b.arena))
		if err != nil || b.LastIsDeadLetter() || strings.Contains(all, "secret") || b.records[0].key.n != 64 {
			t.Errorf("%q: %v", all, err)
		}
	})
}

func TestOnlyARejectedSchemaMakesADeadLetter(t *testing.T) {
	o, registry := registryOptions(schema.Avro, false)
	registry.err = schema.ErrIncompatible
	if b, err := routeAlone(t, o, wideRow(t)); !errors.As(err, new(*StopError)) || b.Tail() {
		t.Errorf("on-incompatible stop: %v", err)
	}
	o.DeadLetterOn = append(o.DeadLetterOn, ReasonIncompatible)
	if b, err := routeAlone(t, o, wideRow(t)); err != nil || !b.LastIsDeadLetter() {
		t.Errorf("on-incompatible dead-letter: %v", err)
	}
	registry.err = schema.ErrUnavailable
	event, entry := eventRow(t)
	o.Outbox = []outbox.Options{entry}
	for _, c := range []*replication.Change{wideRow(t), event, messageOf("hello")} {
		if b, err := routeAlone(t, o, c); !errors.Is(err, schema.ErrUnavailable) || b.Tail() {
			t.Errorf("outage: %v", err)
		}
	}
	o.Encoding.DryRun = true
	if _, err := routeAlone(t, o, wideRow(t)); err != nil {
		t.Errorf("a dry run uses the registry: %v", err)
	}
}

func TestJSONNullIsNotSQLNull(t *testing.T) {
	for _, f := range []schema.Format{schema.Avro, schema.Protobuf} {
		o, _ := registryOptions(f, false)
		o.Encoding.Key, o.Unwrapped = "", true
		rel := relationOf(t, "t", "id int", "j int", "a int")
		rel.Columns[0].TypeOID, rel.Columns[1].TypeOID, rel.Columns[2].TypeOID = 3802, 114, 3807
		for _, test := range []struct {
			j, array string
			texts    int
		}{{null, "{NULL}", 1}, {"null", "{NULL}", 2}, {"null ", `{"null",NULL}`, 3}} {
			b, err := routeAlone(t, o, insertOf(rel, "null", test.j, test.array))
			if err != nil {
				t.Fatal(err)
			}
			key, value := string(b.Key(&b.records[0])), string(b.Value(&b.records[0]))
			if key != `{"id":null}` || strings.Count(value, "null") != test.texts ||
				strings.Contains(value, schema.JSONNullSuffix) || test.j != null && !strings.Contains(value, test.j) {
				t.Errorf("%s %+v: key %q, value %q", f, test, key, value)
			}
		}
	}
}

func TestSubjectStrategies(t *testing.T) {
	for strategy, want := range map[string]string{
		"topic":        "[all-key all-value]",
		"record":       "[shop.public.orders.Key shop.public.orders.Envelope]",
		"topic-record": "[all-shop.public.orders.Key all-shop.public.orders.Envelope]",
	} {
		o, registry := registryOptions(schema.Avro, true)
		o.Prefix, o.Encoding.Subject, o.TableTopic = "shop", strategy, func(_, _ string) string { return "all" }
		if _, err := routeAlone(t, o, wideRow(t)); err != nil || fmt.Sprint(registry.subjects) != want {
			t.Errorf("%s: %v: %v", strategy, registry.subjects, err)
		}
	}
}

func TestATruncateIsWhereConvertersLookItUp(t *testing.T) {
	for strategy, want := range map[string]string{"record": "walrelay.Truncate", "topic-record": "all-walrelay.Truncate"} {
		o, registry := registryOptions(schema.Avro, false)
		o.Unwrapped, o.Encoding.Subject, o.TableTopic = true, strategy, func(_, _ string) string { return "all" }
		c := wideRow(t)
		c.Op, c.New = replication.OpTruncate, nil
		if _, err := routeAlone(t, o, c); err != nil || strings.Join(registry.subjects, " ") != want {
			t.Errorf("%s: %v: %v", strategy, registry.subjects, err)
		}
	}
}

func TestWithConnectATruncateHasItsTablesSchemasOrIsNotSent(t *testing.T) {
	for _, test := range []struct {
		name                          string
		compacted, unwrapped, keyless bool
		value                         string // a part of it; none if it is not sent
	}{
		{"envelope", false, false, false, `"op":"t"`},
		{"compacted", true, false, false, ""},
		{"unwrapped", false, true, false, ""},
		{"keyless", false, true, true, `{"__truncated":true}`},
	} {
		eachRegistryFormat(t, func(t *testing.T, o Options, registry *fakeRegistry) {
			o.Encoding.Connect, o.Unwrapped = true, test.unwrapped
			o.DeletedField, o.RewriteDeletes = true, true
			o.Definitions = func(uint32) ([]checkpoint.KeyColumn, error) {
				return []checkpoint.KeyColumn{{Name: "id", Type: 23}}, nil
			}
			rel := relationOf(t, "t", "id int", "v text")
			rel.Columns[0].Identity = !test.keyless
			c := insertOf(rel)
			c.Op = replication.OpTruncate
			r, b := mustRouter(t, o, oneTopic{Name: "t", Compacted: test.compacted}), NewBatch(Limits{})
			r.OnTruncate = func(_ *replication.Change, sent bool) {
				if sent != (test.value != "") {
					t.Errorf("%s: sent is %t", test.name, sent)
				}
			}
			if err := r.Route(c, b); err != nil || (len(b.records) == 0) != (test.value == "") {
				t.Fatal(test.name, err, contents(b))
			}
			if test.value == "" {
				return
			}
			got := registry.decode(t, b.Value(&b.records[0]))
			if !strings.Contains(got, test.value) || !strings.HasSuffix(strings.Join(registry.subjects, " "), ".t-value") {
				t.Errorf("%s: %s under %s", test.name, got, registry.subjects)
			}
		})
	}
}

// oneTopic is every topic.
type oneTopic struct {
	Name      string
	Compacted bool
}

func (o oneTopic) Lookup(string) *Topic {
	return &Topic{Name: o.Name, Compacted: o.Compacted, Partitions: 1, MaxMessageBytes: 1 << 20}
}

func TestWithConnectATruncatesKeyHasASchemaLikeTheOthers(t *testing.T) {
	for connect, want := range map[bool]string{false: "{}", true: `{"schema":null,"payload":{}}`} {
		o := testOptions()
		o.Debezium, o.Encoding.Connect = &DebeziumOptions{Schemas: true}, connect
		r, b, c := mustRouter(t, o, oneTopic{Name: "t", Compacted: true}), NewBatch(Limits{}), wideRow(t)
		c.Op, c.New = replication.OpTruncate, nil
		obstacles, err := r.ConnectObstacles(c.Relation)
		if err = cmp.Or(err, r.Route(c, b)); err != nil || string(b.Key(&b.records[0])) != want || connect != (obstacles == nil) {
			t.Errorf("%s, obstacles %q: %v", contents(b), obstacles, err)
		}
	}
}

func TestOnlyTheUsersChoiceOfConnectChangesEvents(t *testing.T) {
	const embedded, text = `{"a": 1}`, `"{\"a\": 1}"`
	for _, test := range []struct {
		connect, auto bool
		row, event    string
	}{{false, false, embedded, embedded}, {true, true, text, embedded}, {true, false, text, text}} {
		o, _ := registryOptions(schema.JSONSchema, false)
		o.Encoding.Connect, o.Encoding.ConnectAuto = test.connect, test.auto
		o.Outbox = []outbox.Options{{Schema: "public", Table: "outbox"}}
		for table, want := range map[string]string{"t": test.row, "outbox": test.event} {
			rel := relationOf(t, table, "id int", "event_type text", "payload text")
			rel.Columns[2].TypeOID = 3802
			b, err := routeAlone(t, o, insertOf(rel, "7", "e", embedded))
			if err != nil || !strings.Contains(string(b.Value(&b.records[0])), want) {
				t.Errorf("%+v: %s: %v", test, contents(b), err)
			}
			obstacles, err := mustRouter(t, o, newFixedTopics()).ConnectObstacles(rel)
			if err != nil || (obstacles == nil) != (want == text) {
				t.Errorf("%+v: %s has the obstacles %q: %v", test, table, obstacles, err)
			}
		}
	}
}

// keyHistory is a registry for one table's keys. It rejects what readers would misread.
type keyHistory struct{ fakeRegistry }

func (h *keyHistory) Register(_ string, c *schema.Codec) (schema.Version, error) {
	v, err := c.Choose(func() ([]schema.Version, error) { return h.versions, nil })
	if v.ID == 0 && v.Misreading(h.versions) != "" {
		return v, schema.ErrIncompatible
	} else if v.ID == 0 {
		v.ID = len(h.versions) + 1
		h.versions = append(h.versions, v)
	}
	return v, err
}

func TestAKeyKeepsItsBytesAndItsDigitsWhenThePrecisionChanges(t *testing.T) {
	for _, debezium := range []bool{false, true} {
		o, _ := registryOptions(schema.Avro, debezium)
		registry := new(keyHistory)
		o.Encoding.Value, o.Encoding.Registry = "", registry
		for _, step := range []struct {
			precision int32
			key       string
			id        int
		}{
			{4, "99.99", 1}, {6, "-99.99", 1}, {6, "-100.00", 2}, {6, "99.99", 1},
			{8, "100.00", 2}, {8, "999999.99", 2}, {3, "9.99", 1},
		} {
			rel := relationOf(t, "t", "id int")
			rel.Columns[0].TypeOID, rel.Columns[0].TypeMod = 1700, step.precision<<16+2+4
			b, err := routeAlone(t, o, insertOf(rel, step.key))
			if err != nil || b.LastIsDeadLetter() {
				t.Fatal(step, err, contents(b))
			}
			if id, _ := schema.ID(b.Key(&b.records[0])); id != step.id {
				t.Errorf("debezium=%t, %+v: schema %d", debezium, step, id)
			}
		}
		if text := registry.versions[1].Text; !strings.Contains(text, `"scale":2,"precision":1000`) {
			t.Errorf("the schema for longer keys is %s", text)
		}
	}
}

func TestAStringKeyNeedsOneColumn(t *testing.T) {
	o := testOptions()
	o.Encoding.Key = schema.String
	if b, err := routeAlone(t, o, wideRow(t)); err != nil || string(b.Key(&b.records[0])) != "123456789" {
		t.Errorf("%s: %v", contents(b), err)
	}
	o.Keys = map[string][]string{"public.orders": {"id", "customer"}}
	if _, err := routeAlone(t, o, wideRow(t)); !checkpoint.IsRefusal(err) {
		t.Errorf("two columns: %v", err)
	}
}

func TestEventsInRegistryFormats(t *testing.T) {
	for _, test := range []struct {
		outbox        outbox.Options
		payload, want string
	}{
		{outbox.Options{}, "text", `"\\x41"`},
		{outbox.Options{}, "bytea", "raw A"},
		{outbox.Options{Raw: true}, "text", `raw \x41`},
		{outbox.Options{Envelope: []string{"id:n"}}, "bytea", `{"payload":"QQ==","n":7}`},
		{outbox.Options{Format: "envelope"}, "text", `{"event_id":7,"type":"e","version":null`},
		{outbox.Options{Format: "cloudevents"}, "bytea", `"data":null,"data_base64":"QQ=="}`},
	} {
		eachRegistryFormat(t, func(t *testing.T, o Options, registry *fakeRegistry) {
			test.outbox.Schema, test.outbox.Table = "public", "outbox"
			o.Outbox = []outbox.Options{test.outbox}
			rel := relationOf(t, "outbox", "id int", "event_type text", "payload "+test.payload)
			b, err := routeAlone(t, o, insertOf(rel, "7", "e", `\x41`))
			if err != nil || b.LastIsDeadLetter() {
				t.Fatal(err, contents(b))
			}
			want := test.want
			if o.Encoding.Value == schema.JSONSchema {
				want = strings.TrimPrefix(want, `"data":null,`)
			}
			if got := registry.decode(t, b.Value(&b.records[0])); !strings.Contains(got, want) {
				t.Errorf("got %s, want %s", got, want)
			}
		})
	}
}

func BenchmarkRouteFormats(b *testing.B) {
	for _, types := range []string{"plain", "debezium"} {
		for _, f := range []schema.Format{"json", schema.Avro, schema.JSONSchema, schema.Protobuf} {
			b.Run(types+"/"+string(f), func(b *testing.B) {
				o, _ := registryOptions(f, types == "debezium")
				benchmarkRoute(b, wideRow(b), o)
				one, _ := routeAlone(b, o, wideRow(b))
				b.ReportMetric(float64(one.records[0].key.n+one.records[0].value.n), "bytes/record")
			})
		}
	}
}

func TestHeartbeatsInRegistryFormats(t *testing.T) {
	eachRegistryFormat(t, func(t *testing.T, o Options, registry *fakeRegistry) {
		o.Notices.Heartbeat = "beat"
		n, b := NewNotices(mustRouter(t, o, newFixedTopics()), checkpoint.Checkpoint{}, nil), NewBatch(Limits{})
		if _, err := n.Heartbeat(time.UnixMilli(7), checkpoint.Position{}, b); err != nil {
			t.Fatal(err)
		}
		key, value := registry.decode(t, b.Key(&b.records[0])), registry.decode(t, b.Value(&b.records[0]))
		if strings.HasPrefix(key, "raw") || !strings.HasPrefix(value, `{"ts_ms":7`) {
			t.Errorf("key %s, value %s", key, value)
		}
	})
}

func TestOnlyAnOldKeyIsFilledToFitTheExactSchema(t *testing.T) {
	o, registry := registryOptions(schema.Avro, true)
	o.Columns = map[string]ColumnOptions{"public.t": {Masks: map[string]format.Mask{"m": {Kind: format.MaskNull}}}}
	o.Definitions = func(uint32) ([]checkpoint.KeyColumn, error) {
		return []checkpoint.KeyColumn{{Name: "n", Type: 23}, {Name: "m", Type: 25, Default: "'secret'::text"}}, nil
	}
	rel := relationOf(t, "t", "id int", "n int", "m text")
	for _, test := range []struct{ n, reject, want string }{
		{"5", "", `"n":0,"m":null},"after":{"id":1,"n":5`},
		{null, "", `"n":null,"m":null},"after":{"id":1,"n":null`}, // older than the constraint
		{"5", `"n","type":"int"`, `"n":null,"m":null},"after":{"id":1,"n":5`},
	} {
		c := insertOf(rel, "1", test.n, "x")
		c.Op, c.Old, c.OldIsKey, registry.reject = replication.OpUpdate, c.New, true, test.reject
		b, err := routeAlone(t, o, c)
		if err != nil || strings.Contains(fmt.Sprint(registry.versions), "secret") {
			t.Fatal(err, registry.versions)
		}
		if got := registry.decode(t, b.Value(&b.records[0])); !strings.Contains(got, test.want) {
			t.Errorf("got %s, want %s", got, test.want)
		}
	}
}
