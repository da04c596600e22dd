package resend

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/internal/kafka/fold"
	"github.com/walrelay/walrelay/internal/outbox/absent"
	"github.com/walrelay/walrelay/internal/outbox/undelivered"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
)

var errNewLetter = errors.New("the record of a row does not fit its new topic")

// identities returns two names of an event. The first holds within its outbox, and survives an update of the row if the
// id is unique. The second holds for a record, and for the event of a table that its rows were copied from.
func (c *Comparison) identities(oid uint32, r kgo.Record) [2]absent.Event {
	id := c.identify(&r)
	place := fmt.Sprintf("%q %q %q", r.Topic, r.Key, r.Value)
	if absent.IsUUID([]byte(id)) {
		place = ""
	}
	anywhere := absent.Event{ID: fmt.Appendf(nil, "%q %s", id, place)}
	if c.Outbox(oid).hasUniqueIDs && id != noID {
		place = ""
	}
	return [2]absent.Event{{ID: fmt.Appendf(nil, "%d %q %s", oid, id, place)}, anywhere}
}

// noteInWAL keeps the row of an event from being sent, because the WAL or the stream sends it.
func (c *Comparison) noteInWAL(oid uint32, r kgo.Record) error {
	if c.older.count == 0 {
		return nil
	}
	names := c.identities(oid, r)
	if isFormerTable := oid != 0 && c.Outbox(oid).relation == nil; isFormerTable {
		return c.older.search.AddRecord(names[1], c.now, false)
	}
	return c.older.search.AddRecord(names[0], c.now, false)
}

// wasRestored reports whether a killed attempt has made a record from a row.
func (c *Comparison) wasRestored(r *kgo.Record) bool {
	_, _, isRead, err := checkpoint.ParseHeader(string(fold.Header(r, "position")))
	return err == nil && isRead && c.resumed[r.Topic]
}

// countRows finds the rows that a killed attempt has sent, and counts the others.
func (c *Comparison) countRows(ctx context.Context, letters undelivered.Letters) error {
	add := func(r *kgo.Record) error {
		if letters.IsForeign(r) || !c.wasRestored(r) {
			return nil
		}
		return c.older.search.AddRecord(c.identities(0, *r)[1], c.now, false)
	}
	for topic := range c.resumed {
		if err := readSince(ctx, c.o.Client, topic, time.UnixMilli(0), add); err != nil {
			return &absent.ReadError{Topic: topic, Err: err}
		}
	}
	if err := c.older.search.Join(ctx); err != nil {
		return err
	}
	return c.eachOlder(func(row olderRow) error {
		c.Gone = append(c.Gone, row.Topic)
		if row.Withheld == none {
			c.Absent[row.Topic]++
			c.Older++
		} else {
			c.Withheld[row.Withheld]++
		}
		isDone := row.Withheld == none && !row.IsPending
		if !isDone && row.Withheld != Letter {
			c.Outbox(row.Outbox).Lacking[row.Topic] = true
		}
		return nil
	})
}

// eachOlder passes the rows whose events are neither in the WAL nor in their topics.
func (c *Comparison) eachOlder(visit func(olderRow) error) error {
	var number int64
	return c.older.rows.Parts[0].Each(func(data []byte) error {
		verdict := max(c.older.search.Verdict(number), c.older.search.Verdict(number+1))
		number += 2
		if verdict != absent.Absent {
			return nil
		}
		var row olderRow
		if err := json.Unmarshal(data, &row); err != nil {
			return fmt.Errorf("read the list of rows: %w", err)
		}
		if row.Withheld == none && c.Outbox(row.Outbox).hasUnknownEvent {
			row.Withheld = Unmatched
		}
		return visit(row)
	})
}

// change returns a row as an existing row, whose position precedes the WAL.
func (c *Comparison) change(row olderRow) *replication.Change {
	return &replication.Change{
		Op: replication.OpRead, Relation: c.Outbox(row.Outbox).relation, New: row.Values,
		Read: &replication.ReadPoint{CommitLSN: c.o.WAL.Oldest - 1, Time: c.now},
	}
}

// sendOlder is Send for the rows.
func (c *Comparison) sendOlder(ctx context.Context, topics *kafka.Topics, deliver func(*router.Batch) error) error {
	if c.Older == 0 {
		return nil
	}
	w, b := &walk{o: &c.o, topics: topics}, router.NewBatch(c.o.WAL.Spec.Limits)
	if err := w.openRouter(ctx, nil); err != nil {
		return err
	}
	left := c.Older
	return c.eachOlder(func(row olderRow) error {
		if row.Withheld != none {
			return nil
		}
		if err := w.route(ctx, c.change(row), b); err != nil {
			return err
		}
		if b.LastIsDeadLetter() { // a repeat knows the topic's limit, and withholds the row
			return errNewLetter
		}
		b.Advance(c.Position, false)
		if left--; left > 0 && !b.Full() {
			return nil
		}
		defer b.Reset()
		return deliver(b)
	})
}
