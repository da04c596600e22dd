// Package wiring turns the configuration into the options of each package. It knows neither flags nor output.
package wiring

import (
	"slices"
	"strconv"

	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/internal/command/credentials"
	"github.com/walrelay/walrelay/internal/config"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/snapshot"
)

// Spec returns what the connector and all commands need. Its error is a *connector.UsageError.
func Spec(c config.Config, log zerolog.Logger) (connector.Spec, error) {
	return SpecWith(credentials.New(c, log), c, log)
}

// SpecWith is Spec with credentials that the caller shares or renews.
func SpecWith(creds *credentials.Provider, c config.Config, log zerolog.Logger) (connector.Spec, error) {
	client, err := kafkaOptions(c.Kafka, creds, log)
	if err != nil {
		return connector.Spec{}, &connector.UsageError{Err: err}
	}
	tableTopic, topics, err := tableTopics(c, "")
	if err != nil {
		return connector.Spec{}, &connector.UsageError{Err: err}
	}
	ro := routerOptions(c, tableTopic, log)
	if ro.Sharing, err = tableSharing(c, tableTopic); err != nil {
		return connector.Spec{}, &connector.UsageError{Err: err}
	}
	setEncoding(&ro, c.Format, creds, log)
	spec := connector.Spec{
		DSN:         c.Source.DSN.Reveal(),
		ConnOptions: creds.Postgres(),
		Connections: postgres.NewQueue(),
		AllowPooler: c.Source.Mode == config.ModePolling,
		AppName:     "walrelay_" + c.Name,
		Slot:        c.Source.Slot,
		DefaultSlot: defaultSlot(c.Name),
		Accept:      c.Accept,
		Publications: replication.PlanOptions{
			Publication:    c.Source.Publication,
			Match:          c.Source.Indexed(config.Source.Capture),
			KeylessInserts: c.Source.Keyless == config.KeylessInserts,
			Rows:           c.Source.Rows,
			Owner:          replication.Owner{Connector: c.Name, Slot: c.Source.Slot},
		},
		Existing: c.Source.PublicationMode == config.PublicationExisting,
		Explicit: c.Source.Indexed(config.Source.Explicit), ExcludedNames: excludedNames(c),
		Kafka: client,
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
		Router:   ro,
		Snapshot: snapshotOptions(c),
		Limits:   batchLimits(c.Batch),
		Buffer:   readAhead(c.Batch),

		EventsWait:        c.DeadLetter.Events == config.EventsWait,
		SendsMarked:       c.SendsMarked(),
		DroppedPartitions: c.Source.DroppedPartitions,

		SpoolLimit:     int64(c.Source.SpoolLimit),
		CatchUpReaders: c.Source.CatchUp.Readers,
	}
	addOutboxTables(&spec, c)
	if c.Source.Children == config.ChildrenFollow {
		spec.FollowChildren()
	}
	return spec, nil
}

func snapshotOptions(c config.Config) snapshot.PlanOptions {
	return snapshot.PlanOptions{
		Never:       c.Snapshot.Mode == config.SnapshotNever,
		Only:        c.Snapshot.Mode == config.SnapshotOnly,
		Exclude:     c.Snapshot.Exclude.Indexed(config.Globs.Match),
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
	}
}

// addOutboxTables sets how the outbox tables are published, read and marked.
func addOutboxTables(spec *connector.Spec, c config.Config) {
	spec.Snapshot.Outbox, spec.After = map[string]string{}, map[string]string{}
	marks := slices.ContainsFunc(c.Outbox, func(o config.Outbox) bool { return o.After != config.AfterKeep })
	for _, o := range c.Outbox {
		if o.Table == "" {
			continue
		}
		spec.Snapshot.Outbox[o.Table] = o.Backlog()
		if marks { // keep is listed too, because it may be the exception from a pattern
			spec.After[o.Table] = o.After
		}
		spec.Publications.Outbox = append(spec.Publications.Outbox, o.Table)
	}
}

// defaultSlot returns the default slot name of a connector.
func defaultSlot(name string) string {
	c := config.Config{Name: name}
	c.FillNames()
	return c.Source.Slot
}

// readAhead returns the part of batch.max-bytes reserved for the stream's queue. The queue, the current batch and
// the batch in flight then stay within twice max-bytes, except while a lookup waits for its proof.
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
