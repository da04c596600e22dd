package scaffold

import (
	"fmt"
	"slices"
)

// The values of init --for.
const (
	ForEvents    = "events"
	ForTables    = "tables"
	ForWarehouse = "warehouse"
)

// Jobs lists the values of init --for, in the order of their admin ports.
func Jobs() []string { return []string{ForEvents, ForTables, ForWarehouse} }

// firstJobPort follows the port of a file without a job, so that all can run on one host.
const firstJobPort = 8643

// SetJob adapts the suggestions to one of Jobs. Call it before SetOutbox.
func (d *Draft) SetJob(job string) {
	const maxStem = 36 // leaves room for the longest job in a connector's name
	d.job, d.Name = job, fmt.Sprintf("%.*s-%s", maxStem, d.Name, job)
	if job == ForEvents {
		d.Tables = nil
	}
}

// maxDelays has the jobs that trade latency for cost. Events keep the default.
var maxDelays = map[string]string{ForTables: "250ms", ForWarehouse: "1s"}

const batchLayout = `batch:
  max-delay: %s  # changes wait up to this long; a shorter time costs more CPU and more requests to Kafka
`

// jobYAML returns the sections that depend on the job.
func (d Draft) jobYAML() string {
	var text string
	if d.job == ForWarehouse {
		text = warehouseFormat
	}
	if delay := maxDelays[d.job]; delay != "" {
		text += fmt.Sprintf(batchLayout, delay)
	}
	if d.job == "" {
		return text
	}
	return text + fmt.Sprintf("admin:\n  listen: 127.0.0.1:%d\n", firstJobPort+slices.Index(Jobs(), d.job))
}
