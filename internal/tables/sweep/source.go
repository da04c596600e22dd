package sweep

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/kafka/fold"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/router/schema"
)

// Format describes the records of a connector.
type Format struct {
	Router router.Options // with Database
	// Decode, if not nil, converts the key and the value of a record from a registry's format to JSON.
	Decode func(ctx context.Context, r *kgo.Record, key, value bool) error
	// Producers returns checkpoint.Checkpoint.Producers, as committed by now.
	Producers func(context.Context) ([]int64, error)
	// KeyPartitions, if not nil, returns among how many partitions a topic's keys are divided, or 0 for all.
	KeyPartitions func(topic string) int32
}

// keyPartitions returns how many of a topic's partitions get keys.
func (f Format) keyPartitions(topic string, all int32) int32 {
	if f.KeyPartitions == nil {
		return all
	}
	return min(cmp.Or(f.KeyPartitions(topic), all), all)
}

// NamesConnector reports whether each record shows which connector wrote it, also a truncate.
func (f Format) NamesConnector() bool { return !f.Router.Unwrapped && f.Router.Debezium == nil }

// joins reports whether r is for a first snapshot into a shared topic. Only a record then shows that the table has used
// the topic. What has expired from any other topic counts as the table's, as after a reset.
func (f Format) joins(r checkpoint.Repair, t Table) bool {
	return r.Request == "" && r.Truncate.IsZero() && f.Router.Sharing.Of(t.Schema, t.Name).Shared
}

// Table is a table whose topic is repaired.
type Table struct {
	OID          uint32
	Schema, Name string
	Topic        string
	Rows         int64    // estimated
	Key          []string // the columns of its record keys; nil for none
	OtherNames   []string // that it has had, as schema.table
	// Neighbors holds the Key of each other table that has used the topic.
	Neighbors [][]string
	// FormerKeyTypes is that of its member. If there are any, a key that is gone may be another text for a row's key.
	FormerKeyTypes []string
	// LosesTruncates means that compaction will remove the truncates without a key, and keep the rows before them.
	LosesTruncates bool
	Replaced       fold.Offsets // see content.Cleanup
}

func (t Table) String() string { return t.Schema + "." + t.Name }

// source recognizes the records of one table.
type source struct {
	Format
	*fold.Owner
	table Table
	// first means that the connector has never written to the topic, as far as its checkpoint knows.
	first bool
	// producers is nil until a record needs it.
	producers []int64
	copies    map[string]bool // by position; see findCopies
}

func newSource(f Format, t Table, first bool) *source {
	owner := fold.NewOwner(f.Router, t.Topic, t.Schema, t.Name)
	owner.AddNames(t.OtherNames...)
	return &source{Format: f, Owner: owner, table: t, first: first}
}

// isSourceField reports whether a member of a key is topics.source-field, or may have been: the default begins with __.
func (s *source) isSourceField(name []byte) bool {
	return string(name) == s.Sharing().Field ||
		bytes.HasPrefix(name, []byte("__")) && !slices.Contains(s.table.Key, string(name))
}

// hasOtherWidth reports whether a key has more or fewer columns than the table's. Their names are not compared, because
// a schema may spell them differently.
func (s *source) hasOtherWidth(key []byte) bool {
	n, m := 0, fold.Object(key)
	for name, _, ok := m.Next(); ok; name, _, ok = m.Next() {
		if n == 0 || !s.isSourceField(name[1:len(name)-1]) {
			n++
		}
	}
	return !m.Bad && n != len(s.table.Key)
}

// decodeKey converts the key of r to JSON, and returns it without its schema.
func (s *source) decodeKey(ctx context.Context, r *kgo.Record) (key []byte, err error) {
	if s.Decode != nil {
		err = s.Decode(ctx, r, true, false)
	}
	return withoutSchema(r.Key), err
}

// decodeValue converts the value of r to JSON.
func (s *source) decodeValue(ctx context.Context, r *kgo.Record) error {
	if s.Decode == nil {
		return nil
	}
	return s.Decode(ctx, r, false, true)
}

// withoutSchema returns the payload of a Kafka Connect envelope, and anything else as it is.
func withoutSchema(data []byte) []byte {
	if bytes.HasPrefix(data, []byte(`{"schema":{"type":`)) ||
		bytes.HasPrefix(data, []byte(`{"schema":null,"payload":`)) {
		if payload := fold.Member(data, `"payload"`); payload != nil {
			return payload
		}
	}
	return data
}

// parse decodes the value of r, and returns its operation and whose it is, which is never OtherConnector. The
// operation of a foreign record may be 0.
func (s *source) parse(ctx context.Context, r *kgo.Record, key []byte) (op byte, whose fold.Whose, err error) {
	whose, marked := s.ByHeader(r)
	if marked && whose == fold.Foreign {
		return 0, fold.Foreign, nil
	}
	if err := s.decodeValue(ctx, r); err != nil {
		return 0, fold.Foreign, err
	}
	parse := fold.ParseEnvelope
	if s.Router.Unwrapped {
		parse = fold.ParseBare
	}
	switch e, ok := parse(withoutSchema(r.Value), false); {
	case !ok && key != nil && string(key) != "{}" && fold.Header(r, "position") != nil:
		return 0, fold.Unsure, nil // a connector wrote it in a former format, or with a schema that is gone
	case !ok:
		return 0, fold.Foreign, nil
	case marked:
		return e.Op, whose, nil
	case !s.Router.Unwrapped && s.OtherTable(&e):
		return 0, fold.Foreign, nil
	case !s.Router.Unwrapped:
		op = e.Op
		whose, err = s.ByContent(r, key, &e)
	default:
		op = e.Op
		whose, err = s.ByContent(r, key, nil)
		if whose >= fold.Unproven && !s.Sharing().HasHeader() {
			whose = min(whose, s.bareOwner(key))
		}
	}
	switch whose {
	case fold.OtherConnector:
		return 0, fold.Foreign, err
	case fold.Unproven:
		whose, err = s.byProducer(ctx, r)
		if whose != fold.Own && s.copies[string(fold.Header(r, "position"))] {
			whose = fold.Stray
		}
	}
	return op, whose, err
}

// byProducer proves that a record is the connector's own by its producer id, which Kafka gives to one transactional id.
func (s *source) byProducer(ctx context.Context, r *kgo.Record) (fold.Whose, error) {
	if s.producers == nil && s.Producers != nil {
		ids, err := s.Producers(ctx)
		if err != nil {
			return fold.Unproven, fmt.Errorf("read the connector's producer ids: %w", err)
		}
		s.producers = append([]int64{}, ids...)
		slices.Sort(s.producers)
	}
	if _, ours := slices.BinarySearch(s.producers, r.ProducerID); ours {
		return fold.Own, nil
	}
	return fold.Unproven, nil
}

// forget makes the source ask again who writes to the topic. Call it after listing the offsets up to which it is read.
func (s *source) forget() {
	s.Forget()
	s.producers = nil
}

// bareOwner is for a record without an envelope, in which only the key's columns tell tables apart.
func (s *source) bareOwner(key []byte) fold.Whose {
	if s.first {
		return fold.Unsure
	}
	if len(s.table.Neighbors) == 0 {
		return fold.Own
	}
	var members map[string]json.RawMessage
	if s.Router.Encoding.Key == schema.String || json.Unmarshal(key, &members) != nil {
		return fold.Unsure
	}
	var columns []string
	for name := range members {
		if !strings.HasPrefix(name, "__") { // such a member is no column
			columns = append(columns, name)
		}
	}
	slices.Sort(columns)
	matches := func(key []string) bool {
		return key != nil && slices.Equal(slices.Sorted(slices.Values(key)), columns)
	}
	switch ours, theirs := matches(s.table.Key), slices.ContainsFunc(s.table.Neighbors, matches); {
	case ours == theirs:
		return fold.Unsure
	case ours:
		return fold.Own
	}
	return fold.Foreign
}
