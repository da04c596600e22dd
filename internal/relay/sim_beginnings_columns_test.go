package relay

import (
	"fmt"
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/router/bindings"
)

// migrateOutbox adds a column that a first start would use for events, or renames a column. The entry stays as it is.
func (s *beginningSim) migrateOutbox() {
	if !s.hasMapping() {
		return // until then, the entry finds its columns by their names
	}
	names := s.columnNames()
	added := []string{"partition_key", "event_id", "aggregate_id", "payload"}[s.r.IntN(4)]
	if s.r.IntN(2) == 0 && !slices.Contains(names, added) {
		names = append(names, added)
	} else {
		names[s.r.IntN(len(names))] = fmt.Sprint("renamed", s.db.xid())
	}
	t := &s.db.tables[0]
	t.rel, t.key = textRelation(t.rel.OID, t.rel.Name, names...), names[:1]
	t.rel.Columns[0].Identity = true
	s.logf("the outbox has the columns %v", names)
	s.db.commit(nil)
	if len(s.owed) > 0 {
		s.checked[checkedMigrations]++
	}
}

func (s *beginningSim) hasMapping() bool {
	stored := s.load().Bindings
	return stored != nil && len(stored.Outboxes) > 0
}

func (s *beginningSim) columnNames() (names []string) {
	for _, c := range s.outbox().Columns {
		names = append(names, c.Name)
	}
	return names
}

// rowOf returns an event's values for the current columns.
func (s *beginningSim) rowOf(e *outboxEvent) []string {
	row := []string{e.id, e.aggregate, e.payload()}
	return append(row, slices.Repeat([]string{"wrong"}, len(s.outbox().Columns)-len(row))...)
}

// mapOutbox is session.mapOutboxes.
func (s *beginningSim) mapOutbox(options router.Options, book *bindings.Mappings, cp checkpoint.Checkpoint) {
	trial, err := router.NewRouter(options, s.topics)
	s.must(err)
	_, err = trial.OutboxUses(s.outbox())
	s.must(err)
	oid := s.outbox().OID
	if p, ok := cp.Tables[oid]; ok {
		p.Key = book.CurrentNames(oid, p.Key)
		cp.Tables[oid] = p
	}
}

// outboxLayouts implements bindings.Catalog.
type outboxLayouts struct{ world *beginningSim }

func (c outboxLayouts) Layouts([]uint32) (map[uint32][]string, error) {
	return map[uint32][]string{c.world.outbox().OID: c.world.columnNames()}, nil
}

func (outboxLayouts) WaitForDDL(uint32, checkpoint.XID) (bool, error) { return true, nil }
