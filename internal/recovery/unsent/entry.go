package unsent

import (
	"encoding/binary"
	"math"
	"strconv"
	"time"

	"github.com/walrelay/walrelay/internal/kafka/fold"
	"github.com/walrelay/walrelay/internal/outbox"
)

// none stands for a number that is NULL, or that the table lacks.
const none = math.MinInt64

// entry is a row or a record in a fold.Spill. Two different events have the same hashes with probability 2^-64.
type entry struct {
	id, key, value uint64
	topic          int   // of a row, as in records.index; of a record, its topicLog.number
	micros         int64 // when the row was created, or the record was written
	seq            int64 // its number within its aggregate

	// These are for a row.
	lead  int64 // its row number or time
	xmin  int64
	flags rowFlags
	keys  []byte  // the texts of Search.keyColumns; valid during a visit
	found matched // once the row is joined

	// These are for a record.
	own      bool // this connector has written it
	streamed bool // and not from a read
}

// entryWords is the number of an entry's fields besides keys.
const entryWords = 14

func (e *entry) append(dst []byte) []byte {
	for _, word := range [entryWords]uint64{
		e.id, e.key, e.value, uint64(e.micros), uint64(e.seq), uint64(e.lead), uint64(e.topic), uint64(e.flags),
		uint64(e.xmin), bit(e.own), bit(e.streamed), uint64(e.found.match), uint64(e.found.written.UnixMicro()),
		bit(e.found.streamed),
	} {
		dst = binary.LittleEndian.AppendUint64(dst, word)
	}
	return append(dst, e.keys...)
}

func bit(b bool) uint64 {
	if b {
		return 1
	}
	return 0
}

// put adds e to a Spill. It reuses buffer.
func (e *entry) put(into *fold.Spill, buffer *[]byte) error {
	*buffer = e.append((*buffer)[:0])
	return into.Add(e.id, *buffer)
}

func parseEntry(b []byte) entry {
	word := func(i int) uint64 { return binary.LittleEndian.Uint64(b[8*i:]) }
	return entry{
		id: word(0), key: word(1), value: word(2), micros: int64(word(3)), seq: int64(word(4)), lead: int64(word(5)),
		topic: int(word(6)), flags: rowFlags(word(7)), xmin: int64(word(8)), own: word(9) == 1, streamed: word(10) == 1,
		found: matched{match(word(11)), time.UnixMicro(int64(word(12))), word(13) == 1}, keys: b[8*entryWords:],
	}
}

func (e *entry) time() time.Time {
	if e.micros == none {
		return time.Time{}
	}
	return time.UnixMicro(e.micros)
}

func (e *entry) keyTexts() (texts []string) {
	for rest := e.keys; len(rest) > 0; {
		var text []byte
		text, rest = fold.CutBytes(rest)
		texts = append(texts, string(text))
	}
	return texts
}

// eachEntry visits the entries of some parts of a Spill.
func eachEntry(parts []fold.Part, visit func(entry) error) error {
	for i := range parts {
		if err := parts[i].Each(func(b []byte) error { return visit(parseEntry(b)) }); err != nil {
			return err
		}
	}
	return nil
}

// number parses an integer.
func number(text []byte) int64 {
	const longest = len("-9223372036854775808")
	if len(text) == 0 || len(text) > longest { // an error would be allocated
		return none
	}
	n, err := strconv.ParseInt(string(text), 10, 64)
	if err != nil {
		return none
	}
	return n
}

// micros parses a timestamp.
func micros(text []byte) int64 {
	if len(text) == 0 {
		return none
	}
	if at, ok := outbox.ParseTime(string(text)); ok {
		return at.UnixMicro()
	}
	return none
}
