package replication

import (
	"encoding/binary"
	"testing"
	"time"
)

// paceMessage returns an XLogData message of the given kind and size, sent age after its commit.
func paceMessage(kind byte, size int, age time.Duration) []byte {
	const now = 1 << 50
	msg := make([]byte, size)
	msg[0], msg[xlogDataHeader] = 'w', kind
	binary.BigEndian.PutUint64(msg[17:], now)
	binary.BigEndian.PutUint64(msg[xlogDataHeader+9:], uint64(now-age.Microseconds()))
	return msg
}

func TestThePauseBetweenReads(t *testing.T) {
	const ms = time.Millisecond
	for _, tt := range []struct {
		name           string
		unix           bool
		kind           byte
		messages, size int // per read
		age, gap, want time.Duration
		catchingUp     bool
	}{
		{"quiet", false, 'B', 3, 100, 0, ms, 0, false},
		{"busy", false, 'B', 100, 100, 0, 0, busyPause, false},
		{"backlog", false, 'B', 100, 100, time.Hour, ms, backlogPause, true},
		{"backlog that fills the socket", false, 'B', 100, 2000, time.Hour, ms, busyPause, true},
		{"backlog on a Unix-domain socket", true, 'B', 100, 100, time.Hour, ms, unixPause, true},
		{"quiet delayed standby", false, 'B', 3, 100, time.Hour, ms, 0, false},
		{"non-transactional messages", false, 'M', 100, 100, time.Hour, 0, busyPause, false},
	} {
		p := pace{unix: tt.unix}
		var got time.Duration
		for range 100 {
			for range tt.messages {
				p.observe(paceMessage(tt.kind, tt.size, tt.age))
			}
			got = p.next(tt.gap)
		}
		if got != tt.want || p.catchingUp != tt.catchingUp {
			t.Errorf("%s: pause %s, catching up %t; want %s, %t", tt.name, got, p.catchingUp, tt.want, tt.catchingUp)
		}
		p.observe(paceMessage('B', 100, 0))
		if got := p.next(time.Second); got != 0 || p.catchingUp {
			t.Errorf("%s: after a quiet second, pause %s, catching up %t", tt.name, got, p.catchingUp)
		}
	}
}

func TestPaceCountsTruncatedMessages(t *testing.T) {
	var p pace
	for n := range 20 {
		p.observe(paceMessage('B', 100, 0)[: xlogDataHeader+n : xlogDataHeader+n])
		p.observe(paceMessage('M', 100, 0)[: xlogDataHeader+n : xlogDataHeader+n])
	}
	if p.messages != 40 {
		t.Errorf("%d messages, want 40", p.messages)
	}
}
