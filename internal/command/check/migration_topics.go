package check

import (
	"cmp"
	"context"
	"slices"

	"github.com/walrelay/walrelay/internal/tables/survey"
	"github.com/walrelay/walrelay/replication"
)

// withOtherTopics returns after, with only the tables that need another topic than before, or send it no keys any more.
func withOtherTopics(before, after survey.Preview) survey.Preview {
	wasKeyless := map[string]bool{}
	for _, t := range before.Tables {
		wasKeyless[t.String()] = before.Keyless[t.OID]
	}
	after.Tables = slices.DeleteFunc(slices.Clone(after.Tables), func(t replication.Table) bool {
		keyless, existed := wasKeyless[t.String()]
		return existed && keyless == after.Keyless[t.OID]
	})
	return after
}

// checkTopics adds the problems that the migrated tables would newly have in Kafka. It follows the rollback, so that no
// table stays locked meanwhile.
func (t *trial) checkTopics(ctx context.Context, today *cluster) {
	if len(t.migrated.Tables) == 0 {
		return
	}
	k := *today
	k.section = section{area: areaKafka}
	k.checkTopics(ctx, t.migrated, nil)
	for _, f := range k.found {
		isKnown := slices.ContainsFunc(today.found, func(known Finding) bool { return known.Message == f.Message })
		if f.Status == Problem && !isKnown {
			// Its fix is a shell command, which must not get into a script of SQL.
			t.add(f.ID, Problem, "%s", f.Message).Remedy = cmp.Or(f.Remedy, f.Fix)
		}
	}
}
