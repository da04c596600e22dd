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
	// The pause then grows until it collects backlogBytes, which socket buffers hold, but not beyond backlogPause.
	backlogBytes = 128 << 10
	backlogPause = 4 * time.Millisecond
)

// pace decides how long messages accumulate in the socket between two reads.
//
// A walsender that is slower than its reader sends one packet per message. Reading each at once costs a system call and
// two goroutine switches per row. A longer pause also delays TCP's acknowledgements. The server's kernel then merges
// messages into fewer packets, which speeds up the walsender.
type pace struct {
	unix       bool
	catchingUp bool
	quick      int           // recent reads in quick succession
	pause      time.Duration // the last one

	messages, bytes int   // since the last call of next
	committed, sent int64 // times of the last message, in microseconds on the server's clock
}

// observe notes an XLogData message, which must have a complete header.
func (p *pace) observe(msg []byte) {
	const sendTime, commitTime = 1 + 8 + 8, xlogDataHeader + 1 + 8 // offsets
	p.messages++
	p.bytes += len(msg)
	p.sent = int64(binary.BigEndian.Uint64(msg[sendTime:]))
	if len(msg) >= commitTime+8 && msg[xlogDataHeader] == 'B' {
		p.committed = int64(binary.BigEndian.Uint64(msg[commitTime:]))
	} else if len(msg) > xlogDataHeader+1 && msg[xlogDataHeader] == 'M' && msg[xlogDataHeader+1] == 0 {
		p.committed = p.sent // a non-transactional message has no commit time
	}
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
	switch {
	case !p.catchingUp && p.quick < paceQuick:
		p.pause = 0
	case p.unix:
		p.pause = unixPause
	case !p.catchingUp:
		p.pause = busyPause
	case p.bytes < backlogBytes:
		p.pause = min(p.pause+busyPause, backlogPause)
	default:
		p.pause = max(p.pause-busyPause, busyPause)
	}
	p.messages, p.bytes = 0, 0
	return p.pause
}
