package relay

import (
	"io/fs"
	"sync"
	"time"

	"github.com/walrelay/walrelay/internal/config"
	"github.com/walrelay/walrelay/internal/tables/audit"
	"github.com/walrelay/walrelay/internal/tables/capture"
	"github.com/walrelay/walrelay/router"
)

// This file takes options from a configuration, as internal/command/wiring does.

// withDefaults is the setting for a file of only the required keys.
const withDefaults = "defaults"

// simDay stands for a day in the audit's period, so that a world sees several rounds.
const simDay = 3 * time.Second

// drawsDefaults chooses half of the worlds.
func drawsDefaults(seed uint64) bool { return seed%2 == 0 }

var parseSmallestFile = sync.OnceValues(func() (config.Config, error) {
	const file = `
name: c
source: {dsn: "postgres://simulated.invalid/db", tables: [s.*]}
kafka: {brokers: ["simulated.invalid:9092"]}
`
	noEnv := func(string) (string, bool) { return "", false }
	return config.Parse([]byte(file), noEnv, func(string) ([]byte, error) { return nil, fs.ErrNotExist })
})

// simOptions has the options that a file can turn off. The zero value turns them all off.
type simOptions struct {
	router            router.Options
	audit             audit.Options
	rereadLimit       int64
	droppedPartitions map[string]string
	eventsWait        bool
	compacts          bool // new topics of tables with a key
}

func (s *sim) newOptions() (o simOptions) {
	var c config.Config
	if s.with[withDefaults] {
		var err error
		c, err = parseSmallestFile()
		s.must(err)
		o.router = router.Options{
			Version: c.Format.Version, Trim: c.Format.Oversize == config.OversizeTrim,
			WithholdSecrets: c.Source.Secrets == config.SecretsWithhold, Unlisted: c.Source.UnlistedTables(),
			WholeRows:   c.Topics.CompactAfter > 0,
			AddedValues: true,
		}
	}
	if s.with["reread-limit"] {
		c.Snapshot.RereadLimit = 5
	}
	if s.with["audit"] { // a file that turns the audit on gets no period and no limit
		c.Audit = config.Audit{Enabled: true}
	}
	if s.with["schema-changes"] {
		o.router.Notices.SchemaChanges = schemaTopic
	}
	o.router.Toast = router.ToastOptions{
		Lookup: c.Source.TOAST == config.TOASTLookup, Memory: int(c.Source.TOASTMemory), Read: s.db.lookUp,
	}
	o.rereadLimit, o.droppedPartitions = int64(c.Snapshot.RereadLimit), c.Source.DroppedPartitions
	o.eventsWait, o.compacts = c.DeadLetter.Events == config.EventsWait, c.Topics.CompactAfter > 0
	o.audit = audit.Options{Enabled: c.Audit.Enabled, Period: c.Audit.Interval.Std() / (24 * time.Hour / simDay)}
	if c.Audit.Interval > 0 {
		o.audit.Limit = o.rereadLimit
	}
	return o
}

// planner is session.planner.
func (s *sim) planner(state *capture.State) *capture.Planner {
	selection := s.selection(state)
	return &capture.Planner{
		Selection: selection, State: state, Checkpoint: s.load(), Existing: true, Logger: s.logger(),
		Scripted:          simCatalog{s.db, selection},
		DroppedPartitions: s.options.droppedPartitions, EventsWait: s.options.eventsWait,
	}
}

// chooseCompaction applies topics.compact-after to a new topic that only t writes to.
func (s *sim) chooseCompaction(topic string, t *simTable) {
	s.kafka.topics[topic].Compacted = s.options.compacts && t.key != nil
}
