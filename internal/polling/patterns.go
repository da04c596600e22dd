package polling

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/walrelay/walrelay/internal/base/glob"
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
	for _, o := range p.o.Outbox {
		before := len(list)
		for _, t := range all {
			if entry, ok := glob.Lookup(entries, t.String()); ok && entry == o {
				entry.Schema, entry.Table = t.Schema, t.Name
				list, oids = append(list, entry), append(oids, t.OID)
			}
		}
		if len(list) == before && !o.isPattern() {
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
	for _, o := range list {
		if !slices.ContainsFunc(s.tables, func(t *table) bool { return t.Outbox == o }) {
			return fmt.Errorf("%w: %s is new", errAltered, o.name())
		}
	}
	return nil
}
