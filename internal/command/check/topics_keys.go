package check

import (
	"fmt"

	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/internal/tables/survey"
)

// checkKeys finds the tables that have no key, although their compacted topic needs one.
func (k *cluster) checkKeys(p survey.Preview, topics map[string]topic) {
	o := k.o.Survey.Router
	forConnect := o.Encoding.Connect || o.Encoding.ConnectAuto
	unreadable := forConnect && o.Encoding.Key.Registered()
	standIns := o.WholeRows && !unreadable
	for _, t := range p.Tables {
		if !p.Keyless[t.OID] {
			continue
		}
		name := p.TableTopic(t.Schema, t.Name)
		if !kafka.Compacts(topics[name].config) {
			continue
		}
		var f *Finding
		if standIns {
			f = k.add("keyless-table-gets-stand-ins", Warning,
				"table %s has no key, and its topic %s is compacted, so its records get stand-in keys "+
					"and are never removed", t, name)
		} else {
			f = k.add("keyless-table-compacted", Problem,
				"table %s cannot be captured: it has no key, and its topic %s is compacted", t, name)
		}
		f.Remedy = fmt.Sprintf("give it a primary key or an entry under source.keys; or set cleanup.policy=delete "+
			"for its topic; or exclude it with %s under source.tables", quoting.Exclusion(t.String()))
	}
}
