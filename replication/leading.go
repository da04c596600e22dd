package replication

import (
	"bytes"
	"encoding/binary"

	"github.com/walrelay/walrelay/checkpoint"
)

// maxLookahead limits the bytes of rows that wait for a message. They are from one WAL record, so at most a page of a
// COPY, and none of their values was stored out of line.
const maxLookahead = 16 << 20

// leading returns the messages of StreamOptions.LeadingPrefix before the rows that were written after them.
//
// The server sorts a message by the end of its WAL record, and a row by its start. If a savepoint lies between the two,
// it may send the rows of the next record first. They then have the same LSN as the message.
type leading struct {
	prefix  []byte         // with its zero byte; nil for none
	cleared checkpoint.LSN // no further message precedes the rows with this LSN
	moved   checkpoint.LSN // the message with this LSN was returned early
}

// lsnOf returns the LSN of a transactional message with the prefix, and 0 for anything else.
func (l *leading) lsnOf(msg []byte) checkpoint.LSN {
	const head = len("M\x01") + 8
	if len(msg) < head || msg[0] != 'M' || msg[1]&1 == 0 || !bytes.HasPrefix(msg[head:], l.prefix) {
		return 0
	}
	return checkpoint.LSN(binary.BigEndian.Uint64(msg[2:]))
}

// returned reports whether e is a message that was returned early.
func (l *leading) returned(e entry) bool { return l.moved != 0 && l.lsnOf(e.msg) == l.moved }

// mayFollow reports whether a message that belongs before e may still come.
func (l *leading) mayFollow(e entry) bool { return isRow(e.msg) && e.lsn != l.cleared }

// find returns the message that belongs before the row with this LSN, if there is one. rest is what follows the row in
// its slab. known is false until the next change or the commit has arrived, or the queue has ended with err.
func (l *leading) find(lsn checkpoint.LSN, rest slab, q *queue) (msg []byte, known bool, err error) {
	passed := 0
	known, err = q.peek(rest, func(e entry) bool {
		switch {
		case l.lsnOf(e.msg) == lsn:
			msg, l.moved = e.msg, lsn
			return true
		case e.keepalive, len(e.msg) > 0 && (e.msg[0] == 'R' || e.msg[0] == 'Y'), isRow(e.msg) && e.lsn == lsn:
			passed += len(e.msg)
			return passed > maxLookahead
		}
		return true
	})
	if known {
		l.cleared = lsn
	}
	return msg, known, err
}

// decodeEarly decodes a logical message between a row and the RELATION messages that were sent for it.
func (d *Decoder) decodeEarly(lsn checkpoint.LSN, msg []byte) (*Event, error) {
	described := d.described
	ev, err := d.Decode(lsn, msg)
	d.described = described
	return ev, err
}

func isRow(msg []byte) bool {
	return len(msg) > 0 && (msg[0] == 'I' || msg[0] == 'U' || msg[0] == 'D' || msg[0] == 'T')
}
