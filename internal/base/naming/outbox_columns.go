package naming

import (
	"regexp"
	"slices"
	"strings"
)

// This file holds the names that outbox tables usually give their columns and values. They serve for
// suggestions and warnings only. A running connector never maps a column by them, so a new name moves no topic or key.

// Names lists folded names, the most specific first.
type Names []string

func list(names string) Names { return strings.Fields(names) }

// Fold returns name in lower case and without separators, so that aggregate_id equals aggregateId.
func Fold(name string) string {
	return separators.Replace(strings.ToLower(name))
}

var separators = strings.NewReplacer("_", "", "-", "", " ", "")

// Rank returns the position of name in n, or -1.
func (n Names) Rank(name string) int { return slices.Index(n, Fold(name)) }

// Has reports whether n lists name.
func (n Names) Has(name string) bool { return n.Rank(name) >= 0 }

// OutboxRoles holds the column names for each role under outbox[].columns.
var OutboxRoles = map[string]Names{
	"id": list(`eventid messageid msgid eventidentifier eventuuid messageuuid uuid guid id outboxid uid`),
	"type": list(`eventtype messagetype eventname messagename payloadtype recordtype msgtype type typename eventkind
		kind event name`),
	"aggregate_type": list(`aggregatetype aggregatename entitytype streamtype resourcetype aggregate`),
	"aggregate_id": list(`aggregateid aggregateidentifier aggregaterootid aggregateuuid aggregatekey streamid streamname
		streamuuid streamkey entityid originatorid persistenceid resourceid`),
	"partition_key": list(`partitionkey kafkakey messagekey recordkey eventkey msgkey orderingkey shardkey key`),
	"payload": list(`payload eventpayload messagepayload eventdata messagedata eventbody messagebody serializedevent
		kafkavalue messagevalue recordvalue protopayload payloadjson body data content message value event`),
	"seq": list(`aggregateseq aggregateversion aggregatesequence streamversion streamposition originatorversion
		sequencenum sequencenumber sequencenr version position`),
	"occurred": list(`occurredat occurredon occurredonutc occurredatutc eventtime eventtimestamp createdat createdon
		createdonutc createdatutc createtime creationtime creationdate createddate created insertedat timestamp
		publicationdate senttime added time`),
	"schema_version": list(`schemaversion eventversion payloadversion payloadrevision`),
	"correlation_id": list(`correlationid`),
	"causation_id":   list(`causationid`),
	"producer":       list(`producer`),
	"traceparent":    list(`traceparent tracingspancontext tracecontext`),
}

// Other columns.
var (
	TopicColumns       = list(`topic kafkatopic topicname destinationtopic targettopic destination channel queuename queue`)
	HeadersColumns     = list(`headers kafkaheaders messageheaders eventheaders metadata eventmetadata meta`)
	HeaderNameColumns  = list(`kafkaheaderkeys headerkeys headernames`)
	HeaderValueColumns = list(`kafkaheadervalues headervalues`)
	// DelayColumns hold the time before which a framework does not send a row.
	DelayColumns = list(`availableat enqueuetime scheduledat scheduledfor deliverat notbefore`)

	// MarkTimeColumns, MarkFlagColumns and StatusColumns show whether a row was published.
	MarkTimeColumns = list(`publishedat publishedon publishedonutc publisheddate processedat processedon processedonutc
		processedatutc processeddate sentat senton dispatchedat dispatchedon relayedat completedat completiondate
		deliveredat`)
	MarkFlagColumns = list(`published ispublished processed isprocessed dispatched isdispatched sent issent delivered
		isdelivered relayed acked completed`)
	StatusColumns = list(`status eventstatus messagestatus outboxstatus publishstatus deliverystatus statusname state`)
)

// These match folded names by their parts, where a list could not have every spelling.
var (
	// SentColumn matches a name that says that the row was sent, and nothing else. A plan (publish_at), an attempt
	// (last_sent_at) and what may be the event's own time (produced_at) do not match.
	SentColumn = regexp.MustCompile(`^(is|has|was|been|date|time|when|event|message|msg|outbox|kafka)*` +
		`(published|processed|sent|dispatched|relayed)(at|on|utc|date|time|stamp|ts|dt|tz|flag|to|kafka|broker)*$`)
	// ProgressColumn matches a name that may be about the sending of a row.
	ProgressColumn = regexp.MustCompile(`published|processed|sent|dispatched|relayed|delivered|completed|acked|produced|` +
		`forwarded|emitted|exported|synced|handled|consumed|done|pending|status|state$|stage$|phase$`)
	// PendingColumn matches the name of a flag that is true until the row is sent.
	PendingColumn = regexp.MustCompile(`pending|^(is)?(un|not|needs|new)`)
	// PartitionColumn matches the name of a column that may select the Kafka partition.
	PartitionColumn = regexp.MustCompile(`partition`)
)

// PublishedValues lists the values of a status column that mean published.
var PublishedValues = list(`published processed produced sent dispatched delivered relayed completed complete succeeded
	success done`)

// IgnoredKey returns the column that looks most like a record key, or "".
func IgnoredKey(columns []string) string {
	for _, name := range slices.Concat(OutboxRoles["partition_key"], OutboxRoles["aggregate_id"]) {
		if i := slices.IndexFunc(columns, func(c string) bool { return Fold(c) == name }); i >= 0 {
			return columns[i]
		}
	}
	return ""
}
