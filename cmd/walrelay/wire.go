package main

import (
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/internal/config"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/connector/credentials"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/internal/pgsession"
	"github.com/walrelay/walrelay/internal/polling"
	"github.com/walrelay/walrelay/internal/relay"
	"github.com/walrelay/walrelay/internal/relay/anchor"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/router/format"
	"github.com/walrelay/walrelay/router/outbox"
	"github.com/walrelay/walrelay/snapshot/plan"
)

// newSpec turns the configuration into the options of each package. It is the only place that depends on all of them.
func newSpec(c config.Config, log zerolog.Logger) (connector.Spec, error) {
	return newSpecWith(credentials.New(c, log), c, log)
}

func newSpecWith(creds *credentials.Provider, c config.Config, log zerolog.Logger) (connector.Spec, error) {
	client, err := kafkaOptions(c.Kafka, creds, log)
	if err != nil {
		return connector.Spec{}, &exitError{exitUsage, err}
	}
	tableTopic, topics, err := tableTopics(c, "")
	if err != nil {
		return connector.Spec{}, &exitError{exitUsage, err}
	}
	prefix := func(t string) string { return strings.ReplaceAll(t, "{prefix}", c.Topics.Prefix) }
	ro := router.Options{
		Name:            c.Name,
		Tables:          c.Source.Capture,
		Messages:        c.Source.Messages.Match,
		Extras:          c.Extras(),
		Keys:            c.Source.Keys,
		Skip:            skippedOps(c.Source.Skip),
		SkipUnchanged:   ignoredColumns(c.Source.SkipUnchanged),
		Columns:         columnOptions(c.Source.Columns),
		TableTopic:      tableTopic,
		MessageTopic:    prefix(c.Topics.Message),
		Prefix:          c.Topics.Prefix,
		Tombstones:      c.Format.Tombstones,
		Unwrapped:       !c.Format.Envelope,
		DeletedField:    c.Format.Deletes != config.DeletesTombstone,
		RewriteDeletes:  c.Format.Deletes == config.DeletesRewrite,
		AddFields:       addedFields(c.Format.AddFields, c.Format.AddFieldsPrefix),
		AddHeaders:      addedFields(c.Format.AddHeaders, c.Format.AddHeadersPrefix),
		DeadLetterTopic: prefix(c.DeadLetter.Topic),
		CheckpointTopic: c.Kafka.CheckpointTopic,
		Notices: router.NoticeOptions{
			SchemaChanges: prefix(c.Topics.SchemaChanges), Transactions: prefix(c.Topics.Transactions),
			Heartbeat: prefix(c.Topics.Heartbeat), HeartbeatInterval: c.Topics.HeartbeatInterval.Std(),
		},
	}
	if ro.Sharing, err = tableSharing(c, tableTopic); err != nil {
		return connector.Spec{}, &exitError{exitUsage, err}
	}
	if c.DeadLetter.OnError != config.OnErrorStop {
		ro.DeadLetterOn = c.DeadLetter.On
	}
	ro.OnDeadLetter = newDeadLetterLog(log).add // a skipped event is a dead letter even with on-error: stop
	ro.Toast = router.ToastOptions{Lookup: c.Source.TOAST == config.TOASTLookup, Memory: int(c.Source.TOASTMemory)}
	if c.Format.TOAST == config.TOASTMarker || c.Source.TOAST == config.TOASTMarker {
		ro.ToastMarker = &c.Format.TOASTMarker
	}
	if d := c.Format.Debezium; c.Format.Types == config.TypesDebezium {
		ro.Debezium = &router.DebeziumOptions{
			Debezium: format.Debezium{
				Decimal: d.DecimalHandling, Time: d.TimePrecision, Interval: d.IntervalHandling,
				Binary: d.BinaryHandling,
				Hstore: d.HstoreHandling, Unavailable: d.Placeholder,
			},
			Schemas: d.SchemasEnable, ContextHeaders: d.ContextHeaders, Transactions: d.TransactionMetadata,
			PropagateColumns: anyOf(d.PropagateColumns), PropagateTypes: anyOf(d.PropagateTypes),
			Truncates: map[string]router.Truncates{
				config.TruncatesNone: router.TruncatesNone, config.TruncatesOrdered: router.TruncatesOrdered,
				config.TruncatesPerPartition: router.TruncatesPerPartition,
			}[d.Truncates],
		}
	}
	setEncoding(&ro, c.Format, creds, log)
	publications := replication.PlanOptions{
		Publication:    c.Source.Publication,
		Match:          c.Source.Capture,
		KeylessInserts: c.Source.Keyless == config.KeylessInserts,
		Rows:           c.Source.Rows,
		Owner:          replication.Owner{Connector: c.Name, Slot: c.Source.Slot},
	}
	backlogs, after := map[string]string{}, map[string]string{}
	marks := slices.ContainsFunc(c.Outbox, func(o config.Outbox) bool { return o.After != config.AfterKeep })
	for _, o := range c.Outbox {
		schema, table, _ := strings.Cut(o.Table, ".")
		keyIsText := c.Format.EncodesEventKeys() && !o.Raw
		ro.Outbox = append(ro.Outbox, router.OutboxOptions{
			Schema: schema, Table: table, Prefix: o.Prefix, Topic: o.Topic, Key: o.Key,
			Columns: o.Columns, Headers: o.Headers, HeadersFrom: o.HeadersFrom, NullPayload: o.NullPayload,
			Partition: o.Partition, Format: o.Format, CloudEvents: o.CloudEvents, Envelope: o.Envelope,
			JSONStrings: o.JSONStrings, JSONKey: o.JSONKey, Raw: o.Raw, Route: router.RouteOptions(o.Route),
			Published: outbox.Published(o.Published), Decode: o.Decode, Where: o.Where,
			HeaderNames: o.HeaderNames, HeaderValues: o.HeaderValues, EventRouter: o.EventRouter,
			BinaryKey: o.BinaryKey && !keyIsText,
		})
		if o.Table == "" {
			continue
		}
		backlogs[o.Table] = o.Backlog()
		if marks { // keep is listed too, because it may be the exception from a pattern
			after[o.Table] = o.After
		}
		publications.Outbox = append(publications.Outbox, o.Table)
	}
	spec := connector.Spec{
		DSN:          c.Source.DSN.Reveal(),
		ConnOptions:  creds.Postgres(),
		Connections:  pgsession.NewQueue(),
		AllowPooler:  c.Source.Mode == config.ModePolling,
		AppName:      "walrelay_" + c.Name,
		Slot:         c.Source.Slot,
		DefaultSlot:  defaultSlot(c.Name),
		Publications: publications,
		Existing:     c.Source.PublicationMode == config.PublicationExisting,
		Explicit:     c.Source.Explicit,
		Kafka:        client,
		Producer: kafka.ProducerOptions{
			Client:             client,
			TransactionalID:    c.Kafka.TransactionalID,
			TransactionTimeout: c.Kafka.TransactionTimeout.Std(),
			Compression:        kafka.Compression(c.Kafka.Compression),
			CheckpointTopic:    c.Kafka.CheckpointTopic,
			MaxRecords:         c.Batch.MaxRecords,
			Logger:             log.With().Str("component", "producer").Logger(),
		},
		Topics: topics,
		Checkpoint: kafka.StoreOptions{
			Topic:             c.Kafka.CheckpointTopic,
			ReplicationFactor: int16(c.Topics.ReplicationFactor),
			MinInsyncReplicas: minInsync(c.Topics.Config),
		},
		Router: ro,
		Snapshot: plan.Options{
			Never:       c.Snapshot.Mode == config.SnapshotNever,
			Only:        c.Snapshot.Mode == config.SnapshotOnly,
			Exclude:     c.Snapshot.Exclude.Match,
			Rows:        c.Snapshot.ChunkRows,
			Bytes:       int64(c.Snapshot.ChunkBytes),
			Readers:     c.Snapshot.Readers,
			Order:       c.Snapshot.Order,
			MaxRate:     c.Snapshot.MaxRate,
			Prioritized: c.Snapshot.Priority == config.PrioritySnapshot,
			RereadLimit: int64(c.Snapshot.RereadLimit), DeleteLimit: int64(c.Snapshot.DeleteLimit),
			Conditions: c.Snapshot.Rows,
			PrimaryDSN: c.Source.PrimaryDSN.Reveal(),
			ReplicaDSN: c.Snapshot.DSN.Reveal(),
			Outbox:     backlogs,
		},
		After:  after,
		Limits: batchLimits(c.Batch),
		Buffer: readAhead(c.Batch),

		EventsWait:        c.DeadLetter.Events == config.EventsWait,
		DroppedPartitions: c.Source.DroppedPartitions,
		IgnoresDetached:   c.Source.DetachedPartitions == config.DetachedIgnore,

		SpoolLimit:     int64(c.Source.SpoolLimit),
		CatchUpReaders: c.Source.CatchUp.Readers,
	}
	if c.Source.Children == config.ChildrenFollow {
		spec.FollowChildren()
	}
	return spec, nil
}

// loggedSpec is newSpec for a command that logs to stderr.
func (a *app) loggedSpec(c config.Config) (connector.Spec, zerolog.Logger, error) {
	log, err := newLogger(c, a.stderr)
	if err != nil {
		return connector.Spec{}, log, err
	}
	spec, err := newSpec(c, log)
	return spec, log, err
}

// relayOptions returns the options of the stream, or of a dry run of its start.
func relayOptions(c config.Config, log zerolog.Logger, reg prometheus.Registerer) (relay.Options, error) {
	return relayOptionsWith(credentials.New(c, log), c, log, reg)
}

func relayOptionsWith(
	creds *credentials.Provider, c config.Config, log zerolog.Logger, reg prometheus.Registerer,
) (relay.Options, error) {
	spec, err := newSpecWith(creds, c, log)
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

// anyOf joins valid regular expressions as Debezium applies them: to the whole text, in any case. It returns nil for
// none.
func anyOf(expressions []string) *regexp.Regexp {
	if len(expressions) == 0 {
		return nil
	}
	return regexp.MustCompile("(?i)^(?:(?:" + strings.Join(expressions, ")|(?:") + "))$")
}

func skippedOps(names []string) (ops []replication.Op) {
	byName := map[string]replication.Op{
		"insert": replication.OpCreate, "update": replication.OpUpdate,
		"delete": replication.OpDelete, "truncate": replication.OpTruncate,
	}
	for _, name := range names {
		ops = append(ops, byName[name])
	}
	return ops
}

func addedFields(entries []string, prefix string) (fields []router.AddedField) {
	for _, entry := range entries {
		member, name := config.AddedField(entry, prefix)
		fields = append(fields, router.AddedField{Member: member, Name: name})
	}
	return fields
}

// columnOptions is the only place where a salt is revealed.
func columnOptions(tables map[string]config.Columns) map[string]router.ColumnOptions {
	kinds := map[string]format.MaskKind{
		config.MaskSHA256: format.MaskSHA256, config.MaskHMAC: format.MaskHMAC,
		config.MaskTruncate: format.MaskTruncate,
		config.MaskFixed:    format.MaskFixed, config.MaskNull: format.MaskNull,
	}
	all := map[string]router.ColumnOptions{}
	for table, c := range tables {
		o := router.ColumnOptions{Include: c.Include, Exclude: c.Exclude, Gone: c.Gone, Masks: map[string]format.Mask{}}
		for column, m := range c.Mask {
			o.Masks[column] = format.Mask{
				Kind: kinds[m.Kind], Text: m.Text, Length: m.Length, Salt: []byte(m.Salt.Reveal()),
			}
		}
		all[table] = o
	}
	return all
}

func ignoredColumns(tables map[string]config.Unchanged) map[string][]string {
	all := map[string][]string{}
	for table, u := range tables {
		all[table] = u.Ignore
	}
	return all
}

// pollingOptions builds the polling options, reusing those shared with the relay.
func pollingOptions(c config.Config, f runFlags, o relay.Options, log zerolog.Logger) polling.Options {
	p := polling.Options{
		Spec:          o.Spec,
		Interval:      c.Source.PollInterval.Std(),
		StopTimeout:   o.StopTimeout,
		UntilCaughtUp: f.untilCaughtUp,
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

// readAhead returns the part of batch.max-bytes reserved for the stream's queue. The queue, the current batch and
// the batch in flight then stay within twice max-bytes.
func readAhead(b config.Batch) int64 {
	return min(int64(b.MaxBytes)/8, replication.DefaultBuffer)
}

func batchLimits(b config.Batch) router.Limits {
	return router.Limits{Bytes: int(int64(b.MaxBytes) - readAhead(b)), Records: b.MaxRecords}
}

// minInsync returns min.insync.replicas from the topic settings, or 0. The checkpoint topic uses the same value.
func minInsync(c map[string]string) int {
	n, _ := strconv.Atoi(c["min.insync.replicas"]) // config has checked it, if it is set
	return n
}

func kafkaOptions(k config.Kafka, creds *credentials.Provider, log zerolog.Logger) (kafka.ClientOptions, error) {
	o := kafka.ClientOptions{
		Brokers: k.Brokers, ID: k.ClientID, SASL: creds.SASL(), Logger: log.With().Str("component", "kafka").Logger(),
	}
	var err error
	if k.TLS.Enabled {
		o.ReloadTLS = creds.KafkaTLS
		o.TLS, err = creds.KafkaTLS()
	}
	return o, err
}
