package check

import (
	"fmt"

	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/capture/survey"
	"github.com/walrelay/walrelay/internal/kafka"
)

// checkKeys finds the tables whose records Kafka would reject, because a compacted topic needs a key.
func (k *cluster) checkKeys(p survey.Preview, topics map[string]topic) {
	for _, t := range p.Tables {
		if !p.Keyless[t.OID] {
			continue
		}
		if name := p.TableTopic(t.Schema, t.Name); kafka.Compacts(topics[name].config) {
			f := k.add(Problem, "table %s cannot be captured: it has no key, and its topic %s is compacted", t, name)
			f.Remedy = fmt.Sprintf("give it a primary key or an entry under source.keys; or set cleanup.policy=delete "+
				"for its topic; or exclude it with %s under source.tables", quoting.Exclusion(t.String()))
		}
	}
}
