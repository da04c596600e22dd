package relay

import (
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/outbox/undelivered"
	"github.com/walrelay/walrelay/internal/recovery"
	"github.com/walrelay/walrelay/internal/relay/anchor"
	"github.com/walrelay/walrelay/internal/tables/audit"
	"github.com/walrelay/walrelay/internal/tables/repair"
	"github.com/walrelay/walrelay/internal/tables/survey"
	"github.com/walrelay/walrelay/replication"
)

// Options configures a Relay.
type Options struct {
	connector.Spec

	Entries []survey.Entry // table names and patterns in the configuration
	// FormerTopic, if not nil, returns the topic name that older releases gave a table.
	FormerTopic func(schema, table string) string
	Takeover    bool // terminate the walsender that holds the slot, once
	// Rewind, if not nil, moves the checkpoint back. It runs once, before anything else.
	Rewind func(ctx context.Context) error

	// Recovery, if not nil, decides about a refused start. RecoversSlot is source.on-lost-slot: recover.
	Recovery     *recovery.Options
	RecoversSlot bool

	// Compare, if not nil, finds the rows that a repair must send. Background, if not nil, lets that outlive a session.
	Compare    audit.Compare
	Background *repair.Background
	// Audit needs no Interval, Lagging, Board and Logger.
	Audit audit.Options

	// SearchLetters finds the events that are dead letters, for an operator's request.
	SearchLetters undelivered.Search

	Anchor anchor.Retention
	// MessagePrefixes are the globs of captured messages. If there are none, the message topic is not created.
	MessagePrefixes []string

	SignalTable    string            // source.signal-table
	HeartbeatQuery string            // source.heartbeat-query
	Identities     map[string]string // source.replica-identity

	// Hold is how long the stream waits for a captured table's passing problem before the table is set aside.
	Hold time.Duration
	// SetAsideIncompatible makes a schema that the registry rejects such a problem, instead of an error.
	SetAsideIncompatible bool

	// DefaultLimits means that the file does not set Limits. batchSizer may then exceed them.
	DefaultLimits bool

	MaxDelay    time.Duration
	StopTimeout time.Duration

	// UntilCaughtUp ends Run once everything committed before its start is in Kafka.
	UntilCaughtUp bool
	// ExitOnFenced ends Run when another instance takes over, instead of standing by.
	ExitOnFenced bool

	Intervals Intervals

	Logger     zerolog.Logger
	Registerer prometheus.Registerer
	Series     *TableSeries // learns which tables are gone; may be nil
}

// Survey returns the options for a survey of the configured tables.
func (o Options) Survey() survey.Options {
	return survey.Options{
		Publications: o.Publications, Existing: o.Existing, Entries: o.Entries, Router: o.Router,
		Snapshot: o.Snapshot, After: o.After, FormerTopic: o.FormerTopic, Logger: o.Logger,
		Lineage: o.Lineage(),
	}
}

func (o Options) openStream(ctx context.Context) (*replication.Stream, error) {
	cfg, err := o.WalsenderConfig()
	if err != nil {
		return nil, err
	}
	return replication.Open(ctx, cfg)
}
