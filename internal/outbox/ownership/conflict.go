package ownership

import (
	"fmt"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/router"
)

// Conflict describes how the records of a table can collide with those of the other writers of its topic. It returns
// nil if they cannot.
//
// strict means that the table must not enter the topic. It is false for a table without a route under the default of
// topics.shared, because connectors with one prefix are a supported way to merge databases whose keys differ.
func Conflict(o router.Options, schema, table string, others []Writer) (_ *checkpoint.Refusal, strict bool) {
	s, label, topic := o.Sharing.Of(schema, table).TowardOthers(), schema+"."+table, o.TableTopic(schema, table)
	for _, w := range others {
		r := &checkpoint.Refusal{Risk: "a row of one could overwrite or delete a row of the other"}
		switch {
		case w.Repeats(label):
			continue
		case !s.Shared:
			r.What = fmt.Sprintf("connector %s also writes to topic %s of table %s, but topics.shared is refuse",
				w.Connector, topic, label)
			r.Remedy = "set topics.shared in both to source-in-key, or to unique-keys if no two of their tables ever " +
				"have the same key; or choose another topic; if that connector is retired, run walrelay reset for it"
		case w.Connector == o.Name && w.Table == label:
			r.What = fmt.Sprintf("another connector that writes table %s to topic %s is also named %s", label, topic, o.Name)
			r.Remedy = "give each connector its own name"
		case s.Field != "" && w.KeyForm == s.KeyForm(false):
			r.What = fmt.Sprintf("connector %s also writes keys with the source %q to topic %s of table %s",
				w.Connector, s.Source, topic, label)
			r.Remedy = "use {name} in topics.source, or in the source of the route"
		default:
			continue
		}
		return r, s.HasHeader()
	}
	return nil, false
}
