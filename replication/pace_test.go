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

func TestThePauseIsLongWithinAStreamedTransaction(t *testing.T) {
	var p pace
	after := func(kind byte, changes int) (pause time.Duration) {
		p.observe(paceMessage('B', 100, 0))
		p.observe(paceMessage(kind, 100, 0))
		for range 100 {
			for range changes {
				p.observe(paceMessage('I', 100, 0))
			}
			pause = p.next(time.Millisecond)
		}
		return pause
	}
	if got := after('S', 100); got != blockPause || p.catchingUp {
		t.Errorf("within a block: pause %s, catching up %t", got, p.catchingUp)
	}
	if got := after('E', 100); got != 0 {
		t.Errorf("after the block: pause %s", got)
	}
	if got := after('S', 1); got != 0 {
		t.Errorf("within a block that is hardly published: pause %s", got)
	}
}

func TestThePauseHardlyMakesTheServerWait(t *testing.T) {
	const size = 1000
	for _, buffers := range []int{minSocketBytes + size, 512 << 10, 8 << 20} {
		for _, each := range []time.Duration{4 * time.Microsecond, 20 * time.Microsecond} {
			var p pace
			var clock, pause, sending time.Duration
			p.observe(paceMessage('S', 100, 0))
			msg, start := paceMessage('I', size, 0), p.sent
			for range 200 {
				next := clock + max(pause, busyPause)
				for n := 0; clock < next && (n+1)*size <= buffers; n++ {
					clock, sending = clock+each, sending+each
					binary.BigEndian.PutUint64(msg[17:], uint64(start+clock.Microseconds()))
					p.observe(msg)
				}
				clock, pause = max(clock, next), p.next(0)
			}
			if sending < clock*3/4 || buffers == 8<<20 && pause != blockPause {
				t.Errorf("buffers of %d bytes, %s per message: the server sent for %s of %s; pause %s",
					buffers, each, sending, clock, pause)
			}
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
