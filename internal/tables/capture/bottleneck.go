package capture

import (
	"slices"
	"time"
)

// Obstacle is what keeps snapshot rows from being sent.
type Obstacle int

// The obstacles. Without one, the loop is busy encoding rows.
const (
	noObstacle Obstacle = iota
	OnDatabase          // no chunk has arrived, or outbox rows wait for their marks
	OnKafka             // the current batch is full
	OnStream            // the stream has priority, is inside a transaction, or has not reached a chunk
	onMaxRate
	obstacles
)

// String returns the obstacle's name in the status.
func (o Obstacle) String() string {
	return [...]string{"", "database", "Kafka", "stream", "max-rate"}[o]
}

// bottleneck adds up the time by obstacle. They alternate within milliseconds, so a sample would say little.
type bottleneck struct {
	current Obstacle
	since   time.Time
	spent   [obstacles]time.Duration
}

func (b *bottleneck) enter(o Obstacle, now time.Time) {
	if !b.since.IsZero() {
		b.spent[b.current] += now.Sub(b.since)
	}
	b.current, b.since = o, now
}

// longest returns the obstacle that took the most time since the last call.
func (b *bottleneck) longest() Obstacle {
	spent := b.spent
	clear(b.spent[:])
	return Obstacle(slices.Index(spent[:], slices.Max(spent[:])))
}

// Blocked records why the loop does not call Emit in this round.
func (e *Emitter) Blocked(o Obstacle, now time.Time) { e.bottleneck.enter(o, now) }

// starved returns why the Merger has no row to emit.
func (e *Emitter) starved() Obstacle {
	if e.chunks > 0 {
		return OnStream
	}
	return OnDatabase
}
