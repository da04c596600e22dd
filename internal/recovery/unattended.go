package recovery

import (
	"fmt"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
)

// maxUnattended is how often a connector recovers by itself within a day.
const maxUnattended = 3

// Unattended is what a process with source.on-lost-slot: recover knows from its earlier sessions.
type Unattended struct {
	// Seen is where the process has last found the slot healthy, through its present DSN.
	Seen checkpoint.Source
	// Begun is where it has begun a recovery that an error has interrupted.
	Begun checkpoint.Source
}

// verify refuses a recovery that needs a person.
func (u Unattended) verify(f Facts, d Decision, now time.Time) error {
	was, here := f.Checkpoint.Source, f.Database.Source()
	recent := 0
	for _, r := range f.State.Recoveries {
		if r.Unattended && now.Sub(r.At) < 24*time.Hour {
			recent++
		}
	}
	switch {
	case d.NeedsAcceptance(), d.Restored:
		return needsPerson("the server is another cluster, was restored, or lacks delivered commits")
	case u.Begun == here:
		return nil
	case f.PublicationGone:
		return needsPerson("somebody has dropped the publication")
	case f.State.Behind:
		return needsPerson("the connector has not caught up since its last recovery")
	case recent >= maxUnattended:
		return needsPerson(fmt.Sprintf("it has recovered %d times within a day", recent))
	case d.Cause == Invalidated && was == here:
		return nil
	case was == here, u.Seen == here:
		return needsPerson("there was no failover, so somebody has dropped or moved the slot, perhaps on purpose")
	case u.Seen.SystemID != here.SystemID: // a fresh copy of a quiet database passes every other test
		return needsPerson("this process has not seen the slot before the failover, so the server may be a copy")
	}
	return nil
}

// refuseUnattended refuses a gap that could cost an event, or the order of events.
func (g *gap) refuseUnattended() error {
	if losses := g.losses(); len(losses) > 0 {
		return needsPerson(losses[0])
	}
	for _, o := range g.outboxes {
		if o.hasLeft { // the recovery sends none of its rows
			continue
		}
		if n := o.search.Likely; n > 0 {
			return needsPerson(fmt.Sprintf("%d rows of outbox %s are likely to lack their events, but that is not proved", n, o.name))
		}
		if order, certain := o.search.Table.Order.Explain(); !certain {
			return needsPerson("in outbox " + o.name + ", " + order)
		}
	}
	return nil
}

func needsPerson(reason string) error {
	return &checkpoint.Refusal{What: "the connector does not recover by itself (source.on-lost-slot): " + reason}
}

// LastRecovery returns when the connector was last recovered, by any process.
func (p *Plan) LastRecovery() (at time.Time) {
	if list := p.s.facts.State.Recoveries; len(list) > 0 {
		at = list[len(list)-1].At
	}
	return at
}
