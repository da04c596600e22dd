package capture

import (
	"math"
	"time"
)

const (
	// A busy stream leaves the snapshot the first third of each turn. So most events meet no snapshot row, and their
	// median latency hardly rises, whatever the machine, the network and the rows are like.
	turn, turnShare = time.Second, time.Second / 3
	// busyChanges in a turn make the stream busy. Fewer are not worth a snapshot that takes three times as long.
	busyChanges = 4
	// turnBytes may be sent in every turn, so a small read never rests.
	turnBytes = 1 << 20

	// Rows may fill whole batches once the stream has been quiet for quietAfter. Until then they get 1/busyDivisor of
	// a batch, so that changes do not wait for long deliveries.
	quietAfter  = time.Second
	busyDivisor = 8

	// rateStep is how far snapshot.max-rate may be exceeded, as the time that those rows are worth.
	rateStep = 100 * time.Millisecond
)

// pace decides when snapshot rows may be sent, and how many. It only ever delays them, which the merge allows.
type pace struct {
	maxRate     int  // rows per second; 0 for no limit
	prioritized bool // rows are sent as if the stream were quiet

	lastChange time.Time
	turnBegan  time.Time
	changes    int       // in this turn
	bytes      int       // of rows in this turn
	paidUntil  time.Time // under maxRate, the rows so far take until then
}

// changed records a change in the stream.
func (p *pace) changed(now time.Time) {
	if p.prioritized {
		return
	}
	p.lastChange = now
	p.changes++
}

// batchShare returns how many of a batch's bytes may be snapshot rows.
func (p *pace) batchShare(now time.Time, batch int) int {
	if now.Sub(p.lastChange) < quietAfter {
		return max(batch/busyDivisor, 64<<10)
	}
	return math.MaxInt // the batch's own limit applies, which may be above the configured one
}

// allow returns how many rows may be sent now. If that is none, next is the time to ask again.
func (p *pace) allow(now time.Time) (rows int, next time.Time) {
	switch age := now.Sub(p.turnBegan); {
	case age >= turn:
		p.turnBegan, p.changes, p.bytes = now, 0, 0
	case age >= turnShare && p.changes >= busyChanges && p.bytes >= turnBytes:
		return 0, p.turnBegan.Add(turn)
	}
	switch {
	case p.maxRate == 0:
		return rowsPerRound, time.Time{}
	case now.Before(p.paidUntil):
		return 0, p.paidUntil
	}
	return min(max(p.maxRate/int(time.Second/rateStep), 1), rowsPerRound), time.Time{}
}

// obstacle returns the cause of the rest that allow has asked for, if any.
func (p *pace) obstacle(next time.Time) Obstacle {
	switch {
	case next.IsZero():
		return noObstacle
	case next.Equal(p.paidUntil):
		return onMaxRate
	}
	return OnStream
}

// sent records a row that allow has granted.
func (p *pace) sent(now time.Time, bytes int) {
	p.bytes += bytes
	if p.maxRate == 0 {
		return
	}
	if earliest := now.Add(-rateStep); p.paidUntil.Before(earliest) { // time without rows is not saved up
		p.paidUntil = earliest
	}
	p.paidUntil = p.paidUntil.Add(time.Second / time.Duration(p.maxRate))
}
