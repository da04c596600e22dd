package migrate

import (
	"bytes"
	"context"
	"errors"
	"regexp"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/internal/config"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/replication"
)

// sequenceField matches the source from its connector to its sequence, which holds the previous commit's LSN and the
// change's. The snapshot field is in between. All three are strings, so they look alike in JSON, Avro and Protobuf.
var sequenceField = regexp.MustCompile(`(?s)postgresql(.*?)\[(?:null|\\?"(\d+)\\?"),\\?"(\d+)\\?"\]`)

// tally compares Debezium's last records with its offset. Tombstones do not count as repeats.
type tally struct {
	offset Offset
	at     location

	beyond int64 // records of changes after the offset
	opaque int64 // records without a sequence that are newer than the first such change
	// The rest describes the records at the offset's LSN.
	same                      int64
	tombstone, newKey, oldKey bool
	previous                  *kgo.Record
}

// add takes the records of each partition in order.
func (t *tally) add(r *kgo.Record) {
	previous := t.previous
	t.previous = nil
	if r.Value == nil {
		t.tombstone = t.tombstone || previous != nil && previous.Topic == r.Topic && bytes.Equal(previous.Key, r.Key)
		return
	}
	const tail = 1024 // the source follows the rows
	m := sequenceField.FindSubmatch(r.Value[max(0, len(r.Value)-tail):])
	if m == nil {
		if !t.at.next.IsZero() && r.Timestamp.UnixMilli() >= t.at.next.UnixMilli() {
			t.opaque++
		}
		return
	}
	commit, _ := strconv.ParseUint(string(m[2]), 10, 64) // 0 for null
	lsn, _ := strconv.ParseUint(string(m[3]), 10, 64)
	switch o := t.offset; {
	case !bytes.Contains(m[1], []byte("false")) || commit < o.Commit: // a snapshot row, or an earlier transaction
	case commit > o.Commit || !o.inTransaction() || lsn > o.LSN:
		t.beyond++
	case lsn == o.LSN:
		t.same, t.previous = t.same+1, r
		for _, h := range r.Headers {
			t.newKey, t.oldKey = t.newKey || h.Key == "__debezium.newkey", t.oldKey || h.Key == "__debezium.oldkey"
		}
	}
}

// result returns where walrelay starts. A change in doubt is sent again unless all its records were found.
func (t *tally) result(tombstones bool) Result {
	r := Result{Position: t.at.position, Repeats: t.beyond + t.opaque, Exact: t.opaque == 0 && !t.at.slotAhead}
	deletes := t.at.op == replication.OpDelete || t.newKey
	switch {
	case t.at.inDoubt && (t.same == 0 || t.newKey != t.oldKey || deletes && tombstones && !t.tombstone):
		r.Position, r.Repeats, r.Exact = t.at.before, r.Repeats+max(t.same, 1), r.Exact && t.same > 0
	case !t.newKey:
		r.Repeats += max(0, t.same-int64(max(t.offset.Events, 1)))
	}
	return r
}

// countRepeats reads what Debezium has written since shortly before its offset.
func (s *session) countRepeats(ctx context.Context, o Offset, l location) (Result, error) {
	t := tally{offset: o, at: l}
	all, err := kafka.ListAll(ctx, s.client)
	if err != nil {
		return Result{}, err
	}
	topics := s.ownTopics(all)
	if len(topics) > 0 && (l.inDoubt || !l.next.IsZero()) {
		err = readTopics(ctx, s.client, max(0, o.Micros/1000-clockSlack.Milliseconds()), t.add, topics...)
	}
	return t.result(s.Config.Format.Tombstones), err
}

// ownTopics returns the topics that the connector may write its records to.
func (o Options) ownTopics(all kafka.Listed) []string {
	own, ofTables := config.PrefixGlobs{}, map[string]bool{}
	captures := o.Config.Source.Indexed(config.Source.Capture)
	for _, table := range o.Tables {
		if table.Published && captures(table.Schema, table.Name) {
			ofTables[o.Relay.Router.TableTopic(table.Schema, table.Name)] = true
		}
	}
	variable := regexp.MustCompile(`\$?\{[^}]*\}|\$\w+`)
	for _, e := range o.Config.Outbox {
		own = append(own, variable.ReplaceAllString(e.Topic+e.Route.Replacement, "*"))
	}
	own = append(own, o.Relay.Router.MessageTopic, "!__*", "!"+o.Relay.Checkpoint.Topic)
	return slices.DeleteFunc(all.Names(), func(name string) bool { return !ofTables[name] && !own.Match(name) })
}

// readTopics passes the committed records from a time on to handle, one partition after another.
func readTopics(ctx context.Context, cl *kgo.Client, millis int64, handle func(*kgo.Record), topics ...string) error {
	admin := kadm.NewClient(cl)
	starts, startErr := admin.ListOffsetsAfterMilli(ctx, millis, topics...)
	ends, endErr := admin.ListEndOffsets(ctx, topics...)
	err := errors.Join(startErr, endErr, starts.Error(), ends.Error())
	starts.Each(func(start kadm.ListedOffset) {
		if err != nil || start.Offset < 0 {
			return
		}
		reader := kafka.NewPartitionReader(cl, start.Topic, start.Partition, 8<<20)
		err = reader.Read(ctx, start.Offset, ends[start.Topic][start.Partition].Offset, func(list []*kgo.Record) error {
			for _, r := range list {
				handle(r)
			}
			return nil
		})
	})
	return err
}
