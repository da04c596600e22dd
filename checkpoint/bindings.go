package checkpoint

import (
	"encoding/json"
	"maps"
	"slices"
)

// Bindings records what the names in the configuration refer to. It uses OIDs and column numbers, which survive a
// rename. It is only stored in state records. Every start writes one, and so does every change of the Bindings.
type Bindings struct {
	// Connector and Slot identify the checkpoint's owner. They are empty in the checkpoint of an older release.
	Connector string `json:"connector,omitempty"`
	Slot      string `json:"slot,omitempty"`
	// Hidden maps the table names in source.columns to tables. A name has several if a renamed table's name was
	// reused.
	Hidden map[string][]HiddenTable `json:"hidden,omitempty"`
	// Retired holds the dropped columns and tables that have left Hidden, until no slot can send their values. The
	// oldest comes first.
	Retired []HiddenTable `json:"retired,omitempty"`
	// WithholdsSecrets means that the connector runs with source.secrets: withhold. Secrets then holds the columns that
	// are withheld until the file decides about them. It is by OID and attnum, and immutable.
	WithholdsSecrets bool                              `json:"withholds_secrets,omitempty"`
	Secrets          map[uint32]map[int16]SecretColumn `json:"secrets,omitempty"`
	// KnownColumns holds, for each table that hides a column, the names that are not new. They are hashed as in
	// Member.Columns, and spaces separate them. It is by OID, and immutable.
	KnownColumns map[uint32]string `json:"known_columns,omitempty"`
	// Filtered maps the OIDs of tables and partitions to the entry of source.rows that has applied to their rows.
	Filtered map[uint32]string `json:"filtered,omitempty"`
	// Filters maps the entries of source.rows to a hash of their text.
	Filters map[string]string `json:"filters,omitempty"`
	// Tables holds, by OID, the current and former partitions that inherit a setting, and their ancestors. It also
	// has the tables in Hidden and Filtered, the excluded ones, and those that wait for a decision.
	Tables map[uint32]BoundTable `json:"tables,omitempty"`
	// Topics holds, by schema.table, the topics that an older release named differently. They keep their names.
	Topics map[string]string `json:"topics,omitempty"`
	// SchemaTopic is the topic that Checkpoint.Schemas were sent to.
	SchemaTopic string `json:"schema_topic,omitempty"`
	// HandedBack means that the slot belongs to Debezium again. The next start or takeover clears it.
	HandedBack bool `json:"handed_back,omitempty"`
	// Connect means that the connector has had records for Kafka Connect's converters since its first start.
	Connect bool `json:"connect,omitempty"`
	// Placements says how the keys in the topics are divided among partitions, if not by the whole key. It is immutable.
	Placements []Placement `json:"placements,omitempty"`
	// Leaves holds the partitions that the stream has named, until a catalog poll accounts for them. It is immutable.
	Leaves []StreamedLeaf `json:"leaves,omitempty"`
	// Children holds the INHERITS children that have records in the topic of another table. It is immutable.
	Children []Child `json:"children,omitempty"`
	// Forgotten is a Bloom filter of the names whose members were removed. It is immutable.
	Forgotten []byte `json:"forgotten,omitempty"`
	// EventTables holds the OIDs of tables whose rows may have been sent as events, although no member says so. It is
	// immutable.
	EventTables []uint32 `json:"event_tables,omitempty"`
	// Outboxes holds the mappings of the outbox tables. It is immutable.
	Outboxes []OutboxMapping `json:"outboxes,omitempty"`
	// Recovery is the JSON object for the recovery from a lost slot, or nil. FORMAT.md describes it. It is immutable.
	Recovery json.RawMessage `json:"recovery,omitempty"`
}

// SecretColumn is a column of Bindings.Secrets.
type SecretColumn struct {
	Name string `json:"name"` // as last seen
	// Sent means that it is not withheld: a release before 0.12.0 has kept sending it.
	Sent bool `json:"sent,omitempty"`
}

// Placement is the partition-by of a table's records in one topic.
type Placement struct {
	Topic   string `json:"topic"`
	TopicID string `json:"topic_id,omitempty"`
	Table   string `json:"table"` // schema.table
	OID     uint32 `json:"oid"`
	// Key lists all key columns in the table's order, and By those that choose the partition.
	Key []string `json:"key,omitempty"`
	By  []string `json:"by,omitempty"`
	// JavaPartitions is the number of partitions for partition-hash: java, or 0.
	JavaPartitions int32 `json:"java_partitions,omitempty"`
	// Inherited means that it comes from a former name of the table, and not from the configuration of this one.
	Inherited bool `json:"inherited,omitempty"`
}

// StreamedLeaf is a partition whose changes were sent as those of Root.
type StreamedLeaf struct {
	Root uint32 `json:"root"`
	OID  uint32 `json:"oid"`
	Name string `json:"name"` // schema.table, for display
	XID  XID    `json:"xid"`  // of the first change
}

// Child is a name under which an INHERITS child has written to the topic of Root.
type Child struct {
	// Root is 0 while no table has RootName, which determines the topic.
	Root     uint32 `json:"root"`
	RootName string `json:"root_name"`
	OID      uint32 `json:"oid"`
	Name     string `json:"name"` // schema.table
	Keyless  bool   `json:"keyless,omitempty"`
	// Departed means that it was dropped or has left Root, whose repair therefore deletes its rows.
	Departed bool `json:"departed,omitempty"`
	// Displaced means that another table has taken Name, and this one has not been read again yet.
	Displaced bool `json:"displaced,omitempty"`
}

// BoundTable is a table and its place in a partition tree.
type BoundTable struct {
	// Schema and Name may be empty for a partition that is attached or dropped.
	Schema string `json:"schema,omitempty"`
	Name   string `json:"name,omitempty"`
	// Parent is the table that it is a partition of, or last was.
	Parent uint32 `json:"parent,omitempty"`
	// Inherits holds the OIDs of the tables that it INHERITS from, or did when it was dropped. Inherited holds those that
	// it has left. Spaces separate them.
	Inherits  string `json:"inherits,omitempty"`
	Inherited string `json:"inherited,omitempty"`
	// Guessed means that it was never seen attached, and only has columns like those of Parent.
	Guessed bool `json:"guessed,omitempty"`
	// OwnName means that it was published under its own name while it was attached.
	OwnName bool `json:"own_name,omitempty"`
	// Dropped is an LSN after the table was dropped, or 0 if it exists.
	Dropped LSN `json:"dropped,omitempty"`
	// Excluded means that source.tables excludes this name. Sent means that it was captured under another, and Late
	// that it first appeared under this name after the first start, so it may have had another.
	Excluded bool `json:"excluded,omitempty"`
	Sent     bool `json:"sent,omitempty"`
	Late     bool `json:"late,omitempty"`
	// RenamedFrom is the name under which it was captured, while the configuration neither selects nor excludes this one.
	RenamedFrom string `json:"renamed_from,omitempty"`
	// Filter is the entry of source.rows that covers this name, or covered a former one.
	Filter string `json:"filter,omitempty"`
	// Columns holds the column names of an excluded or filtered table, so that its copies are known after a DROP.
	// NUL separates them.
	Columns string `json:"columns,omitempty"`
	// Doubt is not zero while the table waits for a decision in the configuration. Waited stays set until it is read.
	Doubt  Doubt `json:"doubt,omitzero"`
	Waited bool  `json:"waited,omitempty"`
}

// Doubt says why a table may hold values that must not be sent. FORMAT.md lists the values of Why.
type Doubt struct {
	Why string `json:"why"`
	// Of is the protected table, or the table's own former name.
	Of string `json:"of"`
	// Columns holds the names of the hidden columns in question. NUL separates them.
	Columns string `json:"columns,omitempty"`
}

// String returns schema.table, unquoted.
func (t BoundTable) String() string { return t.Schema + "." + t.Name }

// HiddenTable is a table of source.columns.
type HiddenTable struct {
	OID uint32 `json:"oid"`
	// Columns maps the configured names of hidden columns to pg_attribute.attnum. A name has several numbers if a
	// renamed column's name was reused.
	Columns map[string][]int16 `json:"columns"`
	// Names holds, by number, the other names that the hidden columns have had. Number 0 holds those of the
	// columns that were dropped before a dump and restore.
	Names map[int16][]string `json:"names,omitempty"`
	// Layout holds the names of all columns by number, from 1, with "" for dropped ones. It outlives the table.
	Layout      []string `json:"layout,omitempty"`
	Partitioned bool     `json:"partitioned,omitempty"`
	// Detached marks a former partition of the table that the name refers to.
	Detached bool `json:"detached,omitempty"`
	// Included holds the names under include, and whether the table has had such a column. Columns then also has the
	// columns that the list left out.
	Included map[string]bool `json:"included,omitempty"`
	// Retired is set only in Bindings.Retired. It is the end of the WAL when the configuration no longer hid these
	// columns.
	Retired LSN `json:"retired,omitempty"`
}

// IsZero reports whether nothing is bound.
func (b *Bindings) IsZero() bool {
	if b == nil {
		return true
	}
	if b.WithholdsSecrets || b.Recovery != nil {
		return false
	}
	return len(b.Connector)+len(b.Hidden)+len(b.Retired)+len(b.Filtered)+len(b.Tables)+len(b.Topics)+len(b.SchemaTopic)+
		len(b.Placements)+len(b.Leaves)+len(b.Children)+len(b.Forgotten)+len(b.Outboxes)+len(b.EventTables) == 0
}

// Clone returns a copy of b, or empty Bindings if b is nil.
func (b *Bindings) Clone() *Bindings {
	if b == nil {
		return &Bindings{}
	}
	return &Bindings{
		Connector: b.Connector, Slot: b.Slot, SchemaTopic: b.SchemaTopic, HandedBack: b.HandedBack, Connect: b.Connect,
		Filtered: maps.Clone(b.Filtered), Hidden: maps.Clone(b.Hidden), Topics: maps.Clone(b.Topics),
		Tables: maps.Clone(b.Tables), Filters: maps.Clone(b.Filters), Retired: slices.Clone(b.Retired),
		WithholdsSecrets: b.WithholdsSecrets, Secrets: b.Secrets, KnownColumns: b.KnownColumns,
		Placements: b.Placements, Leaves: b.Leaves, Children: b.Children, Forgotten: b.Forgotten,
		EventTables: b.EventTables, Outboxes: b.Outboxes, Recovery: b.Recovery,
	}
}

// OutboxMapping says which columns the events of some outbox tables come from. It is immutable.
type OutboxMapping struct {
	// Tables has the names under which the tables are outboxes, by OID. The tables of tenants share one mapping.
	Tables  map[uint32]string `json:"tables"`
	Columns []OutboxColumn    `json:"columns"`
	// BinaryKeys means that a connector has polled by it, in a release in which binary-key is true by default.
	BinaryKeys bool `json:"binary_keys,omitempty"`
}

// OutboxColumn is a current or former column of an outbox table.
type OutboxColumn struct {
	// Number is pg_attribute.attnum, or 0 for a column that only a replaced table had.
	Number int16 `json:"number,omitempty"`
	// Names has the first known name, and ends with the latest. It is empty if the column was dropped unseen.
	Names []string `json:"names,omitempty"`
	// Bound lists the names in the outbox entry that mean this column.
	Bound []string `json:"bound,omitempty"`
	// Late means that the column was added after the mapping was made.
	Late    bool `json:"late,omitempty"`
	Dropped bool `json:"dropped,omitempty"`
}

// KeyLayout describes the record key of a table under `types: debezium`. The key's bytes depend on it, but the WAL
// does not have it.
type KeyLayout struct {
	OID     uint32      `json:"oid"`
	Columns []KeyColumn `json:"columns"` // in the key's order
}

// KeyColumn is a column of a KeyLayout.
type KeyColumn struct {
	Name     string `json:"name"`
	Type     uint32 `json:"type"`
	Nullable bool   `json:"nullable,omitempty"`
	Default  string `json:"default,omitempty"` // an SQL expression
}
