package scaffold

import (
	"testing"

	"github.com/walrelay/walrelay/internal/dev/spelled"
)

// Two values are choices even if they equal the default, because no upgrade may change them: the number of partitions
// places the keys, and after says whether walrelay may alter the application's rows.
func TestTheFileStatesOnlyChoices(t *testing.T) {
	for _, job := range append(Jobs(), "") {
		d := draftWithOutboxes("public.outbox", "id int, type text, aggregate_id text, payload json, published_at time")
		d.Tables, d.loads = []string{"public.*"}, []load{{table: "public.visits", partitioned: true}}
		if job != "" {
			d.SetJob(job)
		}
		d.AskForProduction(func(_, suggestion string) string { return suggestion })
		spelled.NoDefaults(t, "the file for "+job, d.YAML(), "topics.partitions", "outbox.0.after")
	}
}
