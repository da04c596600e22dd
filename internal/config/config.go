package config

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"reflect"
	"slices"
	"strings"
)

// Config is the configuration of one connector. A Config that Load or Parse returns without an error is valid and
// has all defaults filled in.
//
// The yaml tags are the keys of the file, in the order in which Print writes them. Enumerated values are plain
// strings, validated against the choices in the field table.
type Config struct {
	Name        string     `yaml:"name"`
	Source      Source     `yaml:"source"`
	Snapshot    Snapshot   `yaml:"snapshot"`
	Outbox      []Outbox   `yaml:"outbox"`
	Topics      Topics     `yaml:"topics"`
	Format      Format     `yaml:"format"`
	Kafka       Kafka      `yaml:"kafka"`
	Batch       Batch      `yaml:"batch"`
	Replay      Replay     `yaml:"replay"`
	Audit       Audit      `yaml:"audit"`
	DeadLetter  DeadLetter `yaml:"dead-letter"`
	Accept      []string   `yaml:"accept"`    // ids of risks; see problem.Accept
	OnFenced    string     `yaml:"on-fenced"` // standby | exit
	StopTimeout Duration   `yaml:"stop-timeout"`
	Admin       Admin      `yaml:"admin"`
	Log         Log        `yaml:"log"`

	// Reread returns the configuration with the current contents of its ${file:PATH} references. It does not read the
	// YAML file again. Load sets it if there are such references. It is safe for concurrent use.
	Reread func() (Config, error) `yaml:"-" json:"-"`
	// Files lists the paths of those references, sorted.
	Files []string `yaml:"-" json:"-"`
	// Warnings lists the values that are valid, but probably not what the user meant.
	Warnings []Problem `yaml:"-" json:"-"`
	// BatchSet reports whether the file limits the size of a batch, even to its default. The limits are then fixed.
	BatchSet bool `yaml:"-" json:"-"`
}

// Source configures the database connection and what is captured.
type Source struct {
	DSN             DSN                 `yaml:"dsn"`
	Slot            string              `yaml:"slot"`
	Publication     string              `yaml:"publication"`
	PublicationMode string              `yaml:"publication-mode"` // managed | existing
	Tables          Globs               `yaml:"tables"`
	Columns         map[string]Columns  `yaml:"columns"`  // schema.table → hidden columns
	Secrets         string              `yaml:"secrets"`  // send | withhold
	Unlisted        string              `yaml:"unlisted"` // ignore | warn
	Messages        PrefixGlobs         `yaml:"messages"`
	Keyless         string              `yaml:"keyless"`  // refuse | inserts
	Children        string              `yaml:"children"` // separate | follow
	Keys            map[string][]string `yaml:"keys"`     // schema.table → key columns
	Rows            map[string]string   `yaml:"rows"`     // schema.table → row filter
	Skip            []string            `yaml:"skip"`     // operations without a record
	TOAST           string              `yaml:"toast"`    // omit | marker | lookup
	TOASTMemory     Size                `yaml:"toast-memory"`
	MaxRetainedWAL  Size                `yaml:"max-retained-wal"` // 0: no limit
	Mode            string              `yaml:"mode"`             // wal | polling
	// SkipUnchanged lists, by schema.table, the tables whose updates need a record only if they change something.
	SkipUnchanged map[string]Unchanged `yaml:"skip-unchanged"`
	// DroppedPartitions has keep or delete, by schema.table or pattern.
	DroppedPartitions map[string]string `yaml:"dropped-partitions"`
	// ContextPrefix is the prefix of the logical messages whose members become headers. If empty, there are none.
	ContextPrefix string `yaml:"context-prefix"`
	// SignalTable is a table in Debezium's form, whose new rows request snapshots. If empty, there is none.
	SignalTable string `yaml:"signal-table"`
	// HeartbeatQuery is SQL that runs once per Topics.HeartbeatInterval.
	HeartbeatQuery string `yaml:"heartbeat-query"`
	// ReplicaIdentity maps schema.table, or a pattern, to the identity that is set: full, default or index NAME.
	ReplicaIdentity map[string]string `yaml:"replica-identity"`
	// Hold is how long the stream waits for a captured table's passing problem before the table is set aside.
	Hold       Duration `yaml:"hold"`
	OnLostSlot string   `yaml:"on-lost-slot"` // stop | recover
	// SpoolLimit bounds the temporary files for transactions in progress; 0: the server does not stream them.
	SpoolLimit Size    `yaml:"spool-limit"`
	CatchUp    CatchUp `yaml:"catch-up"`
	// PollInterval is the wait after a poll that found no rows.
	PollInterval Duration `yaml:"poll-interval"`
	// PrimaryDSN is the server that snapshots are read from if DSN is a standby. If empty, DSN is used.
	PrimaryDSN DSN `yaml:"primary-dsn"`
	// Host through SSLMode are an alternative to DSN. Load and Parse build DSN from them and then clear them.
	Host     string `yaml:"host"`
	Port     int    `yaml:"port"`
	User     string `yaml:"user"`
	Password Secret `yaml:"password"`
	Database string `yaml:"database"`
	SSLMode  string `yaml:"sslmode"`
	// PasswordCommand or IAM, if set, replaces the password of each of Config.DSNs.
	PasswordCommand Command `yaml:"password-command"`
	IAM             string  `yaml:"iam"` // aws-rds | azure | gcp
}

// Snapshot configures how existing rows are read while streaming.
type Snapshot struct {
	// DSN is the physical replica that tables are read on. If empty, they are read on the primary.
	DSN        DSN    `yaml:"dsn"`
	Mode       string `yaml:"mode"`    // initial | never | only
	Exclude    Globs  `yaml:"exclude"` // streamed, but not read at the start
	ChunkRows  int    `yaml:"chunk-rows"`
	ChunkBytes Size   `yaml:"chunk-bytes"`
	Readers    int    `yaml:"readers"`
	// MaxRate is in rows per second; 0: no limit.
	MaxRate int `yaml:"max-rate"`
	// Priority is stream | snapshot: which of the two is favored while both have rows to send.
	Priority string `yaml:"priority"`
	Order    string `yaml:"order"` // auto | key | physical
	// RereadLimit is in estimated rows; 0: an automatic re-read never waits for approval.
	RereadLimit int `yaml:"reread-limit"`
	// DeleteLimit is in keys; 0: the deletes of an automatic repair never wait because of their number.
	DeleteLimit int `yaml:"delete-limit"`
	// Rows maps schema.table to the SQL condition of its first snapshot.
	Rows map[string]string `yaml:"rows"`
}

// Outbox describes one outbox: a table, or the logical messages of a prefix.
type Outbox struct {
	Table        string            `yaml:"table"`          // schema.table, or a pattern
	Prefix       string            `yaml:"message-prefix"` // of logical messages, instead of a table
	Topic        string            `yaml:"topic"`          // template over the row's fields; "": the default rule
	Key          string            `yaml:"key"`            // like Topic
	Partition    string            `yaml:"partition"`      // column with the partition's number; "": by the key
	Format       string            `yaml:"format"`         // payload | envelope | cloudevents
	CloudEvents  string            `yaml:"cloudevents"`    // structured | binary
	NullPayload  string            `yaml:"null-payload"`   // tombstone | null
	Columns      map[string]string `yaml:"columns"`        // role → column
	Headers      []string          `yaml:"headers"`        // columns, or column:header
	HeadersFrom  string            `yaml:"headers-from"`   // column with a JSON object
	HeaderNames  string            `yaml:"header-names"`   // array column; pairs with HeaderValues
	HeaderValues string            `yaml:"header-values"`
	Decode       []string          `yaml:"decode"` // base64 | zlib | gzip
	Where        Where             `yaml:"where"`
	Envelope     []string          `yaml:"envelope"` // extra columns in the value, or column:member
	JSONStrings  bool              `yaml:"json-strings"`
	JSONKey      bool              `yaml:"json-key"`
	BinaryKey    bool              `yaml:"binary-key"`
	EventRouter  bool              `yaml:"event-router"`
	Raw          bool              `yaml:"raw"`
	Route        OutboxRoute       `yaml:"route"`
	Published    OutboxPublished   `yaml:"published"`
	After        string            `yaml:"after"` // keep | mark | delete
	// Snapshot is pending | all | none, or empty if not set. If it is empty, pending rows are read, and a table
	// without a column that marks published rows must have no rows.
	Snapshot string `yaml:"snapshot"`
	// MarkedInserts is send | skip, or empty to wait for the operator.
	MarkedInserts string `yaml:"marked-inserts"`

	// BinaryKeyImplied means that the entry lacks binary-key.
	BinaryKeyImplied bool `yaml:"-" json:"-"`
}

// OutboxPublished describes the column that marks published rows.
type OutboxPublished struct {
	Column string   `yaml:"column"`
	Value  string   `yaml:"value"` // what marking writes; "" for a timestamp, or a boolean that is true
	Also   []string `yaml:"also"`  // further values that count as published
}

// OutboxRoute chooses an event's topic from a field instead of a template. The field table documents the defaults
// of empty fields.
type OutboxRoute struct {
	By          string `yaml:"by"`
	Regex       string `yaml:"regex"`
	Replacement string `yaml:"replacement"`
}

// IsZero reports whether no route is set, in which case the topic template applies.
func (r OutboxRoute) IsZero() bool { return r == OutboxRoute{} }

// Backlog returns Snapshot, or its default if it is empty.
func (o Outbox) Backlog() string { return cmp.Or(o.Snapshot, OutboxPending) }

// Topics configures topic names and how missing topics are created.
type Topics struct {
	Prefix            string            `yaml:"prefix"`
	Table             string            `yaml:"table"`          // template: {prefix} {schema} {table}
	Message           string            `yaml:"message"`        // template: {prefix}
	SchemaChanges     string            `yaml:"schema-changes"` // like Message; "": off
	Transactions      string            `yaml:"transactions"`   // likewise
	Heartbeat         string            `yaml:"heartbeat"`      // likewise
	HeartbeatInterval Duration          `yaml:"heartbeat-interval"`
	Partitions        int               `yaml:"partitions"`
	ReplicationFactor int               `yaml:"replication-factor"` // -1: the broker's default
	Config            map[string]string `yaml:"config"`
	CompactAfter      Duration          `yaml:"compact-after"` // 0: only Config decides about compaction
	Create            bool              `yaml:"create"`
	MaxOutboxTopics   int               `yaml:"max-outbox-topics"` // that templates and routes may create
	Routes            []Route           `yaml:"routes"`            // the first match replaces Table
	Shared            string            `yaml:"shared"`            // refuse | source-in-key | unique-keys
	SourceField       string            `yaml:"source-field"`      // the key's field for source-in-key
	Source            string            `yaml:"source"`            // template of its value: {name} and as Table
	// Overrides is keyed by schema.table.
	Overrides map[string]Override `yaml:"overrides"`
}

// Format configures the encoding of record values.
type Format struct {
	Value        string         `yaml:"value"` // json | avro | json-schema | protobuf
	Key          string         `yaml:"key"`   // the same, or string
	Registry     SchemaRegistry `yaml:"schema-registry"`
	KafkaConnect string         `yaml:"kafka-connect"` // auto | always | never

	Types       string `yaml:"types"` // plain | debezium
	Envelope    bool   `yaml:"envelope"`
	Deletes     string `yaml:"deletes"` // tombstone | field | rewrite
	Tombstones  bool   `yaml:"tombstones"`
	TOAST       string `yaml:"toast"` // omit | marker
	TOASTMarker string `yaml:"toast-marker"`
	// The entries of AddFields and AddHeaders are parsed by AddedField.
	AddFields        []string `yaml:"add-fields"`
	AddFieldsPrefix  string   `yaml:"add-fields-prefix"`
	AddHeaders       []string `yaml:"add-headers"`
	AddHeadersPrefix string   `yaml:"add-headers-prefix"`

	Version        bool   `yaml:"version"`
	ChangedColumns bool   `yaml:"changed-columns"`
	Oversize       string `yaml:"oversize"` // dead-letter | trim
	// Debezium applies only if Types is debezium.
	Debezium Debezium `yaml:"debezium"`
}

// CatchUp configures how a large backlog is read.
type CatchUp struct {
	Readers int `yaml:"readers"` // temporary copies of the slot; 0: only the stream
}

// Debezium holds the options for format.types debezium. They are named after Debezium's own options.
type Debezium struct {
	DecimalHandling  string `yaml:"decimal-handling"`  // precise | string | double
	TimePrecision    string `yaml:"time-precision"`    // adaptive | adaptive_time_microseconds | connect | isostring
	IntervalHandling string `yaml:"interval-handling"` // numeric | string
	BinaryHandling   string `yaml:"binary-handling"`   // bytes | base64 | base64-url-safe | hex
	HstoreHandling   string `yaml:"hstore-handling"`   // json | map
	Placeholder      string `yaml:"unavailable-value-placeholder"`
	SchemasEnable    bool   `yaml:"schemas-enable"`
	ContextHeaders   bool   `yaml:"context-headers"`
	Truncates        string `yaml:"truncates"` // none | ordered | per-partition
	// TransactionMetadata gives Topics.Transactions Debezium's records, and change events their transaction block.
	TransactionMetadata bool `yaml:"transaction-metadata"`
	// These are regular expressions over schema.table.column and schema.table.type.
	PropagateColumns []string `yaml:"propagate-columns"`
	PropagateTypes   []string `yaml:"propagate-types"`
}

// Kafka configures the connection to the cluster and the producer's identity.
type Kafka struct {
	Brokers            []string `yaml:"brokers"`
	TLS                TLS      `yaml:"tls"`
	SASL               SASL     `yaml:"sasl"`
	Compression        string   `yaml:"compression"` // none | gzip | snappy | lz4 | zstd
	ClientID           string   `yaml:"client-id"`
	TransactionalID    string   `yaml:"transactional-id"`
	TransactionTimeout Duration `yaml:"transaction-timeout"`
	CheckpointTopic    string   `yaml:"checkpoint-topic"`
}

// TLS holds paths of PEM files. Enabled alone decides whether TLS is used:
// decoding sets it when one of the files is given and enabled is not.
type TLS struct {
	Enabled bool   `yaml:"enabled"`
	CA      string `yaml:"ca"`
	Cert    string `yaml:"cert"`
	Key     string `yaml:"key"`
	Verify  string `yaml:"verify"` // full | ca; "": full
}

// VerifyCA is the value of tls.verify that checks a certificate's authority, but not its name.
const VerifyCA = "ca"

// SASL holds the credentials of one mechanism; an empty Mechanism means none.
type SASL struct {
	Mechanism    string `yaml:"mechanism"` // plain | scram-sha-256 | scram-sha-512 | oauthbearer | aws-msk-iam
	Username     string `yaml:"username"`
	Password     Secret `yaml:"password"`
	Token        Secret `yaml:"token"`
	AccessKey    string `yaml:"access-key"`
	SecretKey    Secret `yaml:"secret-key"`
	SessionToken Secret `yaml:"session-token"`
	RoleARN      string `yaml:"role-arn"`
	ExternalID   string `yaml:"external-id"`

	TokenURL     string            `yaml:"token-url"`
	ClientID     string            `yaml:"client-id"`
	ClientSecret Secret            `yaml:"client-secret"`
	Scope        string            `yaml:"scope"`
	Audience     string            `yaml:"audience"`
	TokenCommand Command           `yaml:"token-command"`
	IAM          string            `yaml:"iam"` // azure | gcp
	Extensions   map[string]string `yaml:"extensions"`
}

// Batch bounds one Kafka transaction.
type Batch struct {
	MaxBytes   Size     `yaml:"max-bytes"`
	MaxRecords int      `yaml:"max-records"`
	MaxDelay   Duration `yaml:"max-delay"`
}

// Replay configures how much WAL is retained for replay. Setting either field to 0 disables the anchor slot.
type Replay struct {
	RetainWAL  Size     `yaml:"retain-wal"`
	RetainTime Duration `yaml:"retain-time"`
}

// DeadLetter configures which changes may go to the dead-letter topic.
type DeadLetter struct {
	Topic   string   `yaml:"topic"` // template: {prefix}
	On      []string `yaml:"on"`    // subset of oversize, route, encode, malformed
	OnError string   `yaml:"on-error"`
	Events  string   `yaml:"events"` // on-error | wait
}

// Admin configures the admin HTTP server. An empty Listen disables it.
type Admin struct {
	Listen   string `yaml:"listen"`
	Token    Secret `yaml:"token"`
	Profiles bool   `yaml:"profiles"`
}

// Log configures the level and format of the log on stderr.
type Log struct {
	Level  string `yaml:"level"`
	Format string `yaml:"format"` // json | console
}

// Enumerated values that code branches on. Keys with a single choice have no constant.
const (
	PublicationManaged  = "managed"
	PublicationExisting = "existing"

	KeylessRefuse  = "refuse"
	KeylessInserts = "inserts"

	ChildrenSeparate = "separate"
	ChildrenFollow   = "follow"

	ModeWAL     = "wal"
	ModePolling = "polling"

	SnapshotInitial = "initial"
	SnapshotNever   = "never"
	SnapshotOnly    = "only"

	PriorityStream   = "stream"
	PrioritySnapshot = "snapshot"

	FormatPayload         = "payload"
	FormatEnvelope        = "envelope"
	FormatCloudEvents     = "cloudevents"
	CloudEventsStructured = "structured"
	CloudEventsBinary     = "binary"

	OutboxPending = "pending"
	OutboxAll     = "all"
	OutboxNone    = "none"

	AfterKeep   = "keep"
	AfterMark   = "mark"
	AfterDelete = "delete"

	NullPayloadTombstone = "tombstone"
	NullPayloadNull      = "null"

	TypesPlain    = "plain"
	TypesDebezium = "debezium"

	ConnectAuto   = "auto"
	ConnectAlways = "always"
	ConnectNever  = "never"

	TruncatesNone         = "none"
	TruncatesOrdered      = "ordered"
	TruncatesPerPartition = "per-partition"

	DeletesTombstone = "tombstone"
	DeletesField     = "field"
	DeletesRewrite   = "rewrite"

	TOASTOmit   = "omit"
	TOASTMarker = "marker"
	TOASTLookup = "lookup"

	OnFencedStandby = "standby"
	OnFencedExit    = "exit"

	OnLostSlotStop    = "stop"
	OnLostSlotRecover = "recover"

	EventsOnError = "on-error"
	EventsWait    = "wait"

	OnErrorDeadLetter = "dead-letter"
	OnErrorStop       = "stop"

	LogAuto    = "auto"
	LogJSON    = "json"
	LogConsole = "console"
)

// Values of kafka.sasl.mechanism.
const (
	SASLPlain       = "plain"
	SASLSCRAM256    = "scram-sha-256"
	SASLSCRAM512    = "scram-sha-512"
	SASLOAuthBearer = "oauthbearer"
	SASLAWSMSKIAM   = "aws-msk-iam"
)

// Default returns the defaults. It lacks the required values (name, source.dsn, kafka.brokers) and
// those that FillNames derives from the name. The caller may modify its slices and maps.
func Default() Config {
	return newTable().defaultOf("", reflect.TypeFor[Config]()).Interface().(Config)
}

// DefaultOutbox returns an outbox entry with every default set and no table.
func DefaultOutbox() Outbox {
	return newTable().defaultOf("outbox[]", reflect.TypeFor[Outbox]()).Interface().(Outbox)
}

// FillNames derives the slot, publication, transactional id, checkpoint topic and topic prefix from Name, unless
// they are set. Load and Parse call it. For a Config built in code, call it after setting Name.
//
// Slot names cannot contain '-', so it becomes '_', and also in the publication name for consistency. Connectors
// named a-b and a_b therefore share a slot name, and PostgreSQL lets only one of them use the slot.
func (c *Config) FillNames() {
	under := strings.ReplaceAll(c.Name, "-", "_")
	fill := func(s *string, v string) {
		if *s == "" && c.Name != "" {
			*s = v
		}
	}
	fill(&c.Source.Slot, "walrelay_"+under)
	fill(&c.Source.Publication, "walrelay_"+under)
	fill(&c.Kafka.TransactionalID, "walrelay-"+c.Name)
	fill(&c.Kafka.CheckpointTopic, "_walrelay."+c.Name)
	fill(&c.Topics.Prefix, c.Name)
}

// Load reads, decodes and validates the file at path. env resolves ${VAR}, like os.LookupEnv. The error, if any, is
// a *Problems that lists every problem; do not use the Config in that case.
func Load(path string, env func(string) (string, bool)) (Config, error) {
	data, err := ReadRawFile(path, LargeFile)
	if err != nil {
		return Config{}, &Problems{list: []Problem{{
			Path:   path,
			Reason: "the file cannot be read: " + pathReason(err),
			Remedy: "give the path of a readable YAML file with -c",
		}}}
	}
	files := &secretFiles{last: map[string][]byte{}}
	c, err := Parse(data, env, files.read)
	if err == nil && len(files.last) > 0 {
		c.Reread = files.rereader(c, func() (Config, error) { return Parse(data, env, files.read) })
		c.Files = slices.Sorted(maps.Keys(files.last))
	}
	return c, err
}

// Parse decodes and validates the contents of a file. env resolves ${VAR}, and readFile resolves ${file:PATH}. It
// returns the same errors as Load.
func Parse(data []byte, env func(string) (string, bool), readFile func(string) ([]byte, error)) (Config, error) {
	c := Default()
	d := newDecoder(env, readFile)
	if root, ok := d.parse(data); ok {
		d.decode(root, &c)
		c.FillNames()
		(&validator{Problems: d.problems, at: d.at}).joinDSN(&c.Source)
		// Validation shares the list, so it can skip values that failed to decode. Each mistake is reported once.
		c.validate(d.problems, d.at)
		c.Source.clearFields()
		c.Warnings, d.problems.columns = d.warnings, map[string]Columns{}
		maps.Copy(d.problems.columns, c.Source.Columns)
	}
	if err := d.problems.err(); err != nil {
		return Config{}, err
	}
	return c, nil
}

// pathReason returns the text of a file error without the path, which the caller already prints.
func pathReason(err error) string {
	if pe, ok := errors.AsType[*fs.PathError](err); ok {
		return pe.Err.Error()
	}
	return fmt.Sprint(err)
}
