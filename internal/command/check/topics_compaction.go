package check

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/internal/tables/survey"
	"github.com/walrelay/walrelay/replication"
)

// toastThreshold is about the size of a row from which PostgreSQL stores values out of line.
const toastThreshold = 2000

const wholeRowsRemedy = "write source.toast: lookup and topics.compact-after: 7d, " +
	"or give the tables REPLICA IDENTITY FULL"

// partialTopics returns the topics whose updates omit unchanged large values.
func (k *cluster) partialTopics(p survey.Preview) map[string]bool {
	o := k.o.Survey.Router
	if o.Toast.Lookup || slices.Contains(o.Skip, replication.OpUpdate) {
		return nil
	}
	partial := map[string]bool{}
	for _, t := range p.Tables {
		if p.OmitsLargeValues[t.OID] && t.Updatable && !k.o.isOutbox(t.String()) {
			partial[p.TableTopic(t.Schema, t.Name)] = true
		}
	}
	return partial
}

// reportPartialRows warns about those of the partial topics that are compacted, or that the file wants compacted.
func (k *cluster) reportPartialRows(partial map[string]bool, topics map[string]topic) {
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(partial)), func(name string) bool {
		return !kafka.Compacts(topics[name].config) && !kafka.Compacts(k.o.Topics.For(name).Config)
	})
	if len(names) > 0 {
		k.add("compaction-erases-values", Warning,
			"compaction erases large values, because it keeps only a key's last record, and an update omits "+
				"the unchanged ones (TOAST): %s", list(names)).Remedy = wholeRowsRemedy + "; then run walrelay snapshot"
	}
}

// checkTableCompaction compares an existing topic of tables with the compaction that the file asks for. erases means
// that compaction would erase large values that the tables have.
//
// One command has all settings: with cleanup.policy alone, Kafka would at once remove changes that are still unread.
// The script leaves that command to its reader, unless the topic is new.
func (k *cluster) checkTableCompaction(name string, t topic, erases bool) {
	want := topic{config: k.o.Topics.For(name).Config}
	if !t.exists || !kafka.Compacts(want.config) || k.o.Topics.Content(name) != kafka.KeyedRows {
		return
	}
	// Kafka rejects a maximum lag below the minimum, and a longer minimum than the file's stays.
	least := max(t.number(kafka.MinCompactionLag), want.number(kafka.MinCompactionLag))
	most := max(least, want.number(kafka.MaxCompactionLag))
	var keys, changes []string
	for _, key := range kafka.CompactionSettings() {
		have, asked := t.config[key], want.config[key]
		suffices := t.number(key) > want.number(key)
		if key == kafka.MaxCompactionLag {
			asked, suffices = strconv.Itoa(most), max(least, 1) <= t.number(key) && t.number(key) <= most
		}
		if asked != "" && !sameSetting(have, asked) && !suffices {
			keys, changes = append(keys, key), append(changes, kafka.Assignment(key, asked))
		}
	}
	at := slices.IndexFunc(keys, func(key string) bool { return t.config[key] != "" }) // a service may hide a setting
	if at < 0 {
		return
	}
	key := keys[at]
	f := k.add("topic-compaction-differs", Warning, "topic %s has %s=%s, but the configuration asks for %s",
		name, key, t.config[key], want.config[key])
	f.subject, f.Fix = name, k.alter(name, quoting.Shell(strings.Join(changes, ",")))
	f.setsPolicy = slices.Contains(keys, cleanupPolicy)
	switch {
	case t.getsNoRows:
		f.Status = Problem
		f.Message += "; the topic is empty, and gets no rows until it is compacted"
	case key == kafka.MaxCompactionLag:
		f.Message += "; deleted rows can stay readable for longer"
	case kafka.Compacts(t.config):
	case erases:
		f.Fix, f.setsPolicy = "", false
		f.Remedy = "do not compact it yet, because that would erase large values; first " + wholeRowsRemedy
	default:
		f.Message += "; retention removes its rows; after the change, walrelay sends its tables again " +
			"(docs/upgrade.md#compact-existing-topics)"
	}
}
