package capture

import (
	"context"
	"slices"

	"github.com/walrelay/walrelay/internal/base/extras"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/tables/membership"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/router/bindings"
	"github.com/walrelay/walrelay/router/lookup"
	"github.com/walrelay/walrelay/snapshot"
)

// checkPlacement refuses a partition-by that would move the keys in a table's topic.
func (p *Planner) checkPlacement(ctx context.Context, topics Topics, o router.Options, t snapshot.Table) error {
	if t.Outbox || o.Overrides == nil {
		return nil
	}
	target := extras.Target{Topic: o.TableTopic(t.Schema, t.Name), Table: t.String(), OID: t.OID}
	configured := o.Overrides(t.Schema, t.Name)
	stored, found := p.Placements.Find(target)
	if !found || bindings.PlacementSetting(stored).Placement() == configured.Placement() {
		return nil
	}
	var err error
	if target.Key, err = p.recordKey(ctx, t); err != nil || target.Key == nil {
		return err
	}
	if refusal := p.Placements.Check(target, configured); refusal != nil {
		deleted, err := topics.Deleted(ctx, map[string]string{target.Topic: stored.TopicID})
		if err != nil {
			return err
		}
		member := p.Checkpoint.Members[t.String()]
		rekeyed := member.Topic.Name == target.Topic && member.KeyForm != membership.NewRules(o).KeyForm(t.Schema, t.Name)
		if p.Checkpoint.Partitions[target.Topic] > 0 && len(deleted) == 0 && !rekeyed {
			return refusal
		}
		p.Placements.Forget(target)
	}
	p.Placements.Place(target, configured)
	return nil
}

// recordKey returns the columns of a table's record keys, in the table's order.
func (p *Planner) recordKey(ctx context.Context, t snapshot.Table) (key []string, err error) {
	rel, err := p.describe(ctx, t.OID)
	if err != nil || rel == nil {
		return nil, err
	}
	implied := p.Checkpoint.Members[t.String()].Implied
	names := lookup.RecordKey(glob.Value(p.Selection.Keys, t.String()), implied, lookup.KeyNames(rel))
	for _, c := range rel.Columns {
		if slices.Contains(names, c.Name) {
			key = append(key, c.Name)
		}
	}
	return key, nil
}
