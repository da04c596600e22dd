package recovery

import (
	"context"
	"slices"
	"time"

	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/connector/gapstate"
	"github.com/walrelay/walrelay/internal/recovery/resend"
	"github.com/walrelay/walrelay/snapshot"
)

// findSources sets s.topics.sources to the outboxes whose rows may belong to a lost topic.
func (s *session) findSources(ctx context.Context) (err error) {
	t, state := s.topics, s.facts.State
	lost := t.suspects
	if t.cause == gapstate.CheckpointCopied {
		if lost, err = resend.Unused(ctx, s.kafka.Client, lost); err != nil {
			return err
		}
	}
	if !s.Live.IsZero() { // the file may have changed since the last delivery
		state.UseRoutes(s.Live, s.o.Router, time.Now())
	}
	for _, table := range t.outboxes {
		isConcerned := s.Live.IsZero() || slices.ContainsFunc(lost, s.patternOf(table).Fits)
		if state.Resending != "" {
			isConcerned = len(state.Restoring[table.OID]) > 0
		}
		if !isConcerned {
			continue
		}
		t.sources = append(t.sources, s.sourceOf(table, state))
	}
	return nil
}

// sourceOf says which rows of an outbox are known to have gone to today's topics.
func (s *session) sourceOf(table snapshot.Published, state gapstate.State) resend.Source {
	name := table.String()
	source := resend.Source{Name: name, Restores: !s.topics.running && !slices.Contains(s.topics.beingRead, table.OID)}
	since, began := []time.Time{state.Skipped, state.Rerouted}, s.Live.Members[name].Began.At
	switch {
	case slices.Contains(state.BeganEmpty, table.OID):
	case !s.o.Snapshot.ReadsOutbox(name):
		source.Began, since = began, append(since, began)
	case glob.Value(s.o.Snapshot.Outbox, name) != snapshot.BacklogAll:
		source.MarkedSince = began
	}
	if entry := s.entryOf(table); entry != nil {
		_, renamed := state.FormerNames(entry)
		since = append(since, renamed)
	}
	source.Since = slices.MaxFunc(since, time.Time.Compare)
	return source
}
