package verify

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/kafka/fold"
	"github.com/walrelay/walrelay/internal/tables/partitions"
)

// This file decides which records of a topic concern the table, if other tables or connectors write there too.

// newOwner recognizes the table's records, also under its former names.
func (c *tablePass) newOwner(cp checkpoint.Checkpoint) *fold.Owner {
	owner := fold.NewOwner(c.o.Router, c.comparison.topic, c.table.Schema, c.table.Name)
	for name, m := range cp.Members {
		if m.OID == c.table.OID && name != c.table.String() {
			owner.AddNames(name)
		}
	}
	if cp.Bindings != nil && !c.keyless {
		owner.Adopt(c.formerChildren(cp.Bindings.Children)...)
	}
	return owner
}

// formerChildren returns the children whose rows the table has lost, and its topic is not meant to keep.
func (c *tablePass) formerChildren(children []checkpoint.Child) (names []string) {
	if glob.Value(c.o.DroppedPartitions, c.table.String()) != partitions.Delete {
		return nil
	}
	for _, child := range children {
		if child.Root != c.table.OID {
			continue
		}
		if _, dropped := c.lineage.Exists(child.OID); child.Departed || dropped != 0 {
			names = append(names, child.Name)
		}
	}
	return names
}

// withoutForeign returns a handler that drops the records whose header names another table or connector. It comes
// first: their positions are those of another server, and their schemas need not be decoded.
func withoutForeign(owner *fold.Owner, handle func(*kgo.Record) error) func(*kgo.Record) error {
	return func(r *kgo.Record) error {
		if whose, marked := owner.ByHeader(r); marked && whose == fold.Foreign {
			return nil
		}
		return handle(r)
	}
}

// splitByOwner returns the handler for the records of a table's topic. If tables share keys, a consumer applies the
// record of one to the row of another. Otherwise the records of others are left out.
func (c *tablePass) splitByOwner(ctx context.Context, s *records) func(*kgo.Record) error {
	own := c.decoded(ctx, s.add)
	if !c.sharesKeys() {
		return withoutForeign(s.owner, own)
	}
	registered, _ := c.form.Registered()
	return func(r *kgo.Record) error {
		if whose, marked := s.owner.ByHeader(r); !marked || whose != fold.Foreign {
			return own(r)
		}
		kind, counts := s.foreignKind(r)
		if !counts {
			return nil
		}
		if registered {
			if err := c.o.Registry.Decode(ctx, r, true, false); err != nil {
				return err
			}
		}
		return s.addForeign(r, kind)
	}
}

// sharesKeys reports whether the records of other tables can change this table's rows in a consumer.
func (c *tablePass) sharesKeys() bool {
	shared := c.owner.Sharing()
	return shared.Shared && shared.Field == "" && !c.keyless && !c.table.Outbox
}

// foreignKind returns what the record of another table does to its key, and whether this pass needs it. The first
// needs only deletes, because it defers a key that seems extra.
func (s *records) foreignKind(r *kgo.Record) (kind byte, counts bool) {
	parse, sign := fold.ParseEnvelope, `"op":"d"`
	if s.format.Bare {
		parse, sign = fold.ParseBare, `"__deleted"`
	}
	deletes := r.Value == nil
	if bytes.Contains(r.Value, []byte(sign)) { // most records need not be parsed
		e, ok := parse(r.Value, s.format.Schemas)
		deletes = ok && e.Op == 'd'
	}
	counts = r.Key != nil && r.Offset < s.begin[r.Partition]
	if deletes {
		return kindTombstone, counts
	}
	return kindTaken, counts && !s.digests
}

// addForeign spills the record of another table. Its position may be another server's, so its offset orders it.
func (s *records) addForeign(r *kgo.Record, kind byte) error {
	if s.skips(r) {
		return nil
	}
	at := s.partition(r.Partition).highest
	at.partition, at.offset, at.byPosition = r.Partition, r.Offset, false
	s.change = change{key: s.withoutSchema(r.Key), kind: kind, flags: flagNoPosition, order: at}
	return s.put()
}

// resolveTaken gives a meaning to the records of a key that are rows of other tables. They end this table's claim to a
// key whose row is gone. While it has the row, its own records are compared. changes is modified.
func resolveTaken(changes []change, hasRow bool) []change {
	if hasRow {
		return slices.DeleteFunc(changes, func(x change) bool { return x.kind == kindTaken })
	}
	for i := range changes {
		if changes[i].kind == kindTaken {
			changes[i].kind = kindTombstone
		}
	}
	return changes
}

// hasNeighbors reports whether other tables of this connector may have records in the topic. It refuses if those cannot
// be told apart.
func (c *tablePass) hasNeighbors(cp checkpoint.Checkpoint) (bool, error) {
	if c.owner.Sharing().HasHeader() {
		return true, nil
	}
	if shares := c.sharesTopic(cp, c.comparison.topic); !shares || !c.format().Bare {
		return shares, nil
	}
	return true, &checkpoint.Refusal{
		What: fmt.Sprintf("topic %s holds several tables, and with format.envelope: false its records do not "+
			"identify their table", c.comparison.topic),
		Risk:   "rows of one table would look like those of another",
		Remedy: "give each table a topic (topics.table), or set topics.shared, or format.envelope: true",
	}
}

// sharesTopic reports whether the topic has records of another table of this connector. With envelopes, that includes
// tables that are no longer captured.
func (c *tablePass) sharesTopic(cp checkpoint.Checkpoint, topic string) bool {
	if slices.ContainsFunc(c.tablesOf(topic), func(oid uint32) bool { return oid != c.table.OID }) {
		return true
	}
	topicOf := c.o.Router.TableTopic
	exclusive := topicOf("a", c.table.Name) != topicOf("b", c.table.Name) &&
		topicOf(c.table.Schema, "a") != topicOf(c.table.Schema, "b")
	if exclusive || c.format().Bare {
		return false
	}
	for name, m := range cp.Members {
		schema, table, _ := strings.Cut(name, ".")
		if m.OID != c.table.OID && !m.Outbox && topicOf(schema, table) == topic {
			return true
		}
	}
	return false
}

// tablesOf returns the captured tables of a topic, without outboxes.
func (v *run) tablesOf(topic string) []uint32 {
	if v.since.tables == nil {
		v.since.tables = map[string][]uint32{}
		for _, t := range v.Tables {
			if !t.Outbox {
				name := v.o.Router.TableTopic(t.Schema, t.Name)
				v.since.tables[name] = append(v.since.tables[name], t.OID)
			}
		}
	}
	return v.since.tables[topic]
}

// mayBeOurs reports whether to fold the current record, which has no header that names its source. If it may also be
// somebody else's, it gets flagUnsure.
func (s *records) mayBeOurs(r *kgo.Record, e *fold.Envelope, last *partitionState) (ours bool, err error) {
	c := &s.change
	if r.Value == nil && !s.format.Bare { // a tombstone belongs to the delete before it
		return c.flags&flagNoPosition != 0 || c.order.comparePosition(last.foreign) != 0, nil
	}
	whose := fold.Foreign
	switch key := s.withoutSchema(r.Key); {
	case s.format.Bare:
		whose, err = s.owner.ByContent(r, key, nil)
	case s.neighbors && s.owner.OtherTable(e):
	default:
		whose, err = s.owner.ByContent(r, key, e)
	}
	if err != nil || whose >= fold.Unproven { // a delete needs more; see tablestate.Gate
		return err == nil, err
	}
	// A truncate, and rows without a key, cannot be told from ours once they are folded.
	if whose == fold.OtherConnector || whose == fold.Unsure && (s.keyless || e.Op == 't') {
		others, err := s.owner.OthersWrite()
		if err != nil {
			return false, err
		}
		if others {
			if whose == fold.Unsure && s.keyless && s.first() {
				s.report.unsure++ // it may be a row of ours that consumers still have
			}
			whose = fold.Foreign
		}
	}
	if whose == fold.Foreign {
		last.foreign = c.order
		return false, nil
	}
	c.flags |= flagUnsure
	return true, nil
}
