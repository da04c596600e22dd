package verify

import (
	"bytes"
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/kafka/fold"
	"github.com/walrelay/walrelay/internal/tables/audit"
)

const (
	// maxFindingBytes limits the differences of a pass that are kept. The others are only counted, and are repaired
	// after the next comparison.
	maxFindingBytes = 4 << 20
	findingSize     = 300 // without its key
	// maxExample is the length at which an example key is cut.
	maxExample = 200
)

// findings are the differences of an audit.
type findings struct {
	counts    map[string]int64 // by kind
	list      []finding
	bytes     int
	unchecked int64
	read      fold.Offsets // how far the first pass with a finding has read the topic
}

type finding struct {
	Difference
	last order // of the key's last record; zero if it has none, or if that is unknown
}

func (f *findings) count(kind string, n int64) {
	if f.counts == nil {
		f.counts = map[string]int64{}
	}
	f.counts[kind] += n
	if f.counts[kind] <= 0 {
		delete(f.counts, kind)
	}
}

func (f *findings) add(d Difference, last order) {
	f.count(d.Kind, 1)
	if f.bytes < maxFindingBytes {
		d.Key, d.id, d.Table, d.Topic = bytes.Clone(d.Key), bytes.Clone(d.id), nil, nil
		f.list, f.bytes = append(f.list, finding{d, last}), f.bytes+findingSize+len(d.Key)+len(d.id)
	}
}

func (f *findings) join(o *findings) {
	if len(f.list) == 0 {
		f.read = o.read
	}
	for kind, n := range o.counts {
		f.count(kind, n)
	}
	f.list, f.unchecked = append(f.list, o.list...), f.unchecked+o.unchecked
	*o = findings{}
}

// withdraw removes the findings for which a record of topic is an explanation, and returns how many. key returns the
// record's key, or nil.
func (c *tablePass) withdraw(
	ctx context.Context, topic string, from fold.Offsets, key func(*kgo.Record) ([]byte, error),
	explains func(*kgo.Record, *finding) bool,
) (n int64, end fold.Offsets, err error) {
	f := &c.audit.round.found
	starts, ends, err := c.Topics.List(ctx, topic)
	if err != nil {
		return 0, nil, err
	}
	if from == nil {
		from = starts[topic]
	}
	byKey := make(map[string]*finding, len(f.list))
	for i := range f.list {
		if f.list[i].Kind != kindDisordered { // no later record removes the row from its former partition
			byKey[string(f.list[i].Key)] = &f.list[i]
		}
	}
	err = c.Topics.Read(ctx, topic, from, ends[topic], func(r *kgo.Record) error {
		k, err := key(r)
		if x := byKey[string(k)]; x != nil && x.Kind != "" && explains(r, x) {
			f.count(x.Kind, -1)
			x.Kind, n = "", n+1
		}
		return err
	})
	f.list = slices.DeleteFunc(f.list, func(x finding) bool { return x.Kind == "" })
	return n, ends[topic], err
}

// recordKey returns the key of a record in the table's topic, as the passes compare it.
func (c *tablePass) recordKey(ctx context.Context, r *kgo.Record) (key []byte, err error) {
	if registered, _ := c.form.Registered(); registered {
		err = c.o.Registry.Decode(ctx, r, true, false)
	}
	return (&records{format: c.format()}).withoutSchema(r.Key), err
}

// withdrawDeadLetters removes the keys whose last change is a dead letter. A repair would only become another one.
func (c *tablePass) withdrawDeadLetters(ctx context.Context, total *TableReport) error {
	name, _, err := quoted(c.table.String(), "")
	if err != nil {
		return err
	}
	convert, plain := c.form.KeyConverter(), &records{format: c.format()}
	n, _, err := c.withdraw(ctx, c.o.Router.DeadLetterTopic, nil,
		func(r *kgo.Record) ([]byte, error) { return convert(plain.withoutSchema(r.Key)), nil },
		func(r *kgo.Record, x *finding) bool {
			commit, _, _, err := checkpoint.ParseHeader(string(fold.Header(r, headerPosition)))
			return err == nil && commit >= x.last.commit && bytes.Equal(fold.Member(r.Value, `"table"`), name)
		})
	c.audit.round.found.unchecked += n
	total.deadLetters += n
	return err
}

// withdrawChanged removes the keys with a record beyond the end of the read. Compaction may have removed their earlier
// records in favor of it, and it may be the new row of an extra key.
func (c *tablePass) withdrawChanged(ctx context.Context) (err error) {
	_, c.audit.result.Read, err = c.withdraw(ctx, c.report.Topic, c.audit.round.found.read,
		func(r *kgo.Record) ([]byte, error) { return c.recordKey(ctx, r) },
		func(_ *kgo.Record, x *finding) bool { return c.audit.loss.compacted || x.Kind == kindExtra })
	return err
}

// confirm completes the round's result after its last pass.
func (c *tablePass) confirm(ctx context.Context, total *TableReport) error {
	if c.audit.search() != nil && !c.table.Outbox {
		c.endSearch(total)
		return nil
	}
	f, r := &c.audit.round.found, &c.audit.result
	if c.keyless && !c.exact {
		f.count(kindMissing, -total.gone) // an update is not published, and leaves one row missing and one gone
	}
	if len(f.list) > 0 && !c.table.Outbox {
		if !c.audit.task.Strict {
			if err := c.withdrawDeadLetters(ctx, total); err != nil {
				return err
			}
		}
		if err := c.withdrawChanged(ctx); err != nil {
			return err
		}
	}
	r.Problem, r.Differences, r.Kept, r.Skipped = "", f.counts, total.Kept, total.skipped+total.truncatable
	r.Unchecked = f.unchecked + total.unverified + total.leftOut + total.unknown
	if c.table.Outbox {
		events, err := c.uncheckedEvents(ctx, total)
		if err != nil {
			return err
		}
		r.Unchecked += events
		c.audit.scheduleFull(total)
	}
	coverage := c.coverage(total)
	coverage.Unrecorded = r.Unchecked
	r.Gap = coverage.Gap()
	for _, x := range f.list[:min(len(f.list), maxFound)] {
		r.Examples = append(r.Examples, audit.Example{Kind: x.Kind, Key: c.exampleKey(&x), Columns: x.Columns})
	}
	if c.audit.task.Repair {
		c.collectRepairs()
	}
	if c.audit.task.Repair && c.table.Outbox {
		return c.sortRepairs(ctx)
	}
	return nil
}

// exampleKey returns the key, or its place if the topic may have it from before a column was hidden.
func (c *tablePass) exampleKey(x *finding) string {
	fromRow := x.Kind == kindMissing || x.Kind == kindDiffering
	plain := c.audit.sampleKey != nil && !c.audit.task.Table.HiddenKey && sameColumns(x.Key, c.audit.sampleKey)
	if !fromRow && !plain && len(c.o.Router.Columns) > 0 {
		return x.Where
	}
	if len(x.Key) > maxExample {
		return x.Key[:maxExample].String() + "…"
	}
	return x.Key.String()
}

// sameColumns reports whether two keys have the same columns in the same order, or are both plain text like {}.
func sameColumns(a, b []byte) bool {
	for x, y := fold.Object(a), fold.Object(b); ; {
		m, _, more := x.Next()
		if n, _, _ := y.Next(); !bytes.Equal(m, n) || !more {
			return bytes.Equal(m, n)
		}
	}
}

// collectRepairs lists the rows to send and the keys to delete.
func (c *tablePass) collectRepairs() {
	r := &c.audit.result
	r.Key = c.table.Key
	for i := range c.audit.round.found.list {
		switch x := &c.audit.round.found.list[i]; {
		case len(x.id) > 0:
			r.Rows = append(r.Rows, splitID(x.id))
		case c.audit.sampleKey != nil && !sameColumns(x.Key, c.audit.sampleKey):
			// It may be another spelling of a key that exists. A consumer that decodes keys would delete that row.
		default:
			for _, o := range x.live {
				r.Gone = r.Gone.Add(o.partition, o.offset)
			}
		}
	}
}
