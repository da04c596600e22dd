package wiring

import (
	"slices"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/internal/command/credentials"
	"github.com/walrelay/walrelay/internal/config"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/recovery"
	"github.com/walrelay/walrelay/internal/relay"
	"github.com/walrelay/walrelay/internal/relay/anchor"
	"github.com/walrelay/walrelay/internal/relay/polling"
	"github.com/walrelay/walrelay/internal/tables/audit"
	"github.com/walrelay/walrelay/internal/tables/membership"
	"github.com/walrelay/walrelay/internal/tables/verify"
	"github.com/walrelay/walrelay/router"
)

// Relay returns the options of the stream, or of a dry run of its start.
func Relay(c config.Config, log zerolog.Logger, reg prometheus.Registerer) (relay.Options, error) {
	return RelayWith(credentials.New(c, log), c, log, reg)
}

// RelayWith is Relay with credentials that the caller shares or renews.
func RelayWith(
	creds *credentials.Provider, c config.Config, log zerolog.Logger, reg prometheus.Registerer,
) (relay.Options, error) {
	spec, err := SpecWith(creds, c, log)
	if err != nil {
		return relay.Options{}, err
	}
	formerTopic, err := routedTopicNames(c, "", router.PlainTableTopics)
	if err != nil {
		return relay.Options{}, err
	}
	return relay.Options{
		Spec:        spec,
		Entries:     tableEntries(c),
		FormerTopic: connector.ByRoot(spec.Families, formerTopic),
		Anchor: anchor.Retention{
			WAL: int64(c.Replay.RetainWAL), Time: c.Replay.RetainTime.Std(),
			MaxRetained: int64(c.Source.MaxRetainedWAL),
		},
		MessagePrefixes: c.Source.Messages,
		DefaultLimits:   !c.BatchSet,
		MaxDelay:        c.Batch.MaxDelay.Std(),
		StopTimeout:     c.StopTimeout.Std(),
		ExitOnFenced:    c.OnFenced == config.OnFencedExit,
		Logger:          log.With().Str("component", "relay").Logger(),
		Registerer:      reg,

		SignalTable:          c.Source.SignalTable,
		HeartbeatQuery:       c.Source.HeartbeatQuery,
		Identities:           c.Source.ReplicaIdentity,
		Hold:                 c.Source.Hold.Std(),
		SetAsideIncompatible: c.Format.Registry.OnIncompatible == config.OnIncompatibleSetAside,
	}, nil
}

// AddComparisons lets a running connector compare tables with their topics, for repairs and the audit.
func AddComparisons(o *relay.Options, c config.Config) {
	comparison := Comparison(o.Spec, zerolog.Nop()) // the connector logs the results
	if membership.CanCompare(o.Router) {
		o.Compare = comparison.Audit
	}
	o.Audit = audit.Options{
		Enabled: c.Audit.Enabled, Budget: c.Audit.Budget.Fraction(), Repair: c.Audit.Repair,
		RepairLimit: int64(c.Audit.RepairLimit), Compare: comparison.Audit, Period: c.Audit.Interval.Std(),
		Limit: int64(c.Snapshot.RereadLimit),
	}
	o.SearchLetters = comparison.SearchLetters
	o.Recovery, o.RecoversSlot = new(Recovery(c, o.Spec, o.Logger)), c.Source.OnLostSlot == config.OnLostSlotRecover
}

// Recovery returns the options for moving a connector's checkpoint and slot.
func Recovery(c config.Config, spec connector.Spec, log zerolog.Logger) recovery.Options {
	o := recovery.Options{Spec: spec, Comparison: Comparison(spec, zerolog.Nop()), Logger: log}
	for _, entry := range c.Outbox {
		if entry.Prefix != "" {
			o.Comparison.Messages = append(o.Comparison.Messages, entry.Prefix)
		}
	}
	o.Messages = slices.Concat(o.Comparison.Messages, c.Source.Messages)
	return o
}

// Comparison is what verify and the running connector need to compare tables with their topics.
func Comparison(o connector.Spec, log zerolog.Logger) verify.Options {
	return verify.Options{
		Spec:     o,
		Registry: RegistryOf(o.Router),
		Format: verify.Format{
			Bare: o.Router.Unwrapped, Schemas: o.Router.Debezium != nil && o.Router.Debezium.Schemas,
			Added: o.Router.AddedNames(),
		},
		Logger: log.With().Str("component", "verify").Logger(),
	}
}

// Polling builds the polling options, reusing those shared with the relay.
func Polling(c config.Config, o relay.Options, log zerolog.Logger) polling.Options {
	p := polling.Options{
		Spec:          o.Spec,
		Interval:      c.Source.PollInterval.Std(),
		WatchInterval: o.Intervals.Catalog,
		StopTimeout:   o.StopTimeout,
		UntilCaughtUp: o.UntilCaughtUp,
		Logger:        log.With().Str("component", "polling").Logger(),
		Registerer:    o.Registerer,
	}
	for i, entry := range o.Router.Outbox {
		p.Outbox = append(p.Outbox, polling.Outbox{
			Schema: entry.Schema, Table: entry.Table, Delete: c.Outbox[i].After == config.AfterDelete,
		})
	}
	return p
}
