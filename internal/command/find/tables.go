package find

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/tables/stale"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
)

// resolve returns the captured tables that can have a row of the named one: itself, the root of a partition, or
// partitions and children that are sent under their own names. If there are none, it explains why.
func (f *finder) resolve(ctx context.Context) (tables []snapshot.Table, _ outcome, _ error) {
	name, lineage := f.answer.Table, f.probe.Lineage
	for _, name := range slices.Concat([]string{name}, lineage.Leaves(name), lineage.Followers(name)) {
		if i := slices.IndexFunc(f.probe.Tables, func(t snapshot.Table) bool { return t.String() == name }); i >= 0 {
			tables = append(tables, f.probe.Tables[i])
		}
	}
	if len(tables) > 0 {
		return tables, outcome{}, nil
	}
	oid, err := f.lookUp(ctx)
	if err != nil {
		return nil, outcome{}, err
	}
	above, err := replication.PartitionAncestors(ctx, f.conn, oid)
	if err != nil {
		return nil, outcome{}, err
	}
	isAbove := func(t snapshot.Table) bool { return slices.Contains(above, t.OID) }
	if i := slices.IndexFunc(f.probe.Tables, isAbove); i >= 0 {
		return f.probe.Tables[i : i+1], outcome{}, nil
	}
	out, err := f.explainUncaptured(ctx, oid, above)
	return nil, out, err
}

// lookUp returns the OID of the named table.
func (f *finder) lookUp(ctx context.Context) (uint32, error) {
	name := f.answer.Table
	named, err := replication.Named(ctx, f.conn, []string{name})
	if err == nil && named[name] == 0 {
		err = connector.Usagef("table %s does not exist; write schema.table as in the catalog, without SQL quotes", name)
	}
	return named[name], err
}

func (f *finder) explainUncaptured(ctx context.Context, oid uint32, above []uint32) (outcome, error) {
	name := f.answer.Table
	schema, table, _ := strings.Cut(name, ".")
	if other := f.probe.Lineage.OtherSender(oid); other != "" {
		return sentBy(other, name+" is an outbox, and this file has no entry for it"), nil
	}
	if f.probe.Lineage.Selects(oid, schema, table) || glob.Any(f.o.Publications.Outbox, name) {
		return cmp.Or(f.setAside(name), outcome{Waiting,
			name + " is selected, but not published: it is new or set aside", seeCheck}), nil
	}
	if f.probe.Lineage.Doubt(oid).Why != "" && f.o.Router.Tables(schema, table) {
		return outcome{Waiting, name + " is set aside until the file decides whether to send it", seeCheck}, nil
	}
	return f.notSelected(ctx, append(above, oid), "source.tables does not select "+name+", and it has no outbox entry")
}

var (
	seeCheck  = "see the cause and its fix with: " + problem.Run("walrelay check -c FILE")
	seeStatus = "repeat this command later, and meanwhile see: " + problem.Run("walrelay status -c FILE")
)

// setAside returns an outcome if the checkpoint says that a table is not captured for now.
func (f *finder) setAside(table string) outcome {
	m := f.cp.Members[table]
	if checkpoint.IsCaptured(m) {
		return outcome{}
	}
	return outcome{Waiting, table + " is set aside, so its changes are not sent" + f.warnings(table), seeCheck}
}

// warnings returns the end of a reason, with what the connector has stored about a table's topic.
func (f *finder) warnings(table string) (text string) {
	for _, mark := range stale.Warnings(f.cp.Members[table].Marks) {
		text += "; the connector warns: " + stale.Line(table, mark)
	}
	return text
}

// notSelected names the other connectors that publish one of the tables.
func (f *finder) notSelected(ctx context.Context, oids []uint32, reason string) (outcome, error) {
	claims, err := replication.ReadClaims(ctx, f.conn, replication.Owner{})
	if err != nil {
		return outcome{}, err
	}
	for _, claim := range claims.List {
		other := claim.Owner.Connector
		if other == "" || other == f.o.Router.Name {
			continue
		}
		published, err := snapshot.Names(ctx, f.conn, []string{claim.Publication})
		if err != nil {
			return outcome{}, err
		}
		if slices.ContainsFunc(published, func(p snapshot.Published) bool { return slices.Contains(oids, p.OID) }) {
			return sentBy(other, reason), nil
		}
	}
	return outcome{Excluded, reason, "if consumers need the table, add it to the file"}, nil
}

func sentBy(name, reason string) outcome {
	return outcome{Excluded, reason + "; connector " + name + " sends it",
		"repeat this command with the file of connector " + name}
}
