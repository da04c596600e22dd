package replication

import (
	"encoding/binary"
	"time"
)

const (
	paceGap   = 200 * time.Microsecond // a read that comes sooner is quick
	paceQuiet = 5 * time.Millisecond   // a read that comes later ends a busy period
	paceQuick = 16                     // quick reads that mean a busy stream; a small transaction has fewer
	paceMax   = 4 * paceQuick

	// busyPause is far below max-delay, for which a busy stream waits anyway.
	busyPause = 500 * time.Microsecond
	// unixPause is the only pause on a Unix-domain socket, where the server blocks after about 200 unread messages.
	unixPause = 300 * time.Microsecond

	// A stream is catching up if it sends at least backlogMessages per pause, backlogAge or more after their commit.
	backlogAge      = time.Second
	backlogMessages = 16
	// The pause then grows until it collects minSocketBytes, but not beyond backlogPause. A longer one makes the server
	// send a spilled transaction in more packets, not fewer.
	backlogPause = 4 * time.Millisecond
	// minSocketBytes is what the buffers of any TCP connection hold.
	minSocketBytes = 128 << 10
	// Within a streamed transaction, the pause grows up to blockPause, unless the server waits for the reader.
	blockPause = 16 * time.Millisecond
)

// pace decides how long messages accumulate in the socket between two reads.
//
// A walsender that is slower than its reader sends one packet per message. Reading each at once costs a system call and
// two goroutine switches per row. A longer pause also delays TCP's acknowledgements. The server's kernel then merges
// messages into fewer packets, which speeds up the walsender.
type pace struct {
	unix       bool
	catchingUp bool
	inBlock    bool          // of a streamed transaction, whose changes wait for its commit anyway
	quick      int           // recent reads in quick succession
	pause      time.Duration // the last one

	messages, bytes int   // since the last call of next
	longest         int64 // likewise, the longest time between two messages of a transaction, in microseconds
	committed, sent int64 // times of the last message, in microseconds on the server's clock
}

// observe notes an XLogData message, which must have a complete header.
func (p *pace) observe(msg []byte) {
	const sendTime, commitTime = 1 + 8 + 8, xlogDataHeader + 1 + 8 // offsets
	p.messages++
	p.bytes += len(msg)
	before := p.sent
	p.sent = int64(binary.BigEndian.Uint64(msg[sendTime:]))
	if len(msg) == xlogDataHeader {
		return
	}
	switch kind := msg[xlogDataHeader]; {
	case kind == 'B' && len(msg) >= commitTime+8:
		p.committed = int64(binary.BigEndian.Uint64(msg[commitTime:]))
	case kind == 'M' && !p.inBlock && len(msg) > xlogDataHeader+1 && msg[xlogDataHeader+1] == 0:
		p.committed = p.sent // a non-transactional message has no commit time
	case kind == 'S' || kind == 'E':
		p.inBlock = kind == 'S'
	default:
		p.longest = max(p.longest, p.sent-before)
	}
}

// serverWaited reports whether the last pause may have filled the connection's buffers. The server sends a
// transaction's changes in one go, so a full buffer shows as a break between their send times.
func (p *pace) serverWaited() bool {
	return p.bytes >= minSocketBytes && p.longest >= p.pause.Microseconds()/4
}

// next returns the pause before the next read. gap is the time since the last pause ended.
func (p *pace) next(gap time.Duration) time.Duration {
	switch {
	case gap > paceQuiet:
		p.quick = 0
	case gap > paceGap:
		p.quick /= 2 // the server may only have been descheduled briefly
	default:
		p.quick = min(p.quick+1, paceMax)
	}
	p.catchingUp = p.sent-p.committed >= backlogAge.Microseconds() && p.messages >= backlogMessages
	block := p.inBlock && p.messages >= backlogMessages
	switch {
	case !block && !p.catchingUp && p.quick < paceQuick:
		p.pause = 0
	case p.unix:
		p.pause = unixPause
	case block && p.serverWaited():
		p.pause = max(p.pause*4/5, busyPause)
	case block:
		p.pause = min(max(p.pause*7/6, busyPause), blockPause)
	case !p.catchingUp:
		p.pause = busyPause
	case p.bytes < minSocketBytes:
		p.pause = min(p.pause+busyPause, backlogPause)
	default:
		p.pause = min(max(p.pause-busyPause, busyPause), backlogPause)
	}
	p.messages, p.bytes, p.longest = 0, 0, 0
	return p.pause
}
