package relay

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/extras"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/connector/topicwatch"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/internal/kafka/fold"
	"github.com/walrelay/walrelay/internal/outbox"
	"github.com/walrelay/walrelay/internal/outbox/ownership"
	"github.com/walrelay/walrelay/internal/outbox/undelivered"
	"github.com/walrelay/walrelay/internal/tables/audit"
	"github.com/walrelay/walrelay/internal/tables/capture"
	"github.com/walrelay/walrelay/internal/tables/survey"
	"github.com/walrelay/walrelay/internal/tables/sweep"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
	events "github.com/walrelay/walrelay/router/outbox"
	"github.com/walrelay/walrelay/router/registry"
	"github.com/walrelay/walrelay/snapshot"
)

// The functions in this file copy what the session knows so far into values for other components. Later steps of the
// start learn more, so each step builds these values again.

func (s *session) surveyInput() survey.Input {
	return survey.Input{
		Conn: s.pollConn(), Role: s.facts.Database.Role.Name, Checkpoint: s.facts.Checkpoint,
		Grantee: s.facts.Database.Role.Grantee, Owner: s.facts.Database.Role.Owner,
		PublicationFound: s.facts.PublicationFound, Topics: s.catalog, Hidden: s.columns,
		CheckTopics: s.topicCheck(), Writers: s.writers(), Placements: s.placements,
	}
}

func (s *session) planner() *capture.Planner {
	waited := s.surveyor.Lineage().Waited
	if s.facts.Database.InRecovery && s.o.Snapshot.PrimaryDSN == "" {
		waited = nil // no table can be read
	}
	return &capture.Planner{
		Selection: &snapshot.Selection{
			PlanOptions: s.o.Snapshot, Match: s.o.Router.Tables, Keys: s.o.Router.Keys, Filters: s.o.Publications.Rows,
			Outboxes: s.o.Publications.Outbox, Entries: s.outboxes, SetAside: s.tables.SetAside.OIDs, Waited: waited,
			HidesKey: capture.HidesKey(s.columns, s.o.Existing, s.facts.Checkpoint.Trees, s.surveyor.Lineage().StandsAlone),
			Lineage:  s.surveyor.Lineage(),
		},
		Conn: s.conn, State: s.tables, NewRouter: s.trialRouters(), After: s.o.After,
		DroppedPartitions: s.o.DroppedPartitions, Placements: s.placements, Mappings: s.mappings(),
		Slot: s.o.Slot, Publications: s.o.PublicationNames(), Subscribed: s.subscribed, Existing: s.o.Existing,
		Standby: s.facts.Database.InRecovery, StaleWalsender: s.facts.Database.KeepsUnpublished(),
		SkipsAttached: s.facts.Database.Version < 150000, KeepsSchemaName: s.facts.Database.Version < 160000,
		Checkpoint: s.facts.Checkpoint, Creation: s.creation, Logger: s.log,
		EventsWait: s.o.EventsWait, Unclaimed: s.surveyor.IsUnclaimedOutbox, BlockedTopics: s.blocked,
		Unfinished: s.surveyor.Unfinished(), Spared: s.spared,
	}
}

// listPlanner returns a Planner for a step of the start that lists the published tables.
func (s *session) listPlanner() *capture.Planner {
	p := s.planner()
	p.Conn = s.pollConn()
	return p
}

func (s *session) outboxCatalog() outbox.Catalog {
	c := outbox.Catalog{Policies: s.o.After, Conn: s.conn, NewRouter: s.trialRouters()}
	unfinished, spared := s.surveyor.Unfinished(), s.spared
	c.Omits = func(oid uint32, table string) bool { return unfinished.Has(oid, table) || spared.Has(oid) }
	if s.o.Snapshot.PrimaryDSN != "" {
		c.Primary = s.o.ConnectPrimary
	}
	return c
}

func (s *session) topics() kafkaTopics {
	return kafkaTopics{
		catalog: s.catalog, store: s.store, spec: s.o.Topics, written: s.facts.Checkpoint.Partitions, log: s.log,
		events: s.events, acls: &s.memory.acls, router: s.router, blocked: s.blocked, incidents: &s.tables.Incidents,
		roles:   s.topicRoles(s.facts.Checkpoint.Members),
		entryOf: func(c *replication.Change) *events.Options { return connector.OutboxOf(s.router, s.o.Router, c) },
	}
}

func (s *session) topicRoles(members map[string]checkpoint.Member) topicwatch.Roles {
	return topicwatch.Roles{
		Router: s.o.Router, Spec: s.o.Topics, Checkpoint: s.o.Checkpoint.Topic, Outboxes: s.o.Publications.Outbox,
		Captured: s.tables.Captured, Members: members,
	}
}

// eventTopics continues to count the topics of events from the checkpoint.
func (s *session) eventTopics() *kafka.EventTopics {
	cp := s.facts.Checkpoint
	earlier := maps.Clone(cp.Partitions)
	for table, m := range cp.Members {
		if schema, name, _ := strings.Cut(table, "."); !m.Outbox {
			delete(earlier, cmp.Or(m.Topic.Name, s.o.Router.TableTopic(schema, name)))
		}
	}
	topics := kafka.NewEventTopics(s.catalog, s.o.Topics, s.o.Router, slices.Collect(maps.Keys(earlier)), s.log)
	topics.EventsWait = s.o.EventsWait
	return topics
}

// tableTopics returns a function that identifies a table's topic.
func (s *session) tableTopics() func(schema, table string) checkpoint.Topic {
	nameOf, catalog := s.o.Router.TableTopic, s.catalog
	return func(schema, table string) checkpoint.Topic {
		name := nameOf(schema, table)
		return checkpoint.Topic{Name: name, ID: catalog.ID(name)}
	}
}

func (s *session) routingInput() connector.RouterInput {
	o := s.o.Router
	o.Database = s.facts.Database.Name
	if s.columns.Options != nil {
		o.Columns = s.columns.Options
	}
	return connector.RouterInput{
		Options: o, Topics: s.catalog, Lookup: s.lookup, Checkpoint: s.facts.Checkpoint, Lineage: s.surveyor.Lineage(),
		Mappings: s.mappings(),
	}
}

// trialRouters returns a function that creates routers for inspecting tables.
func (s *session) trialRouters() func() (*router.Router, error) {
	in, outboxes := s.routingInput(), s.outboxes
	if s.o.EventsWait {
		in.Options.OnFailedEvent = func(e extras.FailedEvent) error { return undelivered.SkipOrWait(e) }
	}
	return func() (*router.Router, error) {
		r, err := connector.NewStaticRouter(in)
		if err != nil {
			return nil, err
		}
		r.Outboxes(outboxes)
		return r, nil
	}
}

// auditLag is the lag in seconds above which the audit pauses. An idle stream lags by up to Intervals.Idle.
const auditLag = 5

func (s *session) auditOptions() audit.Options {
	o, status := s.o.Audit, s.status
	o.Enabled = o.Enabled && !s.o.UntilCaughtUp && !s.o.Snapshot.Only // it would not finish, but delay the end
	o.Interval, o.Board, o.Logger = 2*s.o.Intervals.Catalog, s.tables.Audit, s.log
	o.Lagging = func() bool { return status.stall.Took() > 0 || status.current().LagSeconds > auditLag }
	return o
}

// newSweepWorkers returns the goroutines that read topics for sweeps. Their results go to the loop.
func newSweepWorkers(ctx context.Context, to inbox) *sweep.Workers {
	return sweep.NewWorkers(ctx, func(ctx context.Context, finish func()) {
		to.send(ctx, update{tables: capture.Update{Swept: finish}})
	})
}

func (s *session) sweepOptions(workers *sweep.Workers) sweep.Options {
	o := sweep.Options{
		Format: sweep.Format{Router: s.o.Router}, Run: workers.Run, Limits: sweep.DefaultLimits(), Logger: s.log,
	}
	o.Format.Router.Database, o.Topics = s.facts.Database.Name, fold.NewReader(s.admin, o.Limits.Memory)
	o.Format.Router.OthersWrite = s.othersWrite()
	o.Format.Producers, o.Format.KeyPartitions = s.store.Producers, s.catalog.KeyPartitions
	o.TopicIDs = s.catalog.CurrentIDs
	if client, ok := s.o.Router.Encoding.Registry.(*registry.Client); ok {
		o.Format.Decode = client.Decode
	}
	return o
}

// othersWrite returns the function for router.Options.OthersWrite. It works during a stop, which may route a truncate.
func (s *session) othersWrite() func(topic, table string) (bool, error) {
	ask := ownership.OthersWrite(context.Background(), s.store, s.facts.Database)
	return func(topic, table string) (bool, error) {
		others, err := ask(topic, table)
		return others, onKafka(err)
	}
}

// writers returns the function for survey.Input.Writers. It is nil in a dry run without Kafka.
func (s *session) writers() func(context.Context, func(string) bool) (map[string][]ownership.Writer, error) {
	store, db := s.store, s.facts.Database
	if store == nil {
		return nil
	}
	return func(ctx context.Context, wanted func(topic string) bool) (map[string][]ownership.Writer, error) {
		return ownership.FindWriters(ctx, store, db, wanted)
	}
}
