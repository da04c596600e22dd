package recovery

import (
	"context"
	"slices"
	"time"

	"github.com/walrelay/walrelay/internal/recovery/resend"
	"github.com/walrelay/walrelay/internal/tablestate/gapstate"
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
		name := table.String()
		isConcerned := s.Live.IsZero() || slices.ContainsFunc(lost, s.patternOf(table).Fits)
		if state.Resending != "" {
			isConcerned = len(state.Restoring[table.OID]) > 0
		}
		if !isConcerned {
			continue
		}
		since := []time.Time{state.Skipped, state.Rerouted}
		if !s.o.Snapshot.ReadsOutbox(name) && !slices.Contains(state.BeganEmpty, table.OID) {
			since = append(since, s.Live.Members[name].Began.At)
		}
		restores := !t.running && !slices.Contains(t.beingRead, table.OID)
		t.sources = append(t.sources, resend.Source{Name: name, Restores: restores, Since: slices.MaxFunc(since, time.Time.Compare)})
	}
	return nil
}
