package scaffold

import "github.com/walrelay/walrelay/internal/config"

// layout holds what the names of a framework's columns do not show. Recognize applies it on top of what they do.
// cmd/walrelay/testdata/frameworks has the resulting entry and rows of each.
type layout struct {
	name    string
	columns string // that identify it, separated by spaces
	// If either is set, the table's name or one of its rows must contain that text too.
	inName, inRow string

	roles map[string]string // "" removes a role
	keys  map[string]string // further keys of the entry, with their YAML; "" removes one
	note  string
	// after is what its own relay does with a sent row. It is keep if rows must stay, and empty if that is not known.
	after string
	// optional, if set, is why the table is an outbox only if the user says so.
	optional string
	// unserved, if set, is why no entry can work.
	unserved string
}

const (
	anyTopic   = `"{prefix}.events"`
	eventStore = "It is an event store: never set after: delete. snapshot: all sends its history."
)

// layouts lists the more specific ones first.
var layouts = []layout{
	{
		name: "Watermill's forwarder", columns: "offset uuid payload metadata",
		inName: "forwarder", inRow: `"destination_topic"`,
		roles: map[string]string{"id": "payload->uuid", "payload": "payload->payload"},
		keys: map[string]string{
			"topic": `"{payload->destination_topic}"`, "decode": "[base64]", "headers-from": `"payload->metadata"`,
			"headers": `["payload->uuid:_watermill_message_uuid"]`,
		},
		note: "Do not run the forwarder component too.",
	},
	{
		name: "Watermill SQL", columns: "offset uuid payload metadata",
		keys: map[string]string{
			"topic": `"{table|replace:watermill_:}"`, "headers": `["uuid:_watermill_message_uuid"]`,
		},
	},
	{
		name: "python-cqrs", columns: "event_id event_id_bin event_name topic payload",
		keys:  map[string]string{"headers": `[event_name, "event_id:message_id"]`},
		note:  "With a ZlibCompressor, add decode: [zlib].",
		after: config.AfterMark,
	},
	{
		name: "django-outbox-pattern", columns: "id version destination body added expires_at retry status headers",
		keys: map[string]string{
			"topic": "", "route": lastSegment("destination"), "published": "{column: status, value: 2}",
		},
		after: config.AfterMark,
	},
	{
		name: "Eventuate Tram", columns: "id destination headers payload published creation_time",
		roles: map[string]string{"partition_key": "headers->PARTITION_ID"},
		keys:  map[string]string{"envelope": `["headers->"]`, "headers-from": ""},
	},
	{
		name: "goharvest", columns: "kafka_topic kafka_key kafka_value kafka_header_keys leader_id",
		keys:  map[string]string{"snapshot": "all"},
		note:  "Its relay deletes delivered rows.",
		after: config.AfterDelete,
	},
	{
		name: "Spring Modulith", columns: "listener_id event_type serialized_event publication_date completion_date",
		keys: map[string]string{
			"topic": anyTopic, "where": `{listener_id: "*.externalize(*"}`, "published": "{column: completion_date}",
		},
		note: "Set the topic and key of your @Externalized annotations here. Its own sending to Kafka must be off.",
	},
	{
		name: "CAP", columns: "Id Version Name Content Retries Added ExpiresAt StatusName", inName: "published",
		roles: map[string]string{"payload": "Content->Value", "partition_key": "Content->Headers->cap-kafka-key"},
		keys: map[string]string{
			"topic": `"{Name}"`, "headers-from": `"Content->Headers"`,
			"published": "{column: StatusName, value: Succeeded}",
		},
		note: "CAP sends each message from memory too. Its own sending to Kafka must be off.",
	},
	{
		name: "MassTransit", columns: "SequenceNumber EnqueueTime MessageId MessageType Body Headers",
		roles: map[string]string{"payload": "Body->message", "seq": ""},
		keys: map[string]string{
			"route": `{by: MessageType, regex: "urn:message:([^:;]+):([^:;]+).*", replacement: "$1.$2"}`,
			"topic": "", "where": `{EnqueueTime: "!*"}`, "headers": "[MessageId]", "headers-from": "Headers",
			"snapshot": "all",
		},
		note: "where leaves out delayed messages. With its raw JSON serializer, the payload is Body.",
	},
	{
		name: "sbmt-outbox", columns: "uuid event_key bucket status errors_count",
		keys:  map[string]string{"published": "{column: status, value: 2, also: [3]}"},
		after: config.AfterMark,
	},
	{
		name: "Symfony Messenger", columns: "body headers queue_name available_at delivered_at",
		keys: map[string]string{
			"topic": `"{prefix}.{queue_name}"`, "headers-from": "headers", "published": "", "snapshot": "all",
		},
		note:     "All queues share this table; select yours with where: {queue_name: NAME}.",
		optional: "it may hold jobs for workers",
	},
	{
		name: "Marten", columns: "seq_id id stream_id version data type mt_dotnet_type",
		keys: map[string]string{"topic": anyTopic}, note: eventStore,
		after: config.AfterKeep,
	},
	{
		name: "Message DB", columns: "global_position position stream_name type data metadata",
		keys: map[string]string{
			"route": `{by: stream_name, regex: "([^-:+]+).*", replacement: "outbox.event.$1"}`, "topic": "",
			"null-payload": `"null"`,
		},
		note:  eventStore,
		after: config.AfterKeep,
	},
	{
		name: "Commanded's EventStore", columns: "event_id event_type causation_id correlation_id data metadata",
		inName: "events", keys: map[string]string{"headers-from": "metadata"},
		note:  "If it is an event store, never set after: delete. snapshot: all sends its history.",
		after: config.AfterKeep,
	},
	{
		name: "Rails Event Store", columns: "event_id event_type metadata data valid_at",
		keys: map[string]string{"topic": anyTopic}, note: eventStore,
		after: config.AfterKeep,
	},
	{
		name: "NServiceBus", columns: "MessageId Dispatched Operations",
		unserved: "a row holds several messages, which may arrive by UPDATE; emit them from a trigger",
	},
	{
		name: "Wolverine", columns: "owner_id destination deliver_by body message_type",
		unserved: "body is a binary envelope that only Wolverine reads",
	},
}

// lastSegment returns a route to the last part of a column's broker address, such as /topic/orders.
func lastSegment(column string) string {
	return "{by: " + scalar(column) + `, regex: "(?:.*/)?([^/]+)", replacement: "$1"}`
}
