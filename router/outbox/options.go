package outbox

// The values of Options.NullPayload: what an event whose payload is NULL
// becomes.
const (
	NullPayloadTombstone = "tombstone" // a record without a value
	NullPayloadNull      = "null"      // the JSON value null
)

// The values of Options.Format and .CloudEvents.
const (
	FormatPayload         = "payload"
	FormatEnvelope        = "envelope"
	FormatCloudEvents     = "cloudevents"
	CloudEventsStructured = "structured"
	CloudEventsBinary     = "binary"
)

// Options configures how the rows of one outbox become events. Schema and Table, or Prefix, identify the outbox.
// All other fields are optional.
type Options struct {
	// Schema and Table may be patterns with * and ?.
	Schema, Table string
	// Prefix selects logical messages with this prefix instead of a table.
	Prefix string
	// Topic and Key are templates over the row's fields; see package naming. Topic defaults to
	// outbox.event.{aggregate_type}, or to outbox.event.{event_type} if there is no aggregate type. Key defaults to
	// partition_key, then aggregate_id, then the event id.
	Topic, Key string
	// Columns maps fields to columns that are not recognised by name. The fields are id, type, aggregate_type,
	// aggregate_id, payload, seq, occurred, partition_key, schema_version, correlation_id, causation_id, producer
	// and traceparent. Here and wherever a column is named, column->member->member reads inside its JSON.
	Columns map[string]string
	// Partition is the column with the partition number. If it is unset or NULL, the key's murmur2 hash decides.
	Partition string
	// Format is FormatPayload (the default), FormatEnvelope or FormatCloudEvents.
	Format string
	// CloudEvents is CloudEventsStructured (the default) or CloudEventsBinary.
	CloudEvents string
	// Headers lists additional columns that become headers. "type:eventType" renames one.
	Headers []string
	// HeadersFrom is a column with a JSON object whose members become headers.
	HeadersFrom string
	// HeaderNames and HeaderValues are two array columns of equal length, whose pairs become headers.
	HeaderNames, HeaderValues string
	// Decode lists the steps that decode the payload, in order: base64, zlib or gzip.
	Decode []string
	// Where selects the rows that are events. The text of each column must match one of its patterns, if it has any
	// without a leading !, and none of those with one. In a pattern * is any text and ? one character. NULL matches no
	// pattern.
	Where map[string][]string
	// Envelope lists columns that are written next to the payload in the value.
	Envelope []string
	// JSONStrings writes keys and payloads as JSON values, text in quotes.
	JSONStrings bool
	// JSONKey does so for keys only.
	JSONKey bool
	// BinaryKey gives a key that is one bytea column its bytes, instead of hexadecimal text. JSON keys and EventRouter
	// ignore it.
	BinaryKey bool
	// BinaryKeyImplied means that BinaryKey is only the default, which has not always been true. It changes no event.
	BinaryKeyImplied bool
	// EventRouter writes events like Debezium's EventRouter. The key is aggregate_id alone, and JSONStrings does not
	// apply to it. Of the fields, only the id is a header. The key, Headers and Envelope are converted like the columns
	// of rows, and NULL gives a header without a value. A value that Route does not match is itself the topic.
	EventRouter bool
	// Raw exempts the events from the formats of a schema registry.
	Raw bool
	// Route, if set, chooses the topic instead of Topic.
	Route RouteOptions
	// NullPayload is NullPayloadTombstone (the default) or NullPayloadNull.
	NullPayload string
	// Published describes the mark of published rows. It does not affect events.
	Published Published
}

// Published describes how the rows of an outbox table show that their events were sent.
type Published struct {
	// Column is the mark. If it is empty, the table has the mark that NewBacklog recognises, or none.
	Column string
	// Value is what marking writes. It is empty for a timestamp, and may be for a boolean that is set to true.
	Value string
	// Also lists further values that count as published.
	Also []string
}
