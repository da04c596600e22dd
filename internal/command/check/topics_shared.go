package check

import (
	"maps"
	"slices"

	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/capture/survey"
)

// sharedTopics reports and returns the topics that topics.shared opens to other tables and connectors.
func (k *cluster) sharedTopics(p survey.Preview) map[string]bool {
	sourced, unique := map[string]bool{}, map[string]bool{}
	for _, t := range p.Tables {
		switch s := k.o.Survey.Router.Sharing.Of(t.Schema, t.Name); {
		case !s.Shared || k.o.Polling || glob.Any(k.o.Survey.Publications.Outbox, t.String()):
		case s.Field != "":
			sourced[p.TableTopic(t.Schema, t.Name)] = true
		default:
			unique[p.TableTopic(t.Schema, t.Name)] = true
		}
	}
	if len(sourced) > 0 {
		k.add(OK, "shared topics whose keys name their source: %s", list(slices.Sorted(maps.Keys(sourced))))
	}
	if len(unique) > 0 {
		k.add(OK, "shared topics whose keys are declared unique, which is not checked: %s",
			list(slices.Sorted(maps.Keys(unique))))
	}
	maps.Copy(sourced, unique)
	return sourced
}
