package router

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router/format"
	"github.com/walrelay/walrelay/router/outbox"
)

// Topics finds the topics that records go to.
type Topics interface {
	// Lookup returns a topic, or nil if it is not known yet. It is called once per plan and once per outbox event.
	Lookup(name string) *Topic
}

// Router turns changes into records. It does no I/O itself, but the callbacks in Options may query the catalog. It
// is not safe for concurrent use.
type Router struct {
	// OnTruncate, if not nil, is called for each truncate that Options.Skip allows. sent is false if
	// DebeziumOptions.Truncates prevents its record, or if it could remove the rows of others from a shared topic.
	OnTruncate func(c *replication.Change, sent bool)
	// OnIncomplete, if not nil, is called for each streamed change whose record lacks a column that could not be told
	// from a hidden one. The caller must read the table again. Without it, Route refuses such a change.
	OnIncomplete func(c *replication.Change)
	// OnRenamed, if not nil, is called if a streamed row has a column under a hidden name that Options.Bound lacks, and
	// the column has another name by now. It is attributes[index]. If the result is true, the column stays hidden, and
	// the caller must store that.
	OnRenamed func(rel *replication.Relation, name string, attributes []replication.Attribute, index int) bool

	o      Options
	topics Topics
	enc    format.Encoder
	plans  map[uint32]*tablePlan // by relation OID
	// readPlans holds the plans for snapshot rows. Those interleave with streamed rows but have a different
	// *Relation.
	readPlans map[uint32]*tablePlan
	last      *tablePlan
	shape     shape
	context   []constantHeader
	wire      converter
	avro      avroWriter
	added     *extractor // for Options.AddHeaders; nil if there are none
	// claimed lists the tables of each topic, so that rows of two tables never overwrite each other.
	claimed claims
	// messageOutboxes holds the outbox plans for logical messages, by prefix.
	messageOutboxes map[string]*outbox.Plan
	// guards holds the tables of Options.Columns by OID. It is nil until Guard is called.
	guards   map[uint32]*guard
	patterns map[string]ColumnOptions // the entries of Options.Columns that are patterns
	awaited  AwaitedEntries
	retired  []checkpoint.HiddenTable // those that still apply, oldest first
	// related links current and former partitions with their roots, in both directions. See Partition.
	related         map[uint32][]uint32
	ancestorsLoaded map[uint32]bool // tables for which Options.Ancestors was called

	inspected        map[uint32]*replication.Relation // as last passed to Selection.Inspect
	selectionVersion uint64                           // that the plans match

	rejected map[string]rejection // unusable event topics
	outboxes map[uint32]string    // configured names of outbox tables, by OID
	moves    outbox.Moves

	toast    toastState
	mustSend changeID // the last change for which SkipsUnchanged could not decide
	// lostValue means that the last change has left its row without a value that no read would bring.
	lostValue bool

	versions        versions
	txnContext      txnContext
	visible, hashed []byte // reused for headers and partitions
	listed          []int  // reused by putChanged

	scratch outbox.Scratch
	event   outbox.Event
	filled  replication.Tuple // reused by fill
	writing rowRecord         // reused by row
}

// NewRouter creates a Router.
func NewRouter(o Options, topics Topics) (*Router, error) {
	o = o.withConnectSchemas()
	r := &Router{
		o: o, topics: topics, plans: map[uint32]*tablePlan{}, readPlans: map[uint32]*tablePlan{},
		claimed: newClaims(), wire: converter{Encoding: o.Encoding}, context: contextHeaders(o),
		toast: toastState{untracked: map[uint32]bool{}}, inspected: map[uint32]*replication.Relation{},
		versions: versions{last: o.LastVersion, held: map[uint32]*reservation{}},
	}
	r.retired, r.o.Bound = o.Bound[""], maps.Clone(o.Bound)
	delete(r.o.Bound, "")
	r.followPatterns()
	var err error
	if r.shape, err = newShape(o, &r.txnContext); err != nil {
		return nil, err
	}
	if r.added, err = newExtractor(o, o.AddHeaders, &r.txnContext); err != nil {
		return nil, err
	}
	return r, r.planMessages()
}

// Check validates a table's configuration against its current columns, before anything is created. For an outbox it
// returns the recognised columns. inserts means that only inserts are published, which need no replica identity.
func (r *Router) Check(rel *replication.Relation, inserts bool) (recognised []string, err error) {
	if err := r.Guard(rel); err != nil {
		return nil, err
	}
	p, err := r.newPlan(&replication.Change{Relation: rel})
	if err != nil {
		var refusal *checkpoint.Refusal
		if errors.As(err, &refusal) {
			return nil, err
		}
		return nil, &checkpoint.Refusal{
			What:   fmt.Sprintf("table %s.%s does not match its configuration", rel.Schema, rel.Name),
			Risk:   "the stream would stop at its first row",
			Remedy: "correct the table's entry under outbox or source.keys",
			Err:    err,
		}
	}
	if p.outbox != nil {
		return p.outbox.Recognised(), nil
	}
	if err := p.checkHeaders(); err != nil || inserts || p.excluded {
		return nil, err
	}
	return nil, p.checkReplicaIdentity()
}

// Route appends the records of c to b, or counts c as excluded. On an error nothing
// was appended.
//
// Invariant 6 (nothing vanishes silently): every path through Route either appends
// records, counts the change, or returns an error that stops the stream.
func (r *Router) Route(c *replication.Change, b *Batch) error {
	m, version := b.mark(), r.versions.last
	r.lostValue = false
	err := r.route(c, b)
	if err == nil {
		return nil
	}
	b.truncate(m)
	r.versions.last = version
	var fault *RouteError
	if errors.As(err, &fault) {
		if err := r.recheckLimit(c, fault); err != nil {
			return err
		}
		if err = r.deadLetter(c, b, fault); err != nil {
			b.truncate(m)
		}
	}
	return err
}

// recheckLimit calls Options.OnOversize if a higher limit of the topic could make the record fit.
func (r *Router) recheckLimit(c *replication.Change, fault *RouteError) error {
	if r.o.OnOversize == nil || fault.size == 0 || fault.size > maxRecordBytes {
		return nil
	}
	return r.o.OnOversize(c, fault.topic, fault.size)
}

func (r *Router) route(c *replication.Change, b *Batch) error {
	if c.Op == replication.OpMessage {
		return r.message(c, b)
	}
	p, err := r.plan(c)
	if err != nil {
		return err
	}
	switch {
	case p.outbox != nil && (c.Op == replication.OpCreate || c.Op == replication.OpRead):
		return r.outboxEvent(p, c, b)
	case p.excluded || p.outbox != nil:
		// Updates and deletes of outbox rows are routine marking and cleanup, not events.
		b.tally(p.topicName, outcomeExcluded)
		return nil
	case c.Read == nil && slices.Contains(r.o.Skip, c.Op): // never the truncate that starts a re-read
		r.lostValue = r.toast.endsIncomplete && p.topic != nil && p.topic.Compacted
		b.tally(p.topicName, outcomeExcluded)
		return nil
	case r.skipsUnchanged(p, c):
		b.tally(p.topicName, outcomeExcluded)
		return nil
	}
	if p.topic == nil {
		if p.topic = r.topics.Lookup(p.topicName); p.topic == nil {
			return &MissingTopicError{Topic: p.topicName}
		}
	}
	if p.key == nil && p.topic.Compacted {
		if err := r.checkStandInKeys(p); err != nil {
			return err
		}
	}
	if p.doubted != nil && c.Op != replication.OpTruncate {
		r.OnIncomplete(c)
	}
	if c.Read != nil {
		r.shape.beginRead(c.Read)
	} else {
		r.shape.beginTxn(c.Txn)
	}
	switch c.Op {
	case replication.OpCreate, replication.OpRead:
		return r.row(p, c, b, rowRecord{op: c.Op, after: c.New, key: c.New})
	case replication.OpUpdate:
		return r.update(p, c, b)
	case replication.OpDelete:
		if c.Read != nil && c.Read.Repair != nil {
			return r.repairDelete(p, c, b)
		}
		return r.delete(p, c, b, otherKey{})
	case replication.OpTruncate:
		return r.truncate(p, c, b)
	}
	return fmt.Errorf("route change of %s: operation %q is unknown", p.label, byte(c.Op))
}

// message turns a captured logical message into a record.
func (r *Router) message(c *replication.Change, b *Batch) error {
	if r.isContext(c) {
		return r.contextMessage(c, b)
	}
	if p := r.messageOutboxes[c.Message.Prefix]; p != nil {
		return r.messageEvent(p, c, b)
	}
	if !r.o.Messages(c.Message.Prefix) {
		b.tally(r.o.MessageTopic, outcomeExcluded)
		return nil
	}
	topic := r.topics.Lookup(r.o.MessageTopic)
	if topic == nil {
		return &MissingTopicError{Topic: r.o.MessageTopic}
	}
	key, value, err := r.encodeMessage(c, b)
	if err != nil {
		return err
	}
	headers := r.positionHeader(c, b)
	headers.n += r.putContext(c, b, nil)
	return r.add(b, Record{topic: topic, key: key, value: value, headers: headers}, r.o.MessageTopic)
}

// add appends a record if it fits into its topic.
func (r *Router) add(b *Batch, rec Record, topicName string) error {
	size := RecordSize(b, &rec)
	if limit := min(int(rec.topic.MaxMessageBytes), maxRecordBytes); size > limit {
		return &RouteError{Reason: ReasonOversize, Detail: fmt.Sprintf(
			"the record has %d bytes, topic %s allows %d (max.message.bytes)",
			size, topicName, limit), topic: topicName, size: size}
	}
	b.records = append(b.records, rec)
	return nil
}

// maxRecordBytes limits a record regardless of the topic. The client, and brokers with the default
// socket.request.max.bytes, reject requests over 100 MiB. The margin is for the request's other fields.
const maxRecordBytes = 100<<20 - 64<<10

// recordBatchOverhead is the overhead of a Kafka record batch. The header has 61 bytes (Kafka documentation,
// "Record Batch"), and the client reserves up to 11 for lengths.
const recordBatchOverhead = 61 + 11

// RecordSize returns the uncompressed size of a Kafka record batch that holds only rec. This is the size that is
// compared with max.message.bytes.
func RecordSize(b *Batch, rec *Record) int {
	n := recordBatchOverhead + 5 /* length */ + 1 /* attributes */ + 1 + 1 /* deltas */ + 5 + 5 /* key, value */ + 2
	n += max(rec.key.n, 0) + max(rec.value.n, 0)
	for _, h := range b.headers[rec.headers.at : rec.headers.at+rec.headers.n] {
		n += len(h.name) + max(h.value.n, 0) + 2 + 5
	}
	return n
}

// maxDeadLetterID keeps an event id from making its dead letter too large.
const maxDeadLetterID = 256

// deadLetter appends a dead letter for c, so that it commits in the same Kafka transaction. It returns a *StopError
// if the configuration does not allow that.
func (r *Router) deadLetter(c *replication.Change, b *Batch, fault *RouteError) error {
	table, sourceTopic := r.nameOf(c)
	var position []byte
	if !r.o.Polled {
		position = appendPosition(nil, c)
	}
	if err := r.allowDeadLetter(c, fault, table, string(position)); err != nil {
		return err
	}
	topic := r.topics.Lookup(r.o.DeadLetterTopic)
	if topic == nil {
		return &MissingTopicError{Topic: r.o.DeadLetterTopic}
	}
	counted := sourceTopic
	if r.event.Topic != "" && r.outboxOf(c) != nil {
		sourceTopic = r.event.Topic // where the event would have gone, valid or not
		if fault.Reason != ReasonRoute {
			counted = sourceTopic // a topic that exists
		}
	}
	rec := Record{topic: topic, key: r.deadLetterKey(c, b, int(topic.MaxMessageBytes)/4), dead: true}
	if rec.key.n < 0 && topic.Compacted {
		return &checkpoint.Refusal{
			What: fmt.Sprintf("the dead-letter topic %s is compacted (cleanup.policy), so Kafka requires a key, "+
				"but a change of %s has none", topic.Name, table),
			Risk:   "the change cannot be dead-lettered, and dead letters with the same key overwrite each other",
			Remedy: fmt.Sprintf("set cleanup.policy=delete on %s", topic.Name),
		}
	}
	at := len(b.headers)
	b.headers = append(b.headers,
		header{name: "reason", value: b.put([]byte(fault.Reason))},
		header{name: "source-topic", value: b.put([]byte(sourceTopic))})
	// An id from inside a column is not among the row's values, and verify needs it.
	if p := r.outboxOf(c); p != nil && p.IDColumn() < 0 && len(r.event.ID) > 0 && len(r.event.ID) <= maxDeadLetterID {
		b.headers = append(b.headers, header{name: "id", value: b.put(r.event.ID)})
	}
	r.positionHeader(c, b)
	b.putSource(r.sourceID(c))
	rec.headers = span{at: at, n: len(b.headers) - at}
	if rec.key.n < 0 {
		rec.where = placeFirst
	}
	limit := int(topic.MaxMessageBytes) - RecordSize(b, &rec)
	letterTable := table
	if c.Relation == nil {
		letterTable = "" // the dead letter includes the message itself
	}
	start := len(b.arena)
	var whole bool
	b.arena, whole = appendDeadLetter(b.arena, &deadLetter{
		Reason: fault.Reason, Error: fault.Detail, Table: letterTable,
		Position: position, Change: c, Columns: r.columnsOf(c), Text: c.Relation == nil && r.outboxOf(c) != nil,
	}, limit)
	b.lastCut = !whole
	rec.value = b.spanFrom(start)
	if err := r.add(b, rec, topic.Name); err != nil {
		return fmt.Errorf("write a dead letter for %s: %w", table, err)
	}
	// An event with an invalid topic is counted under its table. Such names come from row data, and each would
	// create a metric series.
	b.tally(counted, outcomeDeadLettered)
	if r.o.OnDeadLetter != nil {
		r.o.OnDeadLetter(table, fault.Reason, string(position))
	}
	return nil
}

// messageCommit returns a substitute commit LSN for a non-transactional message: the end of its WAL record minus
// one. Records are aligned, so it equals no real commit LSN, and it sorts before the next record.
func messageCommit(c *replication.Change) checkpoint.LSN { return c.LSN - 1 }

// appendPosition appends the value of the position header for c.
func appendPosition(dst []byte, c *replication.Change) []byte {
	switch {
	case c.Read != nil:
		return checkpoint.AppendSnapshotHeader(dst, c.Read.CommitLSN)
	case c.Txn == nil:
		return checkpoint.AppendHeader(dst, messageCommit(c), 0)
	}
	return checkpoint.AppendHeader(dst, c.Txn.CommitLSN, c.Seq)
}

// positionHeader appends "position", and "replay" or a row's "repair", if they apply. It returns their range.
func (r *Router) positionHeader(c *replication.Change, b *Batch) span {
	if r.o.Polled {
		return span{at: len(b.headers)}
	}
	at := len(b.arena)
	b.arena = appendPosition(b.arena, c)
	b.headers = append(b.headers, header{name: "position", value: b.spanFrom(at)})
	name, value := "replay", r.o.Replay
	if c.Op != replication.OpDelete && isRepair(c) { // a replay reads no rows
		name, value = headerRepair, c.Read.Repair.Reason
	}
	if value == "" {
		return span{at: len(b.headers) - 1, n: 1}
	}
	at = len(b.arena)
	b.arena = append(b.arena, value...)
	b.headers = append(b.headers, header{name: name, value: b.spanFrom(at)})
	return span{at: len(b.headers) - 2, n: 2}
}

// Invalidate records that a table may have changed in a way that the routed changes do not show.
func (r *Router) Invalidate(oid uint32) {
	delete(r.inspected, oid)
	r.last = nil
	if r.guards[oid] != nil || r.followsSecrets(oid) { // the same names in the same order may be other columns
		delete(r.plans, oid)
	}
	if p := r.plans[oid]; p != nil && p.hasDimensions { // a RELATION message does not show them
		delete(r.plans, oid)
	}
	if p := r.plans[oid]; p != nil {
		p.announced, p.toast = false, nil
	}
}

// Exclude counts a change that produces no record.
func (r *Router) Exclude(c *replication.Change, b *Batch) {
	_, topic := r.nameOf(c)
	b.tally(topic, outcomeExcluded)
}
