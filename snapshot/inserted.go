package snapshot

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"slices"
	"strconv"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/replication"
)

// inserted tracks the outbox rows that the stream delivers while the table is being read. They are dropped from
// every chunk, regardless of its snapshot.
//
// The read ends at the greatest key that existed when it was planned. Most new rows sort after it and need no
// tracking. That can be decided if the first key column is an integer or a timestamp. For other keys, such as
// random event ids, the Merger tracks DefaultMaxInserted rows and then refuses to continue.
type inserted struct {
	keys map[insertedKey]struct{}
	// relation, name and column cache the position of the first key column.
	relation *replication.Relation
	name     string
	column   int
	buf      []byte
}

// insertedKey is the first half of the SHA-256 of a joined key. It is shorter than most keys, and collisions are
// negligible.
type insertedKey [16]byte

// DefaultMaxInserted rows take about 60 MB.
const DefaultMaxInserted = 2_000_000

func hashKey[T string | []byte](key T) insertedKey {
	sum := sha256.Sum256([]byte(key))
	return insertedKey(sum[:len(insertedKey{})])
}

// add tracks a streamed row if a chunk may contain it. end is the last key to read, or nil if unknown.
func (n *inserted) add(c *replication.Change, key string, order, end []string) {
	if end != nil && n.beyond(c, order[0], end[0]) {
		return
	}
	if n.keys == nil {
		n.keys = map[insertedKey]struct{}{}
	}
	n.keys[hashKey(key)] = struct{}{}
}

// dropFrom drops the tracked rows from a chunk.
func (n *inserted) dropFrom(ch *chunk) {
	if len(n.keys) == 0 {
		return
	}
	for i := range ch.Rows.Len() {
		n.buf = ch.appendKey(n.buf[:0], i)
		if _, ok := n.keys[hashKey(n.buf)]; ok {
			ch.dropRow(i)
		}
	}
}

// beyond reports whether a row certainly sorts after the end of the read.
func (n *inserted) beyond(c *replication.Change, column, end string) bool {
	if n.relation != c.Relation || n.name != column {
		n.relation, n.name = c.Relation, column
		n.column = slices.IndexFunc(c.Relation.Columns, func(c replication.Column) bool { return c.Name == column })
	}
	if n.column < 0 || c.New[n.column].Kind != replication.ValueText {
		return false
	}
	text := c.New[n.column].Text
	switch c.Relation.Columns[n.column].TypeOID {
	case pgtype.Int2OID, pgtype.Int4OID, pgtype.Int8OID:
		a, err := strconv.ParseInt(string(text), 10, 64)
		if err != nil {
			return false
		}
		b, err := strconv.ParseInt(end, 10, 64)
		return err == nil && a > b
	case pgtype.TimestampOID, pgtype.TimestamptzOID:
		// Both are ISO timestamps in UTC. With four-digit years they sort bytewise.
		a, ok := isoTime(text)
		b, okEnd := isoTime([]byte(end))
		return ok && okEnd && bytes.Compare(a, b) > 0
	}
	return false
}

// isoTime strips the UTC offset from a timestamp. It returns false unless the year has four digits.
func isoTime(text []byte) ([]byte, bool) {
	const form = "0000-00-00 00:00:00"
	text = bytes.TrimSuffix(text, []byte("+00"))
	if len(text) < len(form) {
		return nil, false
	}
	for i, c := range text {
		digit := c >= '0' && c <= '9'
		switch {
		case i < len(form) && form[i] != '0':
			if c != form[i] {
				return nil, false
			}
		case i == len(form):
			if c != '.' {
				return nil, false
			}
		case !digit:
			return nil, false
		}
	}
	return text, true
}

// tooManyInserts returns the refusal for exceeding MaxInserted.
func (t *table) tooManyInserts() error {
	return advise.With(&checkpoint.Refusal{
		What: fmt.Sprintf("more than %d rows were inserted into outbox table %s while its existing rows were read, "+
			"and its key %v does not distinguish old rows from new ones",
			t.m.o.MaxInserted, t.def, t.key),
		Risk: "each insert must be tracked to avoid a duplicate event, so memory would grow without bound",
	},
		"restart when there are fewer inserts (progress is kept)",
		"or set snapshot: none under its outbox entry, which leaves the remaining old rows unsent",
		"to avoid this on future first starts, use an integer id or created_at NOT NULL")
}
