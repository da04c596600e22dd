package relay

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/extras"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/connector/topicwatch"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/internal/outbox"
	"github.com/walrelay/walrelay/internal/outbox/undelivered"
	"github.com/walrelay/walrelay/internal/tables/capture"
	"github.com/walrelay/walrelay/internal/tables/survey"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
	events "github.com/walrelay/walrelay/router/outbox"
	"github.com/walrelay/walrelay/snapshot"
)

// The functions in this file copy what the session knows so far into values for other components. Later steps of the
// start learn more, so each step builds these values again.

func (s *session) surveyInput() survey.Input {
	return survey.Input{
		Conn: s.conn, Role: s.facts.Database.Role.Name, Checkpoint: s.facts.Checkpoint,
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
