package verify

import (
	"context"
	"encoding/binary"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/internal/outbox/absent"
	"github.com/walrelay/walrelay/internal/outbox/undelivered"
	"github.com/walrelay/walrelay/router"
)

// movedRows finds the events of rows in which an UPDATE has changed the column that chooses the topic. Only a pass
// without digests reports an event as missing, so only such a pass searches.
type movedRows struct {
	topics []string // that the rows can choose
	// former is topics if the application updates rows. Each may have lost the event of any row to retention.
	former []string

	search  *absent.Search // nil until a row is added
	count   uint64         // of the added rows
	letters undelivered.Letters
	isAlone bool
	value   []byte
}

func (m *movedRows) open(ctx context.Context, c *tablePass) error {
	entry := c.Router.OutboxEntry(c.rel)
	if entry == nil {
		return nil
	}
	cp, err := c.checkpoint(ctx)
	if err != nil {
		return err
	}
	m.topics = absent.PossibleTopics(cp, c.o.Router, entry, c.rel.Schema, c.rel.Name)
	m.isAlone = absent.HasOneOutbox(cp, c.o.Router)
	if len(m.topics) == 0 {
		return nil
	}
	state, err := c.gapState(ctx)
	if err != nil {
		return err
	}
	wasUpdated, err := absent.WasUpdated(ctx, c.conn, &c.events.table, state)
	if wasUpdated {
		m.former = m.topics
	}
	return err
}

func (m *movedRows) close() error {
	if m.search == nil {
		return nil
	}
	return m.search.Close()
}

// addRow returns the number of a row in the search, counted from 1. It is 0 if the row's event is not searched for.
func (m *movedRows) addRow(c *tablePass, event router.Event) (uint64, error) {
	isOther := func(topic string) bool { return topic != event.Topic }
	if c.digests || len(event.ID) == 0 || !slices.ContainsFunc(m.topics, isOther) {
		return 0, nil
	}
	if m.search == nil {
		m.search = absent.NewSearch(absent.Options{OtherTopics: m.topics})
	}
	m.count, m.value = m.count+1, c.events.appendSpelled(m.value[:0], event.Key, event.Value)
	return m.count, m.search.Add(absent.Event{Topic: event.Topic, ID: event.ID, Key: event.Key, Value: m.value})
}

// addRecord must see each decoded record of the rows' own topics.
func (m *movedRows) addRecord(c *tablePass, topic string, r *kgo.Record) error {
	id := undelivered.EventID(r)
	if m.search == nil || id == "" {
		return nil
	}
	m.value = c.events.appendSpelled(m.value[:0], r.Key, r.Value)
	e := absent.Event{Topic: topic, ID: []byte(id), Key: r.Key, Value: m.value}
	sharesIDs := m.isAlone && m.letters.IsOwn(r)
	return m.search.AddRecord(e, r.Timestamp, sharesIDs)
}

// searched returns the topics that the search must see.
func (m *movedRows) searched() []string {
	if m.search == nil {
		return nil
	}
	return m.topics
}

// readOther reads one of those that no row leads to.
func (m *movedRows) readOther(ctx context.Context, c *tablePass, topic string) error {
	err := readEvents(ctx, c, topic, func(r *kgo.Record) error { return m.addRecord(c, topic, r) })
	// A topic may be retired, or another outbox's. Without a sign of updates, it is no reason to fail.
	if isDispensable := kafka.TopicDenied(err) && len(m.former) == 0; isDispensable {
		return nil
	}
	return err
}

// finish completes the search.
func (m *movedRows) finish(ctx context.Context) error {
	if m.search == nil {
		return nil
	}
	return m.search.Join(ctx)
}

// has reports whether some topic has the event of a row.
func (m *movedRows) has(r row) bool {
	number, _ := binary.Uvarint(r.value[1:])
	return number > 0 && m.search.Verdict(int64(number-1)) != absent.Absent
}

// event returns the event of an outbox row. It follows the first byte of the value, and the number from addRow.
func (r row) event() []byte {
	_, n := binary.Uvarint(r.value[1:])
	return r.value[1+n:]
}
