package ownership

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/glob"
)

// evidence says how far another connector is known to double events. Its value is the verb of the message.
type evidence string

const (
	none          evidence = ""
	onlySetUp     evidence = "has no slot, but is set up to send"
	slotElsewhere evidence = "has no slot here, but has sent"
	topicsUnknown evidence = "may also send"
	certain       evidence = "also sends"
)

// rival is another connector that doubles the events of one of this connector's routes.
type rival struct {
	route
	connector    string
	evidence     evidence
	publications []string
}

func (r rival) refusal() *checkpoint.Refusal {
	if r.evidence == slotElsewhere {
		return r.copyRefusal()
	}
	steps := []string{
		"remove the outbox entry from the newer file, and exclude its table in that file's source.tables",
		"or give the entry other topics, such as topic: \"{prefix}.events\"",
		"to move the outbox, follow docs/how-to/outbox.md#move-an-outbox-to-another-connector",
		"if " + r.connector + " is retired, run walrelay reset with its file, and drop the publications that are kept",
		"to take over from an entry with after: keep, set snapshot: none, or its delivered rows are sent again",
	}
	if r.evidence == topicsUnknown {
		steps = append(steps, "if "+r.connector+" has other topics, start it with this release, which records them")
	}
	return advise.With(&checkpoint.Refusal{
		What: fmt.Sprintf("connector %s %s outbox %s to %s", r.connector, r.evidence, r.Outbox, r.Topics),
		Risk: "consumers would get each event twice",
	}, steps...)
}

// hasBegun reports whether the connector with this checkpoint has had the entry before. Messages leave no trace there.
func (r route) hasBegun(cp checkpoint.Checkpoint) bool {
	if strings.HasPrefix(r.Outbox, messagesWith) {
		return !cp.IsZero()
	}
	return slices.ContainsFunc(outboxesOf(cp), func(table string) bool { return glob.Covers(r.Outbox, table) })
}

// eventTopicsOf lists the topics that a connector has written to, without those of its tables.
func eventTopicsOf(cp checkpoint.Checkpoint) []string {
	topics := maps.Clone(cp.Partitions)
	for _, m := range cp.Members {
		if !m.Outbox {
			delete(topics, m.Topic.Name)
		}
	}
	return slices.Collect(maps.Keys(topics))
}

// outboxesOf lists the outbox tables in a checkpoint. A connector that polls has only mappings.
func outboxesOf(cp checkpoint.Checkpoint) (tables []string) {
	for name, m := range cp.Members {
		if m.Outbox && checkpoint.IsCaptured(m) {
			tables = append(tables, name)
		}
	}
	if len(cp.Members) > 0 {
		return tables
	}
	for _, mapping := range cp.Bindings.Clone().Outboxes {
		tables = slices.AppendSeq(tables, maps.Values(mapping.Tables))
	}
	return tables
}
