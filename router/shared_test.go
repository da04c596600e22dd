package router

import (
	"strings"
	"testing"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/extras"
	"github.com/walrelay/walrelay/replication"
)

func sourceInKey(schema, table string) extras.Sharing {
	return extras.Sharing{Shared: true, Field: "__source", Source: "shop." + schema + "." + table}
}

func always(t extras.Sharing) extras.SharingFunc {
	return func(string, string) extras.Sharing { return t }
}

func TestWhichTablesMayShareATopic(t *testing.T) {
	onlyFirst := func(schema, _ string) extras.Sharing { return extras.Sharing{Shared: schema == "t1"} }
	for _, tt := range []struct {
		name      string
		sharing   extras.SharingFunc
		unwrapped bool
		key       string // of the second table; the first has id
		refused   string
	}{
		{"source in key", sourceInKey, true, "id", ""},
		{"unique keys", always(extras.Sharing{Shared: true}), true, "id", ""},
		{"one source for both", always(extras.Sharing{Shared: true, Field: "f", Source: "s"}), false, "id", "{schema}"},
		{"a route alone", always(extras.Sharing{Routed: true}), false, "id", "topics.shared is refuse"},
		{"a route and other keys", always(extras.Sharing{Routed: true}), false, "no", ""},
		{"the same without an envelope", always(extras.Sharing{Routed: true}), true, "no", "topics.shared is refuse"},
		{"one table is not shared", onlyFirst, false, "no", "for one of them"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			o := Options{Name: "shop", TableTopic: mustTableTopics("all"), Sharing: tt.sharing, Unwrapped: tt.unwrapped}
			r := mustRouter(t, o, nil)
			if err := r.ClaimTopic(1, "t1", "o", []string{"id"}); err != nil {
				t.Fatal(err)
			}
			err := r.ClaimTopic(2, "t2", "o", []string{tt.key})
			if tt.refused == "" && err != nil ||
				tt.refused != "" && (!checkpoint.IsRefusal(err) || !strings.Contains(err.Error(), tt.refused)) {
				t.Errorf("%v, want %q", err, tt.refused)
			}
		})
	}
}

func TestATruncateIsWithheldIfItCouldRemoveTheRowsOfOthers(t *testing.T) {
	for _, tt := range []struct {
		name                                     string
		shared, keyless, unwrapped, others, sent bool
	}{
		{name: "alone", unwrapped: true, sent: true},
		{name: "shared", shared: true},
		{name: "shared, no key", shared: true, keyless: true, sent: true},
		{name: "shared, no key, no envelope", shared: true, keyless: true, unwrapped: true},
		{name: "another connector", others: true, sent: true},
		{name: "another connector, no envelope", others: true, unwrapped: true},
	} {
		o := testOptions()
		o.Sharing, o.Unwrapped = always(extras.Sharing{Shared: tt.shared}), tt.unwrapped
		o.OthersWrite = func(string, string) (bool, error) { return tt.others, nil }
		rel := &replication.Relation{
			OID: 1, Schema: "public", Name: "t", Identity: replication.IdentityDefault,
			Columns: []replication.Column{{Name: "id", TypeOID: 23, Identity: !tt.keyless}},
		}
		b, err := routeAlone(t, o, &replication.Change{Op: replication.OpTruncate, Relation: rel, Txn: testTxn()})
		if err != nil || (b.Records() > 0) != tt.sent {
			t.Errorf("%s: %d records, %v", tt.name, b.Records(), err)
		}
	}
}

// Tenants have one key schema, so that the subject has one version and not one for each table.
func TestSourceInKeyInRegistryFormats(t *testing.T) {
	eachRegistryFormat(t, func(t *testing.T, o Options, registry *fakeRegistry) {
		o.TableTopic = mustTableTopics("all")
		o.Sharing = func(schema, table string) extras.Sharing {
			s := sourceInKey(schema, table)
			s.Namespace = "all"
			return s
		}
		rel := &replication.Relation{
			OID: 1, Schema: "t1", Name: "o", Identity: replication.IdentityDefault,
			Columns: []replication.Column{{Name: "id", TypeOID: 23, Identity: true}},
		}
		b, err := routeAlone(t, o, insertOf(rel, "7"))
		if err != nil {
			t.Fatal(err)
		}
		if got := registry.decode(t, b.Key(&b.records[0])); got != `{"id":7,"__source":"shop.t1.o"}` {
			t.Errorf("key %s", got)
		}
		p, err := mustRouter(t, o, nil).newPlan(&replication.Change{Relation: rel})
		if err != nil {
			t.Fatal(err)
		}
		if key, value := p.keySubject.codec().Name(), p.valueSubject.codec().Name(); key != "all.Key" || value != "all.Envelope" {
			t.Errorf("the schemas are named %s and %s", key, value)
		}
	})
}

func TestDebeziumsHeadersOfAKeyChangeLackTheSource(t *testing.T) {
	o := testOptions()
	o.Sharing, o.Debezium = sourceInKey, &DebeziumOptions{}
	c := insertOf(&replication.Relation{
		OID: 1, Schema: "t1", Name: "o", Identity: replication.IdentityDefault,
		Columns: []replication.Column{{Name: "id", TypeOID: 23, Identity: true}},
	}, "8")
	c.Op, c.Old, c.OldIsKey = replication.OpUpdate, insertOf(c.Relation, "7").New, true
	b, err := routeAlone(t, o, c)
	if err != nil {
		t.Fatal(err)
	}
	got := map[string]string{"key": string(b.Key(&b.records[len(b.records)-1]))}
	for _, h := range b.headers {
		got[h.name] = string(b.bytes(h.value))
	}
	if got[headerOldKey] != `{"id":7}` || got[headerNewKey] != `{"id":8}` || !strings.Contains(got["key"], "__source") {
		t.Error(got)
	}
}
