package verify

import (
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/extras"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/kafka/fold"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/snapshot"
)

func TestTheRecordsOfAnotherConnectorAreNoDifferences(t *testing.T) {
	theirs := func(op, row string) string { return strings.Replace(value(op, row, 50), "shop", "shard", 1) }
	for name, others := range map[string]bool{"it is known": true, "it may be a predecessor": false} {
		t.Run(name, func(t *testing.T) {
			b := newBed(t, 1<<20, onlyLook())
			o := router.Options{Name: "shop", OthersWrite: func(string, string) (bool, error) { return others, nil }}
			b.s.owner = fold.NewOwner(o, "t", "public", "t")
			b.record("10-1", "1", value("c", `{"id":1}`, 50))
			b.record("10-2", "2", value("c", `{"id":2}`, 50))
			b.record("10-1", "3", theirs("c", `{"id":3}`))
			if others {
				b.record("20-1", "1", theirs("d", `{"id":1}`))
				b.record("20-1", "1", "")
				b.record("30-1", "", theirs("t", ""))
			}
			b.row("1", `{"id":1}`)
			b.want("extra 2")
			if unsure := b.c.report.unsure > 0; unsure == others {
				t.Errorf("%d keys are in doubt", b.c.report.unsure)
			}
		})
	}
}

func TestARecordWithAFormerNameIsTheTablesUnlessItsKeyHasThatName(t *testing.T) {
	cp := checkpoint.Checkpoint{Members: map[string]checkpoint.Member{"t1.t": {OID: 1}, "t2.t": {OID: 1}, "t3.t": {OID: 2}}}
	for field, want := range map[string][]string{"": {"t1", "t2"}, "__source": {"t2"}} {
		shared := func(schema, _ string) extras.Sharing {
			return extras.Sharing{Shared: true, Field: field, Source: schema}
		}
		c := &tablePass{
			run:   &run{o: Options{Spec: connector.Spec{Router: router.Options{Name: "shop", Sharing: shared}}}},
			table: snapshot.Table{OID: 1, Schema: "t2", Name: "t"},
		}
		var got []string
		handle := withoutForeign(c.newOwner(cp), func(r *kgo.Record) error {
			got = append(got, string(r.Key))
			return nil
		})
		for _, schema := range []string{"t1", "t2", "t3"} {
			id := kgo.RecordHeader{Key: extras.SharingHeader, Value: []byte(extras.SharingHeaderValue("shop", schema, "t"))}
			if err := handle(&kgo.Record{Key: []byte(schema), Headers: []kgo.RecordHeader{id}}); err != nil {
				t.Fatal(err)
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("source field %q: the records of %v are compared, want %v", field, got, want)
		}
	}
}

func TestABareRecordFromBeforeSharingIsComparedButNeverExtra(t *testing.T) {
	b := newBed(t, 1<<20, onlyLook())
	shared := func(string, string) extras.Sharing { return extras.Sharing{Shared: true} }
	b.s.format.Bare, b.s.owner = true, fold.NewOwner(router.Options{Name: "shop", Sharing: shared}, "t", "public", "t")
	b.record("10-1", "1", `{"id":1}`)
	b.record("10-2", "2", `{"id":2}`)
	b.record("10-3", "", `{"__truncated":true}`)
	b.row("1", `{"id":1}`)
	b.want()
}

func TestAConsumerAppliesTheRecordsOfATableWithTheSameKeys(t *testing.T) {
	b := newBed(t, 1<<20, onlyLook())
	foreign := func(key, value string) {
		r := &kgo.Record{Offset: b.offset, Key: []byte(key), Value: []byte(value)}
		b.offset++
		if kind, counts := b.s.foreignKind(r); !counts || b.s.addForeign(r, kind) != nil {
			t.Fatalf("the record of %s is left out", key)
		}
	}
	for _, key := range []string{"moved", "copied", "deleted there", "gone"} {
		b.record("10-0", key, value("c", `{"id":1}`, 50))
	}
	foreign("moved", value("c", `{"id":1}`, 9))
	foreign("copied", value("c", `{"id":1,"op":"d"}`, 9))
	foreign("deleted there", value("d", `{"id":1}`, 9))
	foreign("moved here", value("d", `{"id":1}`, 9))
	b.record("11-0", "moved here", value("c", `{"id":1}`, 51))
	for _, key := range []string{"copied", "deleted there", "moved here"} {
		b.row(key, `{"id":1}`)
	}
	b.want("missing deleted there", "extra gone")
}
