package ownership

import (
	"context"
	"hash/maphash"
	"regexp"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/internal/kafka/fold"
	"github.com/walrelay/walrelay/internal/outbox"
	"github.com/walrelay/walrelay/internal/outbox/undelivered"
	"github.com/walrelay/walrelay/router"
)

const (
	// sampleLimit ends each query for a sample's rows.
	sampleLimit = " LIMIT 1000"
	// minPayloads is how many different payloads must be equal if no time tells two shards' rows apart. Shards may begin
	// with the same seed event, and many events have the payload {}.
	minPayloads = 3
)

var (
	// globalID matches a UUID or a ULID, which no two shards share.
	globalID = regexp.MustCompile(`(?i)^([0-9a-f]{8}(-?[0-9a-f]{4}){3}-?[0-9a-f]{12}|[0-7][0-9a-z]{25})$`)
	// plainTime gives a time the same text in a row and in a header.
	plainTime = strings.NewReplacer("T", " ", "Z", "", "+00", "")
)

// rowSample has some rows of an outbox as events. It recognizes their records.
type rowSample struct {
	seed   maphash.Seed
	events map[eventName]sampledEvent
	topics []string
	times  []int64 // in milliseconds: soon after each, records of the rows were written
}

type eventName struct{ topic, id string }

type sampledEvent struct {
	key, value uint64 // hashes
	occurred   string // empty if the row has no such time
	due        bool   // the start would send it
}

// readSample reads the rows that a start would send first, and the oldest and newest rows. due is the SQL condition for
// the former. After an error, it returns the rows that it has.
func readSample(
	ctx context.Context, rows *undelivered.Rows, t *outbox.Table, uses map[string][]string, due string,
) (*rowSample, error) {
	s := &rowSample{seed: maphash.MakeSeed(), events: map[eventName]sampledEvent{}}
	occurred, created := "NULL", "NULL"
	for column, roles := range uses {
		if slices.Contains(roles, "occurred") && !slices.Contains(roles, "payload") {
			occurred = pgx.Identifier{column}.Sanitize()
		}
	}
	if t.Created != "" {
		created = pgx.Identifier{t.Created}.Sanitize()
	}
	selections := []string{"true"}
	if t.Order.Lead != "" {
		selections = append(selections, "true ORDER BY "+pgx.Identifier{t.Order.Lead}.Sanitize()+" DESC")
	}
	for _, selection := range append(selections, due) {
		var times []int64
		err := rows.Each(ctx, selection+sampleLimit, []string{"(" + due + ")", occurred, created},
			func(e router.Event, values [][]byte) error {
				s.add(e, string(values[0]) == "t", string(values[1]))
				if at, ok := outbox.ParseTime(string(values[2])); ok {
					times = append(times, max(at.UnixMilli(), 0))
				}
				return nil
			})
		if len(times) > 0 {
			s.times = append(s.times, slices.Min(times))
		}
		if err != nil {
			return s, err
		}
	}
	return s, nil
}

func (s *rowSample) add(e router.Event, due bool, occurred string) {
	if e.Topic == "" || len(e.ID) == 0 {
		return
	}
	s.events[eventName{e.Topic, string(e.ID)}] = sampledEvent{
		key: maphash.Bytes(s.seed, e.Key), value: maphash.Bytes(s.seed, e.Value),
		occurred: plainTime.Replace(occurred), due: due,
	}
	if !slices.Contains(s.topics, e.Topic) {
		s.topics = append(s.topics, e.Topic)
	}
}

// compare adds to m what a record shows. An equal serial id alone shows nothing.
func (s *rowSample) compare(r *kgo.Record, m *matches) {
	id := undelivered.EventID(r)
	e, found := s.events[eventName{r.Topic, id}]
	if !found {
		return
	}
	occurred := plainTime.Replace(string(fold.Header(r, "occurred_at")))
	sameKey, sameValue := maphash.Bytes(s.seed, r.Key) == e.key, maphash.Bytes(s.seed, r.Value) == e.value
	switch {
	case globalID.MatchString(id):
		m.certain = true
	case occurred != "" && e.occurred != "":
		isAlike := sameKey || sameValue // the other file may have another key or format
		if occurred != e.occurred || !isAlike {
			return
		}
		m.certain = true
	case sameKey && sameValue:
		m.payloads[e.value] = true
	default:
		return
	}
	m.example, m.due = eventName{r.Topic, id}, m.due || e.due
}

// matches is what the records of one producer show about a sample.
type matches struct {
	certain  bool
	payloads map[uint64]bool // of the equal records that are not certain
	example  eventName
	due      bool // the start would send one of these events again
}

// hasSent reports whether the producer has sent the very rows of the sample.
func (m *matches) hasSent() bool { return m.certain || len(m.payloads) >= minPayloads }
