package polling

import (
	"context"

	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/outbox"
)

// checkGuess refuses to begin polling a table by a guess. If the connector polled it before, it only warns. isNew means
// that the table has no stored mapping.
func (s *session) checkGuess(ctx context.Context, t outbox.Table, isNew bool) error {
	if !t.IsGuess() && t.KeyWarning == "" {
		return nil
	}
	known, err := s.polledBefore(ctx, t)
	if err != nil {
		return err
	}
	if isNew && !known && !s.p.Started() {
		if err := t.RefuseGuesses(ctx, s.conn, true); err != nil {
			return err
		}
	}
	check := t.CheckGuess
	if known {
		check = t.SampleGuess
	}
	doubt, err := check(ctx, s.conn)
	switch {
	case err != nil || doubt == nil:
		return err
	case t.After == outbox.Delete && doubt.AllNew: // every row is sent and deleted, whatever status means
	case known:
		s.warnings = append(s.warnings, problem.ID("outbox-mark-doubtful").About(t.String(), doubt.Warning()))
	default:
		return doubt.Refusal("pending events would be skipped, or published ones sent again")
	}
	return nil
}

// polledBefore reports whether the connector already runs with a table. Polling stores nothing. The only trace of an
// earlier process is the dead-letter topic, which a start creates once it has accepted the tables.
func (s *session) polledBefore(ctx context.Context, t outbox.Table) (bool, error) {
	o := &s.p.o
	if s.p.Started() {
		return s.p.logged[t.String()], nil // inspectTable has accepted it
	}
	if s.admin == nil || s.leftoverSlot || !o.Topics.Create || o.Router.DeadLetterTopic == "" {
		return false, nil
	}
	missing, err := s.catalog.Missing(ctx, []string{o.Router.DeadLetterTopic})
	return len(missing) == 0, connector.OnKafka(err)
}
