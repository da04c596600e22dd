package tail

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/walrelay/walrelay/internal/base/extras"
)

func TestOnlyCommittedRecordsAreCountedAndFollowed(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	cluster, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "public.t"))
	must(err)
	defer cluster.Close()
	cl, err := kgo.NewClient(kgo.SeedBrokers(cluster.ListenAddrs()...), kgo.TransactionalID("t"))
	must(err)
	defer cl.Close()
	begin := func(values string) {
		must(cl.BeginTransaction())
		for _, v := range []byte(values) {
			must(cl.ProduceSync(ctx, &kgo.Record{Topic: "public.t", Value: []byte{v}}).FirstErr())
		}
	}
	for _, values := range []string{"abc", "xx", "d", strings.Repeat("x", 20)} {
		begin(values)
		must(cl.EndTransaction(ctx, values[0] != 'x'))
	}
	begin("ef") // open during the first read

	got := ""
	o := Options{Last: 3, Follow: true, Notify: func(s string) { t.Error(s) }, Print: func(r *kgo.Record) error {
		switch got += string(r.Value); len(got) {
		case 3:
			return cl.EndTransaction(ctx, kgo.TryCommit)
		case 5:
			cancel()
		}
		return nil
	}}
	o.Names, o.Router.TableTopic = []string{"t"}, func(schema, table string) string { return schema + "." + table }
	must(Run(ctx, cl, o))
	if got != "bcdef" {
		t.Errorf("printed %q, want bcdef", got)
	}
}

func TestASharedTopicShowsOnlyTheConnectorsOwnRecords(t *testing.T) {
	cluster, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "orders"))
	if err != nil {
		t.Fatal(err)
	}
	defer cluster.Close()
	cl, err := kgo.NewClient(kgo.SeedBrokers(cluster.ListenAddrs()...))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	sources := append([]string{"a.t1.o", "a.t2.o", "ab.t1.o"}, slices.Repeat([]string{"b.t1.o"}, 30)...)
	for _, source := range sources {
		r := &kgo.Record{Topic: "orders", Value: []byte(source + " ")}
		r.Headers = []kgo.RecordHeader{{Key: extras.SharingHeader, Value: []byte(source)}}
		if err := cl.ProduceSync(t.Context(), r).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	for name, want := range map[string]string{"t1.o": "a.t1.o ", "orders": "a.t1.o a.t2.o "} {
		got := ""
		o := Options{Last: 2, Notify: func(s string) { t.Error(s) }, Print: func(r *kgo.Record) error {
			got += string(r.Value)
			return nil
		}}
		o.Names, o.Router.Name, o.Router.TableTopic = []string{name}, "a", func(string, string) string { return "orders" }
		if err := Run(t.Context(), cl, o); err != nil || got != want {
			t.Errorf("%s: printed %q, want %q: %v", name, got, want, err)
		}
	}
}

func TestTheLastRecordsOfManyPartitionsNeedFewReads(t *testing.T) {
	const partitions = 100
	cluster, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(partitions, "t"))
	if err != nil {
		t.Fatal(err)
	}
	defer cluster.Close()
	var fetches atomic.Int32
	cluster.ControlKey(kmsg.Fetch.Int16(), func(kmsg.Request) (kmsg.Response, error, bool) {
		fetches.Add(1)
		return nil, nil, false
	})
	cl, err := kgo.NewClient(kgo.SeedBrokers(cluster.ListenAddrs()...), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	var records []*kgo.Record
	for i := range int32(partitions) {
		records = append(records, &kgo.Record{Topic: "t", Partition: i, Timestamp: time.Unix(1e9+int64(i), 0)})
	}
	if err := cl.ProduceSync(t.Context(), records...).FirstErr(); err != nil {
		t.Fatal(err)
	}
	spans, err := committed(t.Context(), cl, []string{"t"})
	if err != nil {
		t.Fatal(err)
	}
	got, err := Selection{}.readLast(t.Context(), cl, spans, 2)
	if err != nil || len(got) != 2 || got[0].Partition != partitions-2 || got[1].Partition != partitions-1 {
		t.Errorf("%v, %v", got, err)
	}
	if n := fetches.Load(); n == 0 || n > partitions/2 {
		t.Errorf("%d fetches", n)
	}
}

func TestDataCannotControlTheTerminal(t *testing.T) {
	const controls = "\x1b\a\r\n\x7f\u009b\u202e\x9b"
	for _, text := range []string{
		controls, controls[:len(controls)-1], `{"op":"c","source":{},"after":{"\u001b":[` + "\r\n\"\u009b\u202e\"]}}",
	} {
		b := []byte(text)
		r := &kgo.Record{Key: b, Value: b, Headers: []kgo.RecordHeader{{Key: text, Value: b}}}
		out := Text(r, false) + JSON(r)
		for c := range strings.SplitSeq(controls, "") {
			if strings.Contains(out, c) || !json.Valid([]byte(JSON(r))) {
				t.Errorf("%q is printed as %q", text, out)
			}
		}
	}
}
