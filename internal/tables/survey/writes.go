package survey

import (
	"context"
	"slices"

	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/replication"
)

// This file keeps the statements that would break the application's writes out of remedies.

func (s *Surveyor) readTrial(ctx context.Context, v *Result, tables []uint32) (IdentityTrial, error) {
	joins := "" // a managed publication gets the options that its tables need
	if s.o.Existing {
		joins = s.o.Publications.Publication
	}
	return ReadIdentityTrial(ctx, v.in.Conn, tables, joins)
}

// withoutSQL returns a with one more reason, and a remedy that is left to a person.
func (a SetAside) withoutSQL(reason, remedy string) SetAside {
	a.cause, a.Reason = a.Cause()+"; "+reason, a.Reason+"; "+reason
	a.Remedy, a.fix, a.refusal, a.obstructed = remedy, nil, nil, true
	return a
}

// setsFull reports whether the remedy gives the table, or one of its partitions, REPLICA IDENTITY FULL.
func (a SetAside) setsFull() bool {
	if a.fix == nil && a.refusal != nil {
		return a.refusal.Change.Effect == advise.SetsFull
	}
	return slices.ContainsFunc(a.fix, func(s Statement) bool { return s.SetsFull })
}

// tryRemedies replaces the remedies that would leave a table published with FULL, if that fails its trial.
func (s *Surveyor) tryRemedies(ctx context.Context, v *Result, found []SetAside) error {
	if len(found) == 0 {
		return nil
	}
	full := tablesWith(v.Selected, reliesOnFull)
	needsFull := func(a SetAside) bool {
		_, isFull := full[a.oid]
		publishes := isFull && slices.ContainsFunc(a.fix, func(s Statement) bool { return s.Effect == Publishes })
		joinsExisting := s.o.Existing && publishes
		return joinsExisting || a.setsFull()
	}
	var tables []uint32
	for _, a := range found {
		if needsFull(a) {
			tables = append(tables, a.oid)
		}
	}
	trial, err := s.readTrial(ctx, v, tables)
	for i, a := range found {
		if why := trial.NotFull(a.oid); why != "" && needsFull(a) {
			found[i] = a.withoutSQL(why, "remove that obstacle, or identify its rows by a primary key, "+
				"and use only the key's columns in source.keys and source.rows")
		}
	}
	return err
}

func reliesOnFull(t replication.Table) bool {
	return t.Identity == replication.IdentityFull && t.Updatable
}
