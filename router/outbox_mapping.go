package router

import (
	"github.com/walrelay/walrelay/internal/base/extras"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router/outbox"
)

// Mapping returns the mapping of an outbox table, or nil if its columns are found by their names.
func (r *Router) Mapping(c *replication.Change) (extras.Mapping, error) {
	o := r.OutboxEntry(c.Relation)
	if o == nil || r.o.Mapper == nil {
		return nil, nil
	}
	rows := extras.OutboxRows{OID: c.Relation.OID, Table: o.Schema + "." + o.Table}
	if c.Txn != nil {
		rows.XID = uint64(c.Txn.XID)
	}
	for _, column := range c.Relation.Columns {
		rows.Columns = append(rows.Columns, column.Name)
	}
	return r.o.Mapper(rows)
}

// compileOutbox plans the events of a table. If events can wait, those that do not fit their entry do so. A check of
// the table, whose change has no operation, fails instead.
func (r *Router) compileOutbox(s outbox.Source, o *outbox.Options, first *replication.Change) (*outbox.Plan, error) {
	m, err := r.Mapping(first)
	if err != nil {
		return nil, err
	}
	s.Mapping, s.FailRows = m, r.o.OnFailedEvent != nil && first.Op != 0
	return outbox.Compile(s, o, r.outboxEnv())
}
