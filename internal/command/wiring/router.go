package wiring

import (
	"regexp"
	"slices"
	"strings"

	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/internal/base/extras"
	"github.com/walrelay/walrelay/internal/command/credentials"
	"github.com/walrelay/walrelay/internal/config"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/router/format"
	"github.com/walrelay/walrelay/router/outbox"
	"github.com/walrelay/walrelay/router/registry"
	"github.com/walrelay/walrelay/router/schema"
)

// routerOptions returns what decides about records, apart from shared topics and the encoding.
func routerOptions(c config.Config, tableTopic topicFunc, log zerolog.Logger) router.Options {
	prefix := func(t string) string { return strings.ReplaceAll(t, "{prefix}", c.Topics.Prefix) }
	ro := router.Options{
		Name:            c.Name,
		Tables:          c.Source.Indexed(config.Source.Capture),
		Messages:        c.Source.Messages.Match,
		Keys:            c.Source.Keys,
		Skip:            SkippedOps(c.Source.Skip),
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

		Version:         c.Format.Version,
		ContextPrefix:   c.Source.ContextPrefix,
		ChangedColumns:  c.Format.ChangedColumns,
		Trim:            c.Format.Oversize == config.OversizeTrim,
		WithholdSecrets: c.Source.Secrets == config.SecretsWithhold,
		Unlisted:        c.Source.UnlistedTables(),
		WholeRows:       c.Topics.CompactAfter > 0,
		AddedValues:     schema.Format(c.Format.Value) != schema.JSONSchema, // an existing subject may reject the field
		SkipsMarked:     c.SkipsMarked(),

		Overrides: func(schema, table string) extras.Table { return c.Topics.Override(schema + "." + table).Extras() },
		Notices: router.NoticeOptions{
			SchemaChanges: prefix(c.Topics.SchemaChanges), Transactions: prefix(c.Topics.Transactions),
			Heartbeat: prefix(c.Topics.Heartbeat), HeartbeatInterval: c.Topics.HeartbeatInterval.Std(),
		},
	}
	if c.DeadLetter.OnError != config.OnErrorStop {
		ro.DeadLetterOn = c.DeadLetter.On
	}
	ro.OnDeadLetter = newDeadLetterLog(log).add // a skipped event is a dead letter even with on-error: stop
	ro.Toast = router.ToastOptions{Lookup: c.Source.TOAST == config.TOASTLookup, Memory: int(c.Source.TOASTMemory)}
	if c.Format.TOAST == config.TOASTMarker || c.Source.TOAST == config.TOASTMarker {
		ro.ToastMarker = &c.Format.TOASTMarker
	}
	if c.Format.Types == config.TypesDebezium {
		ro.Debezium = debeziumOptions(c.Format.Debezium)
	}
	for _, o := range c.Outbox {
		ro.Outbox = append(ro.Outbox, outboxOptions(o, c.Format))
	}
	return ro
}

func debeziumOptions(d config.Debezium) *router.DebeziumOptions {
	return &router.DebeziumOptions{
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

func outboxOptions(o config.Outbox, f config.Format) outbox.Options {
	namespace, table, _ := strings.Cut(o.Table, ".")
	keyIsText := f.EncodesEventKeys() && !o.Raw
	return outbox.Options{
		Schema: namespace, Table: table, Prefix: o.Prefix, Topic: o.Topic, Key: o.Key,
		Columns: o.Columns, Headers: o.Headers, HeadersFrom: o.HeadersFrom, NullPayload: o.NullPayload,
		Partition: o.Partition, Format: o.Format, CloudEvents: o.CloudEvents, Envelope: o.Envelope,
		JSONStrings: o.JSONStrings, JSONKey: o.JSONKey, Raw: o.Raw, Route: outbox.RouteOptions(o.Route),
		Published: outbox.Published(o.Published), Decode: o.Decode, Where: o.Where,
		HeaderNames: o.HeaderNames, HeaderValues: o.HeaderValues, EventRouter: o.EventRouter,
		BinaryKey: o.BinaryKey && !keyIsText, BinaryKeyImplied: o.BinaryKeyImplied,
	}
}

// setEncoding applies format.key, format.value and format.schema-registry.
func setEncoding(o *router.Options, f config.Format, creds *credentials.Provider, log zerolog.Logger) {
	o.Encoding = router.Encoding{Key: schema.Format(f.Key), Value: schema.Format(f.Value), Subject: f.Registry.Subject}
	o.Encoding.Connect = f.KafkaConnect == config.ConnectAlways
	o.Encoding.ConnectAuto = f.KafkaConnect == config.ConnectAuto
	if !f.UsesRegistry() {
		return
	}
	options := registry.Options{
		URL: f.Registry.URL, Compatibility: f.Registry.Level(), Credentials: creds.Registry,
		Logger: log.With().Str("component", "registry").Logger(),
	}
	if f.Registry.Kind == config.RegistryGlue {
		options.Glue = &registry.Glue{Region: f.Registry.Region, Registry: f.Registry.Registry, Keys: creds.Glue}
	}
	o.Encoding.Registry = registry.New(options)
	if f.Registry.OnIncompatible == config.OnErrorDeadLetter {
		o.DeadLetterOn = append(slices.Clip(o.DeadLetterOn), router.ReasonIncompatible)
	}
	if v := o.Encoding.Value; v == schema.Avro || v == schema.Protobuf {
		o.ToastMarker = &f.TOASTMarker // an omitted column would read as NULL
	}
}

// RegistryOf returns the client of the schema registry, or nil if none is used.
func RegistryOf(o router.Options) *registry.Client {
	client, _ := o.Encoding.Registry.(*registry.Client)
	return client
}

// anyOf joins valid regular expressions as Debezium applies them: to the whole text, in any case. It returns nil for
// none.
func anyOf(expressions []string) *regexp.Regexp {
	if len(expressions) == 0 {
		return nil
	}
	return regexp.MustCompile("(?i)^(?:(?:" + strings.Join(expressions, ")|(?:") + "))$")
}

// SkippedOps returns the operations that source.skip names.
func SkippedOps(names []string) (ops []replication.Op) {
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
