package request

import (
	"context"
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router/lineage"
	"github.com/walrelay/walrelay/snapshot"
)

// findLeaves finds the captured partitions that an existing publication sends under their own names. The connector
// reads each as a table of its own, so findLeaves returns names with their roots replaced by them. It adds
// the children that follow a named table.
func (o *target) findLeaves(ctx context.Context, names []string) (tables []string, err error) {
	if !o.Existing && o.Families == nil {
		return names, nil
	}
	conn, err := o.ConnectPrimary(ctx)
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }() // it was only used for reading
	published, err := snapshot.Names(ctx, conn, o.PublicationNames())
	if err != nil {
		return nil, err
	}
	rules := o.Lineage()
	if o.Families != nil { // those of a running connector also have its dropped children
		rules.Families = &lineage.Families{Selects: o.Families.Selects}
	}
	trees := lineage.New(rules, checkpoint.Checkpoint{})
	if err := trees.Refresh(ctx, conn); err != nil {
		return nil, err
	}
	o.leaves = map[string]*replication.Table{}
	for _, p := range published {
		if trees.Selects(p.OID, p.Schema, p.Name) { // also a table of an extension
			o.leaves[p.String()] = &replication.Table{OID: p.OID, Schema: p.Schema, Name: p.Name}
		}
	}
	unpublished := func(leaf string) bool { return o.leaves[leaf] == nil }
	for _, name := range names {
		leaves := slices.DeleteFunc(trees.Leaves(name), unpublished)
		if len(leaves) == 0 {
			leaves = append([]string{name}, slices.DeleteFunc(trees.Followers(name), unpublished)...)
		}
		tables = append(tables, slices.DeleteFunc(leaves, func(t string) bool { return slices.Contains(tables, t) })...)
	}
	return tables, nil
}
