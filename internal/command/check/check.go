package check

import (
	"context"
	"slices"

	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/internal/relay/anchor"
	"github.com/walrelay/walrelay/internal/tables/survey"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router/registry"
)

// Start is a dry run of a connector's start.
type Start interface {
	// Facts reads the state of the server, the slot and the checkpoint, and returns the refusals that follow from it.
	// store is nil if the checkpoint cannot be read.
	Facts(ctx context.Context, conn *replication.Conn, store *kafka.Store) (replication.Facts, error)
	// Tables surveys the tables as conn sees them.
	Tables(ctx context.Context, conn *replication.Conn, f replication.Facts) (survey.Preview, error)
}

// Options configures Run.
type Options struct {
	connector.Spec
	Start   Start
	Polling bool // source.mode: polling, which needs no slot, checkpoint or transactions
	// Source and Primary connect under another application_name than the connector. Primary is nil without
	// source.primary-dsn.
	Source, Primary replication.Connector
	Survey          survey.Options
	Anchor          anchor.Retention

	Audit        bool // audit.enabled
	RecoversSlot bool // source.on-lost-slot: recover

	Messages  bool   // the message topic is used
	KafkaUser string // empty if the principal is unknown

	Registry  *registry.Client // may be nil
	Migration *Migration       // may be nil

	Tables []string // source.tables
	// NewTables is one of NewTableWays, whose SQL becomes a fix. If it is empty, the report offers them.
	NewTables string
	// RequireGuard makes a missing or outdated guard a problem instead of a warning.
	RequireGuard bool

	// Tally, if not nil, is shared by the runs for several files. Each run adds its needs to those of the earlier ones.
	Tally Tally

	Columns      bool // fill in Summary.Columns
	SkipEstimate bool // leave out Summary.Estimate, which opens the files of all tables
	// OnProgress, if not nil, is called as each step begins and proceeds. total is 0 if the step is not counted.
	OnProgress func(step string, done, total int)

	skipRows bool // do not sample row sizes
}

// isOutbox reports whether a selected table's rows become events.
func (o *Options) isOutbox(table string) bool {
	return o.Polling || glob.Any(o.Survey.Publications.Outbox, table)
}

// Run checks everything that it can reach. An unreachable server is a problem in the report. The summary is nil if
// no table was found.
func Run(ctx context.Context, o Options) (Report, *Summary) {
	if o.OnProgress == nil {
		o.OnProgress = func(string, int, int) {}
	}
	o.OnProgress("checking Kafka", 0, 0)
	k := &cluster{section: section{area: areaKafka}, o: o}
	var store *kafka.Store
	if k.connect(ctx) {
		defer k.client.Close()
		if !o.Polling {
			k.checkTransactions(ctx)
			store = k.checkCheckpoint(ctx)
			k.checkIncidentCommands(ctx)
		} else if o.EventsWait {
			store = k.checkMappingStore(ctx)
		}
		k.checkEventCommands(ctx)
	}
	db := &database{section: section{area: areaPostgres}, o: o, kafka: k.client}
	o.OnProgress("checking PostgreSQL and the tables", 0, 0)
	db.check(ctx, store)
	if k.client != nil {
		k.checkTopics(ctx, db.preview, db.rowSizes)
		if db.summary != nil {
			k.countPartitions(ctx, db.summary)
		}
	}
	db.found = append(db.found, checkOutboxes(ctx, db, k)...)
	if db.conn != nil {
		_ = db.conn.Close(ctx) // nothing was written
	}
	db.found = append(db.found, checkMessages(o)...)
	var restart, rest Report
	for _, f := range slices.Concat(db.found, k.found, checkRegistry(ctx, o)) {
		if f.Restart {
			restart = append(restart, f)
		} else {
			rest = append(rest, f)
		}
	}
	if o.Migration != nil {
		o.OnProgress("trying the migration", 0, 0)
		rest = append(rest, o.Migration.check(ctx, o, db.facts, k)...)
	}
	return append(restart, rest...), db.summary
}
