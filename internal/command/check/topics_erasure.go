package check

import (
	"maps"
	"slices"

	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/internal/tables/survey"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
)

// reportUnerased warns about the settings with which the last record of a key has data that the table has lost.
// Compaction never removes that record.
func (k *cluster) reportUnerased(p survey.Preview, topics map[string]topic) {
	tables := map[string][]string{}
	for _, t := range p.Tables {
		if k.o.isOutbox(t.String()) || p.Keyless[t.OID] {
			continue
		}
		topic := topics[p.TableTopic(t.Schema, t.Name)]
		if what := unerased(k.o.Survey.Router, t); what != "" && kafka.Compacts(topic.config) && topic.retention() == "" {
			tables[what] = append(tables[what], t.String())
		}
	}
	for _, what := range slices.Sorted(maps.Keys(tables)) {
		k.add("compaction-keeps-old-data", Warning, "compacted topics never remove %s: %s", what, list(tables[what])).
			Remedy = "if they have personal data, see docs/how-to/hide-data.md#erase-a-persons-data"
	}
}

// unerased describes the most that compaction keeps of a table's former data, or returns "".
func unerased(o router.Options, t replication.Table) string {
	switch {
	case slices.ContainsFunc(o.Skip, func(op replication.Op) bool { return op != replication.OpCreate }):
		return "the data whose update, delete or truncate source.skip leaves out"
	case !o.Tombstones:
		return "a deleted key, or with REPLICA IDENTITY FULL its whole row, because format.tombstones is false"
	case t.Identity == replication.IdentityFull && !o.Unwrapped:
		return "the old values in a row's last update, which REPLICA IDENTITY FULL adds"
	}
	return ""
}
