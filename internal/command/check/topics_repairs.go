package check

import (
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/internal/tables/survey"
)

// This file checks what a repair needs of a table's topic: the right to read it, and all of its keys.

// tableTopics returns the topics of the tables that are not outboxes, with the subjects of their ACLs. It reports and
// returns those that topics.shared opens to other tables and connectors.
func (k *cluster) tableTopics(p survey.Preview) (topics, shared map[string]bool) {
	topics, shared = map[string]bool{}, map[string]bool{}
	byKeys := map[string][]string{}
	for _, t := range p.Tables {
		if k.o.isOutbox(t.String()) {
			continue
		}
		name := p.TableTopic(t.Schema, t.Name)
		topics[name], topics[k.aclFor(name).Pattern()] = true, true
		if s := k.o.Survey.Router.Sharing.Of(t.Schema, t.Name); s.Shared && !shared[name] {
			keys := "name their source"
			if s.Field == "" {
				keys = "are declared unique, which is not checked"
			}
			shared[name], byKeys[keys] = true, append(byKeys[keys], name)
		}
	}
	for _, keys := range slices.Sorted(maps.Keys(byKeys)) {
		k.add("topics-shared", OK,
			"shared topics whose keys %s: %s", keys, list(slices.Sorted(slices.Values(byKeys[keys]))))
	}
	return topics, shared
}

// reportUnreadable warns about topics of tables that may be written, but not read.
func (k *cluster) reportUnreadable(names []string, shared map[string]bool) {
	byResource := map[string][]string{}
	for _, name := range names {
		resource := k.aclFor(name).Pattern()
		byResource[resource] = append(byResource[resource], name)
	}
	for _, resource := range slices.Sorted(maps.Keys(byResource)) {
		effect := "a re-read empties the consumers' copies with a truncate, or leaves stale rows"
		if slices.ContainsFunc(byResource[resource], func(name string) bool { return shared[name] }) {
			effect = "a TRUNCATE or a re-read leaves stale rows in a shared topic"
		}
		f := k.add("table-topics-unreadable", Warning,
			"without the ACL Read, %s, and recover refuses to work; these topics may not be read: %s",
			effect, list(byResource[resource]))
		k.allow(f, k.aclFor(byResource[resource][0], kafka.OpRead))
	}
}

// retention describes when Kafka removes a topic's records whatever their keys. It is empty for never, or if unknown.
func (t topic) retention() string {
	var limits []string
	if ms := t.number("retention.ms"); ms > 0 {
		age := strconv.FormatFloat(float64(ms)/float64(24*time.Hour/time.Millisecond), 'g', 3, 64)
		limits = append(limits, "after "+age+" days")
	}
	if size := t.number("retention.bytes"); size > 0 {
		limits = append(limits, "beyond "+strconv.Itoa(size)+" bytes per partition")
	}
	if !strings.Contains(t.config["cleanup.policy"], "delete") {
		return ""
	}
	return strings.Join(limits, " or ")
}

// reportRetention says what retention means for the topics of tables.
func (k *cluster) reportRetention(byLimit map[string][]string) {
	for _, limit := range slices.Sorted(maps.Keys(byLimit)) {
		k.add("retention-removes-rows", Warning,
			"retention removes records %s; a new consumer then lacks the rows that have not changed since, and a "+
				"repair cannot delete their keys: %s", limit, list(byLimit[limit])).
			Remedy = "compact these topics, as topics.compact-after with source.toast: lookup does for new ones"
	}
}
