package sweep

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"runtime/metrics"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/extras"
	"github.com/walrelay/walrelay/internal/kafka/fold"
	"github.com/walrelay/walrelay/router"
)

func testFormat() Format {
	return Format{Router: router.Options{Name: "shop", Prefix: "p", Database: "db"}, Producers: producers}
}

func producers(context.Context) ([]int64, error) { return []int64{9, 0}, nil }

func testTable() Table { return Table{Schema: "s", Name: "a", Key: []string{"id"}} }

const ours = `"connector":"walrelay","name":"shop","schema":"s","table":"a"`

func envelope(op, source string) string {
	return `{"before":null,"after":{"id":1},"op":"` + op + `","source":{` + source + `}}`
}

// record is in partition 0, unless a key ends with @1. Those from offset 100 on are fresh.
func record(offset int64, key, value string, headers ...string) *kgo.Record {
	r := &kgo.Record{Offset: offset}
	if key, second := strings.CutSuffix(key, "@1"); key != "" {
		if r.Key = []byte(key); second {
			r.Partition = 1
		}
	}
	if value != "" {
		r.Value = []byte(value)
	}
	for h := range slices.Chunk(headers, 2) {
		r.Headers = append(r.Headers, kgo.RecordHeader{Key: h[0], Value: []byte(h[1])})
	}
	return r
}

func drain(t testing.TB, k *keys, visit func(goneKey)) {
	t.Helper()
	for {
		page, err := k.next(DefaultLimits().Page)
		if err != nil {
			t.Fatal(err)
		}
		for _, gone := range page {
			visit(gone)
		}
		if len(page) == 0 {
			break
		}
	}
	if err := k.close(); err != nil {
		t.Fatal(err)
	}
}

func TestWhichKeysAreGone(t *testing.T) {
	const one, dbz = `{"id":1}`, `"connector":"postgresql","name":"p","db":"db","schema":"s","table":"a"`
	row, runID := envelope("c", ours), "__debezium.context.runId"
	bare := func(neighbors ...[]string) func(*source) {
		return func(s *source) { s.Router.Unwrapped, s.table.Neighbors = true, neighbors }
	}
	// with changes the options from which the source is made.
	with := func(unwrapped bool, t extras.Sharing, others bool) func(*source) {
		return func(s *source) {
			s.Router.Unwrapped, s.Router.Sharing = unwrapped, func(string, string) extras.Sharing { return t }
			s.Router.OthersWrite = func(string, string) (bool, error) { return others, nil }
			*s = *newSource(s.Format, s.table, false)
		}
	}
	// sent is a record of a connector. Producer 0 is this one.
	sent := func(producer int64, key, value string) *kgo.Record {
		r := record(1, key, value, "position", "0")
		r.ProducerID, r.Attrs = producer, kgo.NewRecordAttrs(kgo.RecordAttrsOpts{Transactional: true})
		return r
	}
	const two, from, inKey = `{"id":2}`, extras.SharingHeader, `{"id":1,"f":"x"}`
	unique, sourced := extras.Sharing{Shared: true}, extras.Sharing{Shared: true, Field: "f", Source: "x"}
	for name, tc := range map[string]struct {
		set     func(*source)
		records []*kgo.Record
		want    string
	}{
		"old":                {nil, []*kgo.Record{record(1, one, row)}, one + " in 0"},
		"read again":         {nil, []*kgo.Record{record(1, one, row), record(100, one, row)}, ""},
		"deleted":            {nil, []*kgo.Record{record(1, one, row), record(2, one, envelope("d", ours))}, ""},
		"truncated":          {nil, []*kgo.Record{record(1, one, row), record(2, "{}", envelope("t", ours))}, ""},
		"in two partitions":  {nil, []*kgo.Record{record(1, one, row), record(1, one+"@1", row)}, one + " in 0, " + one + " in 1"},
		"in a new partition": {nil, []*kgo.Record{record(1, one, row), record(100, one+"@1", row)}, ""},
		"without a key":      {nil, []*kgo.Record{record(1, "", row)}, "keyless"},
		"keyless, truncated": {nil, []*kgo.Record{record(1, "", row), record(2, "", envelope("t", ours))}, ""},
		"another spelling": {nil, []*kgo.Record{
			record(1, `{"a":"\u00e9","b":2}`, row), record(100, `{"schema":{"type":"struct"},"payload":{"b":2,"a":"é"}}`, row),
		}, `{"a":"\u00e9","b":2} in 0 has a twin`},
		"another table's truncate": {nil, []*kgo.Record{
			record(1, one, row), record(2, "", envelope("t", strings.Replace(ours, `"a"`, `"b"`, 1))),
		}, one + " in 0"},
		"another schema": {nil, []*kgo.Record{record(1, one, strings.Replace(row, `"s"`, `"t"`, 1))}, ""},
		"another producer's truncate": {nil, []*kgo.Record{
			sent(0, one, envelope("c", dbz)), sent(5, "{}", envelope("t", dbz)),
		}, one + " in 0"},
		"moved to another table": {nil, []*kgo.Record{
			record(1, one, row), record(2, one, strings.Replace(row, `"a"`, `"b"`, 1)),
		}, ""},
		"another connector":      {nil, []*kgo.Record{record(1, one, strings.Replace(row, "shop", "shard", 1))}, ""},
		"not a change":           {nil, []*kgo.Record{record(1, one, `{"id":1}`)}, ""},
		"Debezium's":             {nil, []*kgo.Record{record(1, one, envelope("c", dbz), runID, "x")}, one + " in 0"},
		"another walrelay's":     {nil, []*kgo.Record{record(1, one, envelope("c", dbz), runID, "x", "position", "0")}, ""},
		"another database":       {nil, []*kgo.Record{record(1, one, envelope("c", strings.Replace(dbz, `:"db"`, `:"x"`, 1)))}, ""},
		"bare":                   {bare(), []*kgo.Record{sent(0, one, one)}, one + " in 0"},
		"bare, another producer": {bare(), []*kgo.Record{sent(5, one, one), sent(9, two, two)}, two + " in 0, waits"},
		"bare, no connector's":   {bare(), []*kgo.Record{record(1, one, one)}, "waits"},
		"bare, another producer's row without a key": {bare(), []*kgo.Record{sent(5, "", one)}, "unsure"},
		"Debezium's form":                   {nil, []*kgo.Record{sent(0, one, envelope("c", dbz))}, one + " in 0"},
		"Debezium's form, another producer": {nil, []*kgo.Record{sent(5, one, envelope("c", dbz))}, "waits"},
		"bare and shared":                   {bare([]string{"v"}), []*kgo.Record{sent(0, one, one), sent(0, `{"v":1}`, one)}, one + " in 0"},
		"bare, equal keys":                  {bare([]string{"id"}), []*kgo.Record{record(1, one, one)}, "unsure"},
		"bare, first read":                  {func(s *source) { s.Router.Unwrapped, s.first = true, true }, []*kgo.Record{record(1, one, one)}, "unsure"},

		"bare shards and tenants": {with(true, unique, false), []*kgo.Record{
			record(1, one, one, from, "shop.s.a"), record(2, two, two, from, "shard.s.a"), record(3, `{"id":3}`, two, from, "shop.t.a"),
		}, one + " in 0"},
		"bare, moved to another shard": {with(true, unique, false), []*kgo.Record{
			record(1, one, one, from, "shop.s.a"), record(2, one, one, from, "shard.s.a"),
		}, ""},
		"bare, another shard's truncate": {with(true, unique, false), []*kgo.Record{
			record(1, one, one, from, "shop.s.a"), record(2, "{}", `{"__truncated":true}`, from, "shard.s.a"),
		}, one + " in 0"},
		"bare, from before sharing":  {with(true, unique, false), []*kgo.Record{record(1, one, one)}, "unsure"},
		"bare, from before a route":  {with(true, extras.Sharing{Routed: true}, false), []*kgo.Record{record(1, one, one)}, "unsure"},
		"bare, a shard has joined":   {bare(), []*kgo.Record{record(1, one, one, from, "shard.s.a")}, ""},
		"bare, both refuse to share": {with(true, extras.Sharing{}, true), []*kgo.Record{record(1, one, one)}, "unsure"},
		"bare, Debezium's sources": {with(true, sourced, false), []*kgo.Record{
			record(1, inKey, one), record(2, `{"id":1,"f":"y"}`, one),
		}, inKey + " in 0"},
		"the key has gained its source": {with(false, sourced, false), []*kgo.Record{
			record(1, one, row), record(2, two, row), record(100, inKey, row, from, "shop.s.a"),
			record(101, `{"id":2,"f":"y"}`, row, from, "shard.s.a"),
		}, two + " in 0, " + one + " in 0 has a twin"},
		"key columns that begin with __": {func(s *source) { s.table.Key = []string{"__a", "__b"} }, []*kgo.Record{
			record(1, `{"__a":1,"__b":1}`, row), record(100, `{"__a":1,"__b":2}`, row),
		}, `{"__a":1,"__b":1} in 0`},
		"equal database names": {with(false, unique, false), []*kgo.Record{
			record(1, one, envelope("c", dbz), from, "shop.s.a"), record(2, two, envelope("c", dbz), from, "shard.s.a"),
		}, one + " in 0"},
		"equal database names, no header": {with(false, extras.Sharing{}, true), []*kgo.Record{record(1, one, envelope("c", dbz))}, "unsure"},
	} {
		s := newSource(testFormat(), testTable(), false)
		if tc.set != nil {
			tc.set(s)
		}
		k := newKeys(s, checkpoint.Repair{Offsets: []int64{100, 100}}, t.TempDir(), 1<<20)
		for _, r := range tc.records {
			if err := k.add(t.Context(), r, 0); err != nil {
				t.Fatal(err)
			}
		}
		var got []string
		drain(t, k, func(gone goneKey) {
			got = append(got, fmt.Sprintf("%s in %d%s", gone.key, gone.partition, map[bool]string{true: " has a twin"}[gone.twin]))
		})
		switch o := k.outcome(); {
		case o.Obstacle == Anonymous:
			got = append(got, "unsure")
		case o.Obstacle == Keyless:
			got = append(got, "keyless")
		case o.Unproven > 0:
			got = append(got, "waits")
		}
		if strings.Join(got, ", ") != tc.want {
			t.Errorf("%s: %q, want %q", name, got, tc.want)
		}
	}
}

func TestAKeyWithAnotherSchemaIDIsDeletedByItsOwnBytes(t *testing.T) {
	f := testFormat()
	f.Decode = func(_ context.Context, r *kgo.Record, key, _ bool) error {
		if key {
			r.Key = r.Key[1:] // the id
		}
		return nil
	}
	k := newKeys(newSource(f, testTable(), false), checkpoint.Repair{Offsets: []int64{100}}, t.TempDir(), 1<<20)
	for _, r := range []*kgo.Record{record(1, `1{"id":1}`, envelope("c", ours)), record(100, `2{"id":1}`, "x")} {
		if err := k.add(t.Context(), r, 0); err != nil {
			t.Fatal(err)
		}
	}
	got := ""
	drain(t, k, func(gone goneKey) { got += fmt.Sprintf("%s %s %t", gone.key, gone.columns, gone.twin) })
	if want := `1{"id":1} {"id":1} true`; got != want {
		t.Errorf("%s, want %s", got, want)
	}
}

// topic is one partition with these records.
type topic []*kgo.Record

func (p topic) List(context.Context, ...string) (start, end map[string]fold.Offsets, _ error) {
	return nil, map[string]fold.Offsets{"": {0: int64(len(p))}}, nil
}

func (p topic) Read(_ context.Context, _ string, _, _ fold.Offsets, handle func(*kgo.Record) error) (err error) {
	for _, r := range p {
		err = errors.Join(err, handle(r))
	}
	return err
}

func TestAnAuditDeletesACopyButNotTheRowOfAnotherConnector(t *testing.T) {
	f := testFormat()
	f.Router.Unwrapped = true
	k := newKeys(newSource(f, testTable(), false), checkpoint.Repair{Offsets: []int64{3}}, t.TempDir(), 1<<20)
	k.authority.Asked, k.only = true, fold.Places{}.Add(0, 0).Add(0, 2)
	var records topic
	for i, r := range []struct {
		key, position string
		producer      int64
	}{{"copy", "1", 5}, {"ours", "1", 9}, {"theirs", "2", 5}} {
		records = append(records, record(int64(i), r.key, `{"id":1}`, "position", r.position))
		records[i].ProducerID, records[i].Attrs = r.producer, kgo.NewRecordAttrs(kgo.RecordAttrsOpts{Transactional: true})
	}
	if err := k.catchUp(t.Context(), records, func() checkpoint.LSN { return 0 }); err != nil {
		t.Fatal(err)
	}
	got := ""
	if drain(t, k, func(gone goneKey) { got += string(gone.key) }); got != "copy" || k.outcome().Unproven != 1 {
		t.Errorf("deleted %q, with the outcome %+v", got, k.outcome())
	}
}

// A row can have the string key {}, like a truncate.
func TestAnAuditDeletesOnlyTheKeysThatItHasFound(t *testing.T) {
	for offset, found := range []string{"7", "{}"} {
		k := newKeys(newSource(testFormat(), testTable(), false), checkpoint.Repair{Offsets: []int64{2}}, t.TempDir(), 1<<20)
		k.authority.Asked, k.only = true, fold.Places{}.Add(0, int64(offset))
		records := topic{record(0, "7", envelope("c", ours)), record(1, "{}", envelope("c", ours))}
		if err := k.catchUp(t.Context(), records, func() checkpoint.LSN { return 0 }); err != nil {
			t.Fatal(err)
		}
		got := ""
		if drain(t, k, func(gone goneKey) { got += string(gone.key) }); got != found {
			t.Errorf("deleted %q, want %q", got, found)
		}
	}
}

// spanTopic is a topic that obeys the offsets of a read, and lists the records that it has passed.
type spanTopic struct {
	topic
	read []int64
}

func (p *spanTopic) Read(ctx context.Context, _ string, start, end fold.Offsets, handle func(*kgo.Record) error) error {
	return p.topic[start[0]:end[0]].Read(ctx, "", nil, nil, func(r *kgo.Record) error {
		p.read = append(p.read, r.Offset)
		return handle(r)
	})
}

func TestOldRecordsAreSkippedOnlyIfAllAreTheTables(t *testing.T) {
	for allOwn, want := range map[bool][]int64{true: {1, 2, 4}, false: {0, 1, 2, 3, 4}} {
		k := newKeys(newSource(testFormat(), testTable(), false), checkpoint.Repair{Offsets: []int64{4}}, t.TempDir(), 1<<20)
		k.only, k.allOwn = fold.Places{}.Add(0, 1).Add(0, 2), allOwn
		records := &spanTopic{}
		for i, key := range []string{"a", "gone", "back", "b", "back"} {
			records.topic = append(records.topic, record(int64(i), key, envelope("c", ours)))
		}
		for range 2 { // the second finds nothing new
			if err := k.catchUp(t.Context(), records, func() checkpoint.LSN { return 0 }); err != nil {
				t.Fatal(err)
			}
		}
		got := ""
		if drain(t, k, func(gone goneKey) { got += string(gone.key) }); got != "gone" || !slices.Equal(records.read, want) {
			t.Errorf("allOwn is %t: read %v, and deleted %q", allOwn, records.read, got)
		}
	}
}

func TestAConnectorThatJoinsTheTopicDuringASweepIsNoticed(t *testing.T) {
	f, joined := testFormat(), false
	f.Router.OthersWrite = func(string, string) (bool, error) { return joined, nil }
	s := newSource(f, testTable(), false)
	for _, joined = range []bool{false, true} {
		s.forget()
		if others, err := s.OthersWrite(); others != joined || err != nil {
			t.Errorf("others write: %t, %v; want %t", others, err, joined)
		}
	}
}

func TestDeletesWaitOnlyAboveTheLimit(t *testing.T) {
	row := envelope("c", ours)
	for limit, waiting := range map[int64]int64{1: 2, 2: 0} {
		k := newKeys(newSource(testFormat(), testTable(), false), checkpoint.Repair{Offsets: []int64{2}}, t.TempDir(), 1<<20)
		k.limit = limit
		records := topic{record(0, `{"id":1}`, row), record(1, `{"id":2}`, row)}
		if err := k.catchUp(t.Context(), records, func() checkpoint.LSN { return 0 }); err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(k.applyLimit(t.Context()), k.close()); err != nil {
			t.Fatal(err)
		}
		if got := k.outcome().AboveLimit; got != waiting {
			t.Errorf("limit %d: %d deletes wait, want %d", limit, got, waiting)
		}
	}
}

// expiredTopic has its records in partition 0. Retention has removed the only record of partition 1.
type expiredTopic struct{ topic }

func (p expiredTopic) List(context.Context, ...string) (start, end map[string]fold.Offsets, _ error) {
	return map[string]fold.Offsets{"": {1: 1}}, map[string]fold.Offsets{"": {0: int64(len(p.topic)), 1: 1}}, nil
}

// After partitions are added, the fresh record of a key is in another partition than its old one.
func TestNoKeyIsDeletedIfAFreshRecordHasExpiredInAnyPartition(t *testing.T) {
	for name, tc := range map[string]struct {
		offsets []int64
		deletes int
	}{"it was old": {[]int64{1, 1}, 1}, "it was fresh": {[]int64{1, 0}, 0}, "its partition is new": {[]int64{1}, 0}} {
		k := newKeys(newSource(testFormat(), testTable(), false), checkpoint.Repair{Offsets: tc.offsets}, t.TempDir(), 1<<20)
		records := expiredTopic{topic{record(0, `{"id":1}`, envelope("c", ours))}}
		if err := k.catchUp(t.Context(), records, func() checkpoint.LSN { return 0 }); err != nil {
			t.Fatal(err)
		}
		deletes := 0
		drain(t, k, func(goneKey) { deletes++ })
		if gap := k.outcome().Gap(); deletes != tc.deletes || gap != fold.Expired {
			t.Errorf("%s: %d deletes, want %d; the gap is %q", name, deletes, tc.deletes, gap)
		}
	}
}

// fill adds n old keys, and a fresh record for all but every tenth.
func fill(t testing.TB, k *keys, n int, sample func()) {
	t.Helper()
	r := record(0, "", envelope("r", ours))
	for i := range 2 * n {
		if r.Offset = int64(i); i >= n && i%10 == 0 {
			continue
		}
		r.Key = append(strconv.AppendInt(append(r.Key[:0], `{"id":`...), int64(i%n), 10), '}')
		if err := k.add(t.Context(), r, 0); err != nil {
			t.Fatal(err)
		}
		if i%100_000 == 1 {
			sample()
		}
	}
}

func TestAPartThatExceedsTheMemoryIsSplit(t *testing.T) {
	const n = 10_000
	k := newKeys(newSource(testFormat(), testTable(), false), checkpoint.Repair{Offsets: []int64{n}}, t.TempDir(), 64<<10)
	fill(t, k, n, func() {})
	seen, splits := map[string]bool{}, 0
	drain(t, k, func(gone goneKey) {
		if splits = max(splits, len(k.splits)); seen[string(gone.key)] || !strings.HasSuffix(string(gone.key), "0}") {
			t.Errorf("%s is found twice, or is not gone", gone.key)
		}
		seen[string(gone.key)] = true
	})
	if len(seen) != n/10 || splits == 0 {
		t.Errorf("%d keys are gone, want %d; %d levels of splits", len(seen), n/10, splits)
	}
}

// BenchmarkFoldOfTenMillionKeys fails above 256 MiB. It leaves out Kafka; make bench has the whole sweep.
func BenchmarkFoldOfTenMillionKeys(b *testing.B) {
	const n, limit = 10_000_000, 256 << 20
	var peak uint64
	sample := func() {
		mapped := []metrics.Sample{{Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/released:bytes"}}
		metrics.Read(mapped)
		peak = max(peak, mapped[0].Value.Uint64()-mapped[1].Value.Uint64())
	}
	for b.Loop() {
		runtime.GC()
		s := newSource(testFormat(), testTable(), false)
		k := newKeys(s, checkpoint.Repair{Offsets: []int64{n}}, b.TempDir(), DefaultLimits().Memory)
		fill(b, k, n, sample)
		gone := 0
		drain(b, k, func(goneKey) {
			if gone++; gone%1000 == 0 {
				sample()
			}
		})
		if gone != n/10 {
			b.Fatalf("%d keys are gone, want %d", gone, n/10)
		}
	}
	if b.ReportMetric(float64(peak>>20), "peak-MiB"); peak > limit {
		b.Errorf("the fold took %d MiB", peak>>20)
	}
}
