package verify

import (
	"bytes"
	"strconv"

	"github.com/twmb/franz-go/pkg/kgo"
)

// The rows of a backlog have no commit order: their positions only say when they were read. So each is judged by its
// sequence number, among the events of its aggregate. Several aggregates may share a record key.

// withAggregate returns the row of an event's entry for the order check. That is seq, followed by the aggregate if the
// event can be judged by its number. A repair is left out, because it has said that its event comes late.
func (e *events) withAggregate(seq []byte, r *kgo.Record) []byte {
	if seq == nil || !e.table.Order.Sequence.Certain {
		return seq
	}
	var kind, id []byte
	for _, h := range r.Headers {
		switch h.Key {
		case headerRepair:
			return seq
		case "aggregate_type":
			kind = h.Value
		case "aggregate_id":
			id = h.Value
		}
	}
	if id == nil {
		return seq
	}
	return bytes.Join([][]byte{seq, kind, id}, aggregateMark)
}

// parseSequence splits the result of withAggregate.
func parseSequence(row []byte) (seq int64, aggregate []byte, ok bool) {
	digits, aggregate, _ := bytes.Cut(row, aggregateMark)
	seq, err := strconv.ParseInt(string(digits), 10, 64)
	return seq, aggregate, err == nil
}

// sequences has the numbers of each aggregate's events so far, in one partition.
type sequences map[string]*numbers

type numbers struct {
	seen    map[int64]bool
	largest int64
}

// add reports whether x is a backlog's row that follows a higher number. A number that repeats is not late: it is a
// duplicate, or the aggregate was created again.
func (s sequences) add(x *change) (late bool) {
	seq, aggregate, ok := parseSequence(x.row)
	if !ok || aggregate == nil {
		return false
	}
	n := s[string(aggregate)]
	if n == nil {
		n = &numbers{seen: map[int64]bool{}, largest: seq}
		s[string(aggregate)] = n
	}
	late = x.order.seq == snapshotSeq && seq < n.largest && !n.seen[seq]
	n.seen[seq], n.largest = true, max(n.largest, seq)
	return late
}
