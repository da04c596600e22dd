package connector

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/router/lineage"
	"github.com/walrelay/walrelay/snapshot"
)

// Spec describes one connector: its servers, its objects on them, and its records.
type Spec struct {
	DSN         string
	AppName     string // application_name of all connections
	ConnOptions []replication.ConnOption
	Connections *postgres.Queue // shared by all copies of the Spec; may be nil
	AllowPooler bool            // DSN may lead through a pooler; see postgres.ThroughPooler

	Slot         string
	DefaultSlot  string // the slot's name if source.slot is not set
	Publications replication.PlanOptions
	Existing     bool // publication-mode: existing
	// Explicit reports whether source.tables excludes a table, or lists its exact name.
	Explicit func(schema, table string) bool
	// ExcludedNames lists the tables that source.tables excludes without a pattern.
	ExcludedNames []string
	Families      *lineage.Families // see FollowChildren

	Kafka      kafka.ClientOptions
	Producer   kafka.ProducerOptions
	Topics     kafka.TopicSpec
	Checkpoint kafka.StoreOptions

	Router   router.Options
	Snapshot snapshot.PlanOptions
	After    AfterPolicies // what happens to delivered outbox rows
	Limits   router.Limits
	Buffer   int64 // bytes read ahead of the batch

	EventsWait        bool              // dead-letter.events: wait
	SendsMarked       map[string]bool   // by outbox entry: marked-inserts: send
	DroppedPartitions map[string]string // source.dropped-partitions

	Accept problem.Accept
	Risks  RiskWatch // may be nil
	// HideValues keeps the values of rows out of the status, because anybody may read it.
	HideValues bool

	SpoolLimit     int64 // source.spool-limit
	CatchUpReaders int   // source.catch-up.readers
}

// RiskWatch finds the risks that a connector does not meet by itself, such as a setting of a server.
type RiskWatch interface {
	// Run runs beside a session that delivers, and returns when ctx ends.
	Run(ctx context.Context, client *kafka.Client, inUse *kafka.Topics)
	Problems() []problem.Problem
}

// WatchRisks runs s.Risks, if there is one.
func (s Spec) WatchRisks(ctx context.Context, client *kafka.Client, inUse *kafka.Topics) {
	if s.Risks != nil {
		s.Risks.Run(ctx, client, inUse)
	}
}

// WithRisks returns list and the findings of s.Risks, as the status shows them under s.Accept and s.HideValues.
func (s Spec) WithRisks(list []problem.Problem) []problem.Problem {
	if s.Risks != nil {
		list = slices.Concat(list, s.Risks.Problems())
	}
	if s.HideValues {
		list = withoutValues(list)
	}
	return s.Accept.Apply(list)
}

// Connect is the replication.Connector of the server with the slot.
func (s Spec) Connect(ctx context.Context, more ...replication.ConnOption) (*replication.Conn, error) {
	open := replication.NewConnector(s.DSN, s.AppName, slices.Concat(s.ConnOptions, more)...)
	conn, err := s.Connections.Open(ctx, func() (*replication.Conn, error) { return open(ctx) })
	if !s.AllowPooler || !errors.Is(err, replication.ErrPooler) {
		return conn, err
	}
	if conn, err = open(ctx, postgres.ThroughPooler); errors.Is(err, replication.ErrPooler) {
		err = fmt.Errorf("%w; or remove that parameter from source.dsn and PGOPTIONS", err)
	}
	return conn, err
}

// ConnectPrimary is the replication.Connector of the server on which tables are read and outbox rows are marked. It
// differs from Connect only if the connector streams from a standby.
func (s Spec) ConnectPrimary(ctx context.Context, more ...replication.ConnOption) (*replication.Conn, error) {
	if s.Snapshot.PrimaryDSN == "" {
		return s.Connect(ctx, more...)
	}
	open := replication.NewPrimaryConnector(s.Snapshot.PrimaryDSN, s.DSN, s.AppName, s.ConnOptions...)
	return s.Connections.Open(ctx, func() (*replication.Conn, error) { return open(ctx, more...) })
}

// Replica returns the replication.Connector of snapshot.dsn, or nil if that is not set.
func (s Spec) Replica() replication.Connector {
	if s.Snapshot.ReplicaDSN == "" {
		return nil
	}
	return func(ctx context.Context, more ...replication.ConnOption) (*replication.Conn, error) {
		conn, err := replication.Connect(ctx, s.Snapshot.ReplicaDSN, s.AppName, slices.Concat(s.ConnOptions, more)...)
		if err != nil {
			return nil, replicaError{err}
		}
		return conn, nil
	}
}

// replicaError is a failed connection whose advice names snapshot.dsn.
type replicaError struct{ err error }

func (e replicaError) Error() string {
	return "snapshot.dsn: " + strings.ReplaceAll(e.err.Error(), "source.dsn", "snapshot.dsn")
}

func (e replicaError) Unwrap() error { return e.err }

// WalsenderConfig configures a replication connection to the server with the slot.
func (s Spec) WalsenderConfig() (*pgconn.Config, error) {
	return replication.WalsenderConfig(s.DSN, s.AppName, s.ConnOptions...)
}

// ReadSource describes the database of conn, which must come from Connect.
func (s Spec) ReadSource(ctx context.Context, conn *replication.Conn) (replication.Database, error) {
	cfg, err := s.WalsenderConfig()
	if err != nil {
		return replication.Database{}, err
	}
	return replication.ReadSource(ctx, conn, cfg)
}

// PublicationNames returns the publications that the connector streams from. The configured one is first.
func (s Spec) PublicationNames() []string {
	if s.Existing {
		return []string{s.Publications.Publication}
	}
	return s.ManagedNames()
}

// ManagedNames returns the publications that the connector has with publication-mode: managed.
func (s Spec) ManagedNames() []string {
	name := s.Publications.Publication
	return []string{name, name + replication.InsertSuffix}
}

// Lineage returns the settings that pass from a table to its partitions, later names and copies.
func (s Spec) Lineage() lineage.Rules {
	r := lineage.Rules{
		Match: s.Router.Tables, Explicit: s.Explicit, ExcludedNames: s.ExcludedNames,
		Hidden: slices.Collect(maps.Keys(s.Router.Columns)), Filtered: slices.Sorted(maps.Keys(s.Publications.Rows)),
		Outboxes: s.Publications.Outbox, Topic: s.Router.TableTopic, Families: s.Families,
		WithholdSecrets: s.Router.WithholdSecrets, Self: s.Publications.Owner,
	}
	columns := s.Router.Columns
	r.Hiding = slices.DeleteFunc(slices.Clone(r.Hidden), func(entry string) bool {
		return len(columns[entry].Exclude)+len(columns[entry].Masks) == 0
	})
	r.Wants = func(entry string) []string {
		o := columns[entry]
		return slices.DeleteFunc(slices.AppendSeq(slices.Clone(o.Exclude), maps.Keys(o.Masks)), func(name string) bool {
			return slices.Contains(o.Gone, name)
		})
	}
	r.Hides = func(table, column string) bool {
		return slices.ContainsFunc(glob.All(columns, table), func(o router.ColumnOptions) bool { return o.Hides(column) })
	}
	if s.Existing {
		r.Publication = s.Publications.Publication
	}
	return r
}

// UsageError is a mistake in a command's flags. A problem in the database or Kafka is a *checkpoint.Refusal instead.
type UsageError struct{ Err error }

// Usagef returns a *UsageError with a message as from fmt.Errorf.
func Usagef(format string, args ...any) error { return &UsageError{fmt.Errorf(format, args...)} }

// Error implements error.
func (e *UsageError) Error() string { return e.Err.Error() }

func (e *UsageError) Unwrap() error { return e.Err }
