package polling

import (
	"context"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/internal/outbox"
	"github.com/walrelay/walrelay/replication"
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
	case t.After == connector.AfterDelete && doubt.AllNew: // every row is sent and deleted, whatever status means
	case known:
		s.warnings = append(s.warnings, problem.ID("outbox-mark-doubtful").About(t.String(), doubt.Warning()))
	default:
		return doubt.Refusal("pending events would be skipped, or published ones sent again")
	}
	return nil
}

// polledBefore reports whether the connector already runs with a table.
func (s *session) polledBefore(ctx context.Context, t outbox.Table) (bool, error) {
	if s.p.Started() {
		return s.p.logged[t.String()], nil // inspectTable has accepted it
	}
	ran, _, err := s.ranBefore(ctx)
	return ran, err
}

// ranBefore reports whether an earlier process has polled, and whether that can be told. Polling need not store
// anything. The only trace is the dead-letter topic, which a start creates once it has accepted the tables.
func (s *session) ranBefore(ctx context.Context) (ran, isKnown bool, err error) {
	o := &s.p.o
	if s.admin == nil || s.leftoverSlot || !o.Topics.Create || o.Router.DeadLetterTopic == "" {
		return false, false, nil
	}
	missing, err := kafka.NewTopics(s.admin).Missing(ctx, []string{o.Router.DeadLetterTopic})
	return len(missing) == 0, true, connector.OnKafka(err)
}

// checkBinaryKey refuses a start if the default of binary-key may change the keys of a table's events. Stored
// mappings with BinaryKeys end the doubt. So does a first start that stores them.
func (s *session) checkBinaryKey(ctx context.Context, o Outbox, rel *replication.Relation) error {
	lacksKafka := s.admin == nil && s.storesMappings // a dry run, which has not seen the mappings
	isSettled := s.p.Started() || s.stored != nil && !lacksBinaryKeys(s.stored)
	if lacksKafka || isSettled || !s.router.OutboxEntry(rel).BinaryKeyImplied {
		return nil
	}
	if binary, err := s.router.HasBinaryKey(rel); err != nil || !binary {
		return err
	}
	ran, isKnown, err := s.ranBefore(ctx)
	firstStartStoresMappings := isKnown && !ran && s.stored == nil && s.storesMappings
	if err != nil || firstStartStoresMappings {
		return err
	}
	return &checkpoint.Refusal{
		What: "the file must decide first: outbox " + o.name() + " has a bytea key that may have been sent as text",
		Risk: "events would get other keys and partitions, and could overtake earlier ones",
		Remedy: "in its outbox entry, add binary-key: false if its topics have keys such as \\x6f31, " +
			"or else binary-key: true",
	}
}
