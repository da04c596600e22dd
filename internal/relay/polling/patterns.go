package polling

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/outbox"
	"github.com/walrelay/walrelay/internal/tables/survey"
	"github.com/walrelay/walrelay/replication"
)

// patternInterval is how often a session looks for new tables that match a pattern.
const patternInterval = 2 * time.Second

// findTables returns the configured tables and their OIDs, in the order of their entries. The OID is 0 for a missing
// table that an entry names.
func (p *Poller) findTables(ctx context.Context, conn *replication.Conn) (list []Outbox, oids []uint32, err error) {
	all, err := replication.Tables(ctx, conn)
	if err != nil {
		return nil, nil, err
	}
	entries := map[string]Outbox{}
	for _, o := range p.o.Outbox {
		entries[o.name()] = o
	}
	matches := map[Outbox][]replication.Table{}
	for _, t := range all {
		if entry, ok := glob.Lookup(entries, t.String()); ok {
			matches[entry] = append(matches[entry], t)
		}
	}
	for _, o := range p.o.Outbox {
		for _, t := range matches[o] {
			entry := o
			entry.Schema, entry.Table = t.Schema, t.Name
			list, oids = append(list, entry), append(oids, t.OID)
		}
		if matches[o] == nil && !o.isPattern() {
			list, oids = append(list, o), append(oids, 0)
		}
	}
	return list, oids, nil
}

func (o Outbox) isPattern() bool { return glob.IsPattern(o.name()) }

// warnUnmatched warns about the patterns that match none of the tables.
func (s *session) warnUnmatched(tables []Outbox) {
	for _, o := range s.p.o.Outbox {
		covered := func(t Outbox) bool { return glob.Covers(o.name(), t.name()) }
		if o.isPattern() && !slices.ContainsFunc(tables, covered) {
			s.notes = append(s.notes, fmt.Sprintf("outbox pattern %s matches no table", o.name()))
		}
	}
}

// excuseUnfinished turns the refusal of a new table into a warning, if a pattern matches it and it has had no insert.
// A tenant that replays its migrations then stops no other. checkUnfinished has the table tried again.
func (s *session) excuseUnfinished(ctx context.Context, rel *replication.Relation, cause error) error {
	refusal, refused := errors.AsType[*checkpoint.Refusal](cause)
	hasRun := s.waitsForFile || s.p.Started()
	if !refused || !hasRun {
		return cause
	}
	name := rel.Schema + "." + rel.Name
	if slices.ContainsFunc(s.p.o.Outbox, func(o Outbox) bool { return o.name() == name }) {
		return cause
	}
	unused, err := outbox.FindUnused(ctx, s.conn, []uint32{rel.OID})
	if err != nil || len(unused) == 0 {
		return cmp.Or(err, cause)
	}
	s.mappings.Forget(rel.OID) // it would not recognize the later columns
	s.unfinished = append(s.unfinished, rel)
	s.warnings = append(s.warnings, survey.UnfinishedWarning(name, refusal.What))
	return nil
}

// checkPatterns ends the session if a pattern matches a new table, so that the next one polls it.
func (s *session) checkPatterns(ctx context.Context) error {
	if time.Since(s.listedAt) < patternInterval || !slices.ContainsFunc(s.p.o.Outbox, Outbox.isPattern) {
		return nil
	}
	s.listedAt = time.Now()
	list, _, err := s.p.findTables(ctx, s.conn)
	if err != nil {
		return err
	}
	polled := make(map[Outbox]bool, len(s.tables))
	for _, t := range s.tables {
		polled[t.Outbox] = true
	}
	for _, o := range list {
		hasName := func(rel *replication.Relation) bool { return rel.Schema+"."+rel.Name == o.name() }
		if !polled[o] && !slices.ContainsFunc(s.unfinished, hasName) {
			return fmt.Errorf("%w: %s is new", errAltered, o.name())
		}
	}
	return s.checkUnfinished(ctx)
}

// checkUnfinished ends the session if an unfinished outbox has had an insert, has other columns, or is dropped.
func (s *session) checkUnfinished(ctx context.Context) error {
	for _, rel := range s.unfinished {
		unused, err := outbox.FindUnused(ctx, s.conn, []uint32{rel.OID})
		if err != nil {
			return err
		}
		described, err := replication.Describe(ctx, s.conn, []uint32{rel.OID})
		if err != nil {
			return err
		}
		if now := described[rel.OID]; len(unused) == 0 || now == nil || !slices.Equal(now.Columns, rel.Columns) {
			return fmt.Errorf("%w: %s.%s", errAltered, rel.Schema, rel.Name)
		}
	}
	return nil
}
