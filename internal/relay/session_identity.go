package relay

import (
	"context"
	"time"

	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/tables/survey"
	"github.com/walrelay/walrelay/replication"
)

// identityBudget is how long a catalog poll spends on ALTER TABLE.
const identityBudget = 2 * time.Second

func (o Options) identitySetter() *survey.IdentitySetter {
	var existing string
	if o.Existing {
		existing = o.Publications.Publication
	}
	return &survey.IdentitySetter{
		Identities: o.Identities, Primary: o.ConnectPrimary, Logger: o.Logger, Existing: existing,
		Captured: func(schema, table string) bool {
			return o.Publications.Match(schema, table) || glob.Any(o.Publications.Outbox, schema+"."+table)
		},
	}
}

// setIdentities applies source.replica-identity before the survey, which refuses tables without an identity. It
// leaves that to the instance that has the slot, and alters nothing in a database that the start will refuse.
func (s *session) setIdentities(ctx context.Context) error {
	if len(s.o.Identities) == 0 || s.facts.Slot.Active || replication.VerifyStart(s.facts) != nil {
		return nil
	}
	warnings, err := s.o.identitySetter().Apply(ctx, s.conn, 0)
	for _, w := range warnings {
		s.log.Warn().Msg(w)
	}
	return err
}

// previewIdentities returns what a start would do about source.replica-identity, and the tables that it would alter.
func (s *session) previewIdentities(ctx context.Context) ([]survey.IdentityChange, map[uint32]bool, error) {
	changes, err := s.o.identitySetter().Due(ctx, s.conn)
	altered := map[uint32]bool{}
	for _, c := range changes {
		possible, seen := altered[c.Root]
		altered[c.Root] = c.Obstacle == "" && (possible || !seen)
	}
	return changes, altered, err
}
