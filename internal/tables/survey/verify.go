package survey

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router/lookup"
)

// VerifyStart returns the refusals that prevent a start with the surveyed tables, or nil.
func (s *Surveyor) VerifyStart(ctx context.Context, v *Result) error {
	if err := s.verifyEntries(v); err != nil {
		return err
	}
	if err := s.verifyRowEntries(v); err != nil {
		return err
	}
	err := errors.Join(v.refuseUnknownOutboxes(), s.refuseOutboxChildren(v), s.refuseNamed(v), s.refuseMistakes(v),
		s.refuseNewlyInherited(v), s.verifyTables(ctx, v), s.refuseUndecided(ctx, v))
	if err != nil {
		return err
	}
	return s.VerifyOutboxNames(v, lookup.StoredOutboxes(v.in.Checkpoint, s.o.Publications.Outbox))
}

func (s *Surveyor) verifyTables(ctx context.Context, v *Result) error {
	var refusals, outboxes []error
	err := postgres.Together(ctx, v.in.Conn, func() (err error) {
		refusals, err = s.verifyColumnEntries(ctx, v)
		return err
	}, func() (err error) {
		outboxes, err = s.verifyOutboxes(ctx, v, v.Capturable())
		return err
	})
	if err != nil {
		return err
	}
	return errors.Join(append(refusals, outboxes...)...)
}

// refuseNamed refuses a first start if a table that the configuration names explicitly is set aside. The user expects
// it to be captured, and nothing is running yet that a refusal could interrupt.
func (s *Surveyor) refuseNamed(v *Result) error {
	if !v.in.Checkpoint.IsZero() {
		return nil
	}
	var problems []error
	if !s.listsEveryTable() {
		problems = refuseUnmatched(unmatched(s.o.Entries, v.all, v.others, nil))
	}
	for _, a := range v.SetAside {
		named := s.names(a.Table) || a.misnamed
		if named && !v.in.AllReasons { // a Preview lists the table itself
			problems = append(problems, s.refuseFirstStart(a))
		}
	}
	return errors.Join(problems...)
}

// names reports whether the configuration names the table explicitly, to capture it or to configure how.
func (s *Surveyor) names(table string) bool {
	return s.namesToCapture(table) ||
		slices.ContainsFunc(s.o.Entries, func(e Entry) bool { return e.names(table) && e.Path != EntryNotRead })
}

func (s *Surveyor) namesToCapture(table string) bool {
	return glob.Any(s.o.Publications.Outbox, table) ||
		slices.ContainsFunc(s.o.Entries, func(e Entry) bool { return e.names(table) && e.Path == EntryTables })
}

// verifyColumnEntries refuses entries of source.columns that name a partition published under another name, and
// columns that no table of a pattern has. The router checks the other columns.
func (s *Surveyor) verifyColumnEntries(ctx context.Context, v *Result) (refusals []error, err error) {
	entries := s.o.Router.Columns
	if len(entries) == 0 {
		return nil, nil
	}
	byLeaf := false
	if s.o.Existing {
		p, found, err := replication.ReadPublication(ctx, v.in.Conn, s.o.Publications.Publication)
		if err != nil {
			return nil, err
		}
		byLeaf = found && !p.ViaRoot
	}
	named, err := replication.Named(ctx, v.in.Conn, slices.Collect(maps.Keys(entries)))
	if err != nil {
		return nil, err
	}
	isTable := map[string]bool{}
	for _, t := range v.all {
		isTable[t.String()] = true
	}
	for _, r := range v.others {
		if r.Kind == replication.KindUnlogged && r.Root == "" {
			isTable[r.String()] = true
		}
	}
	for _, name := range slices.Sorted(maps.Keys(entries)) {
		_, exists := named[name]
		switch {
		case glob.IsPattern(name): // its tables come and go
			if s.refusesUnmatched(v, name) {
				for _, r := range s.unmatchedColumnsOf(v, name, false) {
					refusals = append(refusals, r)
				}
			}
		case isTable[name], exists && byLeaf, exists && !v.in.Checkpoint.IsZero():
			// If a table became a partition later, its hidden columns are hidden in its root too.
		case exists:
			refusals = append(refusals, &checkpoint.Refusal{
				What:   fmt.Sprintf("source.columns names %s, a partition published under its root's name", name),
				Risk:   "its hidden columns would be sent in clear",
				Remedy: "write the entry for the partitioned table; it applies to all partitions",
			})
		}
	}
	return refusals, nil
}
