package router

import (
	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/extras"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router/format"
	"github.com/walrelay/walrelay/router/outbox"
)

// Options configures what a Router captures and the format of its records.
type Options struct {
	Name     string // source.name
	Database string // source.db

	// Tables reports whether a table is captured. Outbox tables are always captured.
	Tables func(schema, table string) bool
	// Selection, if not nil, replaces Tables.
	Selection Selection
	// Messages reports whether logical messages with a prefix are captured.
	Messages func(prefix string) bool
	// Skip lists the streamed operations that produce no record. It does not apply to outbox events.
	Skip []replication.Op
	// SkipUnchanged lists, by "schema.table", the tables whose updates produce no record if they change nothing but
	// excluded columns and those listed here. It applies only if the change has the whole old row.
	SkipUnchanged map[string][]string
	// Keys overrides the record key columns, by "schema.table" or a pattern. The most specific entry applies.
	Keys   map[string][]string
	Outbox []outbox.Options
	// Columns lists the masked and excluded columns, by "schema.table" or a pattern. All entries that match apply,
	// to all output, including dead letters and errors.
	Columns map[string]ColumnOptions
	// Bound holds the OIDs and column numbers that the entries of Columns refer to, as far as they are known.
	// The key "" holds checkpoint.Bindings.Retired.
	Bound map[string][]checkpoint.HiddenTable

	// TableTopic returns the topic of a table. The name must have only valid characters.
	TableTopic   func(schema, table string) string
	MessageTopic string
	Prefix       string // {prefix} in an outbox's templates
	// Sharing, if not nil, returns how a table shares its topic with other tables and connectors.
	Sharing extras.SharingFunc
	// OthersWrite, if not nil, reports whether another connector sends other rows to the topic of a "schema.table". It
	// is called before a truncate that would not name its connector. Route returns its error.
	OthersWrite func(topic, table string) (bool, error)
	// TopicPrefix, if set, redirects outbox events away from the live topics. It replaces {prefix} in the topic, or
	// is prepended if there is no {prefix}. The rest of the record is unchanged.
	TopicPrefix string
	// Replay, if set, is the replay id that is added to each record as a header.
	Replay string

	Encoding Encoding

	Tombstones bool
	// ToastMarker replaces an unchanged TOAST value. If nil, the column is omitted.
	ToastMarker *string
	Toast       ToastOptions
	// Debezium selects `types: debezium`. If nil, records are plain.
	Debezium *DebeziumOptions
	// Unwrapped omits the envelope, so that the value is the row itself.
	Unwrapped bool
	// DeletedField writes a value with "__deleted":true before the tombstone of an unwrapped row. Tables without a
	// key always get that value, because a tombstone cannot identify their rows.
	DeletedField bool
	// RewriteDeletes, with DeletedField, gives every row "__deleted", as the string "true" or "false".
	RewriteDeletes bool
	// AddFields follow the columns of an unwrapped row. AddHeaders are added to the records of tables.
	AddFields, AddHeaders []AddedField

	Version bool // format.version
	// LastVersion is the highest version that was delivered before this router was created.
	LastVersion int64
	// CommitVersions gives all records of a source transaction the lowest version that one of them can have. It is for
	// events that a recovery sends again: counting them could pass the version of a newer one.
	CommitVersions bool

	ContextPrefix  string // source.context-prefix
	ChangedColumns bool   // format.changed-columns
	Trim           bool   // format.oversize: trim

	WithholdSecrets bool // source.secrets: withhold
	// Secrets, if not nil, applies that setting.
	Secrets extras.Secrets
	// Unlisted reports whether a table that is not selected deserves a warning. It is nil with source.unlisted: ignore.
	Unlisted func(schema, table string) bool

	// WholeRows is set with topics.compact-after. In a compacted topic, a row without a key then gets a stand-in key, and
	// a row whose last record lacks a large value is read again.
	WholeRows   bool
	AddedValues bool // a schema-change record has the value of an added column in older rows

	// Overrides, if not nil, returns the headers and the partition-by of one table.
	Overrides func(schema, table string) extras.Table
	// Placer, if not nil, has the last word on their partition-by.
	Placer extras.Placer
	// Mapper, if not nil, returns the mapping of an outbox table. Otherwise its columns are found by their names.
	Mapper func(extras.OutboxRows) (extras.Mapping, error)

	// SkipsMarked has each entry of an outbox table, and whether it has marked-inserts: skip.
	SkipsMarked map[string]bool

	// OnFailedEvent, if not nil, decides instead of the settings for dead letters. If it returns nil, the event becomes
	// a dead letter. Otherwise the router returns its error.
	OnFailedEvent func(extras.FailedEvent) error
	// HoldEvent, if not nil, is called for each event. If its result is not nil, the event fails.
	HoldEvent func(*outbox.Options, *outbox.Event, *Topic) *extras.Hold

	// Notices are only sent through NewNotices. No change may be routed to their topics.
	Notices NoticeOptions

	// CheckpointTopic is the topic that stores the position. No change may be routed to it.
	CheckpointTopic string

	DeadLetterTopic string
	// DeadLetterOn lists the reasons for which a change becomes a dead letter. Any other reason stops the stream
	// with a *StopError.
	DeadLetterOn []string

	// OnDeadLetter, if not nil, is called for each dead-lettered change.
	OnDeadLetter func(table, reason, position string)
	// OnSequenceFault, if not nil, is called for each event whose aggregate_seq skips numbers or goes backward.
	OnSequenceFault func(*outbox.SequenceFault)
	// OnOversize, if not nil, is called before a change is rejected because its record of size bytes is too large.
	// It can check whether the topic's limit was raised since it was cached. Route returns its error.
	OnOversize func(c *replication.Change, topic string, size int) error
	// Polled means that rows come from polling, not from the stream. Their records have no position header.
	Polled bool

	// Key, if not nil, returns the key columns of a change's table. It is called once per version of a table. An
	// entry in Keys still decides their order.
	Key func(c *replication.Change) ([]checkpoint.KeyColumn, error)
	// Definitions, if not nil, returns all columns of a table from the catalog. It is called after Key, only for Avro.
	Definitions func(oid uint32) ([]checkpoint.KeyColumn, error)
	// Dimensions, if not nil, returns the number of dimensions that each column of a change declares. It is called once
	// per version of a table with arrays, and only for values with a registered schema.
	Dimensions func(c *replication.Change) ([]int, error)
	// Types looks up a type that is not built in. It returns nil for an unknown type, whose values become JSON
	// strings.
	Types func(oid uint32) (*format.Type, error)
	// TypesAt, if not nil, ensures that the composite types from Types are valid for data written at lsn. changed
	// means that earlier results are stale. It is called for each transaction that changes a table with such a
	// type.
	TypesAt func(lsn checkpoint.LSN) (changed bool, err error)
	// CatalogXmin returns an XID below which all transactions had ended when the oldest pending change was written.
	// It is nil if there is no stream.
	CatalogXmin func() checkpoint.XID
	// Ancestors, if not nil, returns the tables that a table is a partition of. It is called once per table, and
	// only if Columns has entries.
	Ancestors func(oid uint32) ([]uint32, error)
	// Attributes, if not nil, returns the catalog's attributes of a change's table. It is called once per version of
	// a table with hidden columns. Changed must be 0 for those that are known to be older than the change.
	Attributes func(c *replication.Change) ([]replication.Attribute, error)
}
