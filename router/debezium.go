package router

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router/format"
)

// DebeziumOptions configures `types: debezium`.
type DebeziumOptions struct {
	format.Debezium
	// Schemas adds the Connect schema to each key and value (schemas.enable).
	Schemas bool
	// ContextHeaders adds the __debezium.context headers (extended.headers.enabled).
	ContextHeaders bool
	Truncates      Truncates
	// Transactions sends BEGIN and END to NoticeOptions.Transactions, and fills the transaction block of events.
	Transactions bool
	// A column's schema gets its PostgreSQL type if one of these matches schema.table.column or schema.table.type.
	PropagateColumns, PropagateTypes *regexp.Regexp
}

// Truncates selects which truncates become records. It also applies to the truncate that starts a re-read.
type Truncates uint8

// The values of Truncates.
const (
	// TruncatesPerPartition sends one to each partition. A consumer must apply it to that partition's rows only.
	TruncatesPerPartition Truncates = iota
	// TruncatesOrdered sends one if the topic has a single partition. Only then may a consumer empty
	// the whole table: it could be ahead or behind in any other partition.
	TruncatesOrdered
	// TruncatesNone sends none, like Debezium by default.
	TruncatesNone
)

// debeziumVersion is the Debezium version whose records are reproduced.
const debeziumVersion = "3.7.1.Final"

// debeziumShape writes Debezium's envelope. Debezium puts the processing time into ts_ms. Here every byte derives
// from the change, so the same change always produces the same record.
type debeziumShape struct {
	o         format.Debezium
	schemas   bool
	prefix    string
	unwrapped bool
	deleted   bool
	rewrite   bool
	added     []format.ConnectField // follow the columns of an unwrapped row
	// head is `"source":{"version":…,"name":…,"ts_ms":`; database is `,"db":…`.
	head, database []byte
	messageHead    []byte // `{"schema":…,"payload":` of a message's value, or empty

	sourceTypes sourceTypes
	events      *txnEvents // nil unless Notices numbers the events

	txn  checkpoint.LSN // the transaction cached in frag
	frag debeziumFragments

	read     replication.ReadPoint // the chunk cached in readFrag
	readFrag debeziumFragments     // empty before the first chunk
}

// debeziumFragments holds the parts of the envelope shared by the records of a transaction or chunk. The gaps
// between them are the change's LSN, the table, the LSN again, and op.
type debeziumFragments struct {
	toSequence []byte // `"source":{…,"sequence":"[\"1\",\"`
	toTable    []byte // `\"]","ts_us":…,"ts_ns":…,`
	toLSN      []byte // `,"txId":…,"lsn":`
	end        []byte // `","ts_ms":…,"ts_us":…,"ts_ns":…}`
}

func newDebeziumShape(o Options) (*debeziumShape, error) {
	resolved, err := o.Debezium.Resolve()
	if err != nil {
		return nil, err
	}
	s := &debeziumShape{o: resolved, schemas: o.Debezium.Schemas, unwrapped: o.Unwrapped, deleted: o.DeletedField}
	s.rewrite, s.added = o.RewriteDeletes, o.addedSchema()
	s.prefix = o.Prefix
	s.sourceTypes = sourceTypes{o.Debezium.PropagateColumns, o.Debezium.PropagateTypes, o.Definitions}
	s.head = append(s.head, `"source":{"version":"`+debeziumVersion+`","connector":"postgresql","name":`...)
	if s.head, err = format.AppendString(s.head, []byte(o.Prefix)); err != nil {
		return nil, fmt.Errorf("encode topics.prefix: %w", err)
	}
	s.head = append(s.head, `,"ts_ms":`...)
	if s.database, err = format.AppendString([]byte(`,"db":`), []byte(o.Database)); err != nil {
		return nil, fmt.Errorf("encode database name: %w", err)
	}
	if _, err := format.AppendString(nil, []byte(resolved.Unavailable)); err != nil {
		return nil, fmt.Errorf("encode unavailable-value-placeholder: %w", err)
	}
	if s.schemas {
		s.messageHead = []byte(messageSchema(s.o))
	}
	return s, nil
}

func (s *debeziumShape) column(c replication.Column, t *format.Type, enc *format.Encoder) columnPlan {
	return columnPlan{
		name: format.QuoteName(c.Name), append: enc.Debezium(t, c.TypeMod, &s.o),
		unavailable: s.o.UnavailableValue(t),
	}
}

func (s *debeziumShape) plan(p *tablePlan, types []*format.Type) error {
	p.beyondKey = &replication.Value{Kind: replication.ValueNull}
	p.rejectNullKeys(types)
	var err error
	if p.source, err = appendTable(p.source, p.rel); err != nil || !s.schemas {
		return err
	}
	return s.planSchemas(p, types)
}

func (s *debeziumShape) beginTxn(t *replication.Transaction) {
	if s.txn == t.CommitLSN {
		return
	}
	s.txn = t.CommitLSN
	s.fragments(&s.frag, t.CommitTime.UnixMicro(), "false")
	s.frag.toSequence = append(s.frag.toSequence, `\"`...)
	s.frag.toSequence = strconv.AppendUint(s.frag.toSequence, uint64(t.CommitLSN), 10)
	s.frag.toSequence = append(s.frag.toSequence, `\",\"`...)
	s.frag.toLSN = append(s.frag.toLSN[:0], `,"txId":`...)
	s.frag.toLSN = strconv.AppendUint(s.frag.toLSN, uint64(t.XID), 10)
	s.frag.toLSN = append(s.frag.toLSN, `,"lsn":`...)
}

func (s *debeziumShape) beginRead(at *replication.ReadPoint) {
	if s.read == *at && len(s.readFrag.end) > 0 {
		return
	}
	s.read = *at
	s.fragments(&s.readFrag, at.Time.UnixMicro(), "true")
	s.readFrag.toSequence = append(s.readFrag.toSequence, `null,\"`...)
	s.readFrag.toLSN = append(s.readFrag.toLSN[:0], `,"txId":null,"lsn":`...)
}

// fragments builds the parts that depend only on the time.
func (s *debeziumShape) fragments(f *debeziumFragments, micros int64, snapshot string) {
	f.toSequence = append(f.toSequence[:0], s.head...)
	f.toSequence = strconv.AppendInt(f.toSequence, floorMillis(micros), 10)
	f.toSequence = append(f.toSequence, `,"snapshot":"`...)
	f.toSequence = append(f.toSequence, snapshot...)
	f.toSequence = append(f.toSequence, '"')
	f.toSequence = append(f.toSequence, s.database...)
	f.toSequence = append(f.toSequence, `,"sequence":"[`...)
	f.toTable = appendMicros(append(f.toTable[:0], `\"]"`...), micros)
	f.toTable = append(f.toTable, ',')
	f.end = strconv.AppendInt(append(f.end[:0], `","ts_ms":`...), floorMillis(micros), 10)
	f.end = append(appendMicros(f.end, micros), '}')
}

func floorMillis(micros int64) int64 {
	if micros < 0 {
		return (micros - 999) / 1000
	}
	return micros / 1000
}

// appendMicros appends `,"ts_us":…,"ts_ns":…`.
func appendMicros(dst []byte, micros int64) []byte {
	dst = strconv.AppendInt(append(dst, `,"ts_us":`...), micros, 10)
	return strconv.AppendInt(append(dst, `,"ts_ns":`...), micros*1000, 10)
}

func (s *debeziumShape) appendRow(dst []byte, p *tablePlan, c *replication.Change, w *rowRecord) ([]byte, error) {
	dst = append(dst, p.valueHead...)
	dst, err := p.appendBeforeAfter(dst, w)
	if err != nil {
		return dst, err
	}
	return s.appendRest(dst, p, c, w.op), nil
}

func (s *debeziumShape) appendTruncate(dst []byte, p *tablePlan, c *replication.Change) []byte {
	dst = append(dst, p.valueHead...)
	dst = append(dst, `{"before":null,"after":null`...)
	return s.appendRest(dst, p, c, replication.OpTruncate)
}

// appendRest appends everything after the rows.
func (s *debeziumShape) appendRest(dst []byte, p *tablePlan, c *replication.Change, op replication.Op) []byte {
	f, sequence := &s.frag, c.LSN
	if c.Read != nil {
		f, sequence = &s.readFrag, c.Read.CommitLSN
	}
	dst = append(dst, ',')
	dst = appendDebeziumSource(dst, f, sequence, p.sourceLSN(c, sequence), p.source)
	dst = append(s.events.appendBlock(dst, c, op, p.label), `,"op":"`...)
	dst = append(dst, byte(op))
	dst = append(dst, f.end...)
	if len(p.valueHead) > 0 {
		dst = append(dst, '}')
	}
	return dst
}

// sourceLSN returns source.lsn for a change.
func (p *tablePlan) sourceLSN(c *replication.Change, sequence checkpoint.LSN) checkpoint.LSN {
	return cmp.Or(checkpoint.LSN(p.version), c.LSN, sequence)
}

func appendDebeziumSource(dst []byte, f *debeziumFragments, sequence, lsn checkpoint.LSN, table []byte) []byte {
	dst = append(dst, f.toSequence...)
	at := len(dst)
	dst = strconv.AppendUint(dst, uint64(sequence), 10)
	end := len(dst)
	dst = append(dst, f.toTable...)
	dst = append(dst, table...)
	dst = append(dst, f.toLSN...)
	if lsn == sequence {
		dst = append(dst, dst[at:end]...) // the same digits
	} else {
		dst = strconv.AppendUint(dst, uint64(lsn), 10)
	}
	return append(dst, `,"xmin":null,"origin":null,"origin_lsn":null}`...)
}

func (s *debeziumShape) appendMessageKey(dst []byte, c *replication.Change) ([]byte, error) {
	head, tail := "", ""
	if s.schemas {
		head, tail = messageKeyHead, "}"
	}
	out, err := appendPrefix(append(dst, head...), c)
	return append(format.RespellAsJava(out, len(dst)+len(head)), tail...), err
}

func (s *debeziumShape) appendMessage(dst []byte, c *replication.Change) ([]byte, error) {
	dst = append(dst, s.messageHead...)
	dst = append(dst, `{"op":"m","ts_ms":`...)
	const none = `"schema":"","table":""`
	if c.Txn != nil {
		dst = strconv.AppendInt(dst, floorMillis(c.Txn.CommitTime.UnixMicro()), 10)
		dst = append(dst, ',')
		dst = appendDebeziumSource(dst, &s.frag, c.LSN, c.LSN, []byte(none))
	} else {
		// A non-transactional message has no timestamp.
		commit := messageCommit(c)
		dst = append(dst, `null,`...)
		dst = append(dst, s.head...)
		dst = append(dst, `null,"snapshot":"false"`...)
		dst = append(dst, s.database...)
		dst = fmt.Appendf(dst, `,"sequence":"[\"%d\",\"%d\"]","ts_us":null,"ts_ns":null,%s,"txId":null,"lsn":%d,`+
			`"xmin":null,"origin":null,"origin_lsn":null}`,
			uint64(commit), uint64(c.LSN), none, uint64(c.LSN))
	}
	dst = append(s.events.appendBlock(dst, c, c.Op, messageCollection), `,"message":`...)
	dst, err := appendPrefix(dst, c)
	if err != nil {
		return dst, err
	}
	dst = append(dst[:len(dst)-1], `,"content":`...)
	dst = s.o.AppendBinary(dst, c.Message.Content)
	dst = append(dst, '}', '}')
	if s.schemas {
		dst = append(dst, '}')
	}
	return dst, nil
}

// Connect schemas, as written by JsonConverter.
const (
	sourceFields = `{"type":"string","optional":false,"field":"version"},` +
		`{"type":"string","optional":false,"field":"connector"},{"type":"string","optional":false,"field":"name"},` +
		`{"type":"int64","optional":%t,"field":"ts_ms"},` +
		`{"type":"string","optional":true,"name":"io.debezium.data.Enum","version":1,` +
		`"parameters":{"allowed":"` + snapshotValues + `"},"default":"false","field":"snapshot"},` +
		`{"type":"string","optional":false,"field":"db"},{"type":"string","optional":true,"field":"sequence"},` +
		`{"type":"int64","optional":true,"field":"ts_us"},{"type":"int64","optional":true,"field":"ts_ns"},` +
		`{"type":"string","optional":false,"field":"schema"},{"type":"string","optional":false,"field":"table"},` +
		`{"type":"int64","optional":true,"field":"txId"},{"type":"int64","optional":true,"field":"lsn"},` +
		`{"type":"int64","optional":true,"field":"xmin"},{"type":"string","optional":true,"field":"origin"},` +
		`{"type":"int64","optional":true,"field":"origin_lsn"}`
	sourceSchema = `{"type":"struct","fields":[` + sourceFields + `],` +
		`"optional":false,"name":"io.debezium.connector.postgresql.Source","version":1,"field":"source"}`
	transactionSchema = `{"type":"struct","fields":[{"type":"string","optional":false,"field":"id"},` +
		`{"type":"int64","optional":false,"field":"total_order"},` +
		`{"type":"int64","optional":false,"field":"data_collection_order"}],` +
		`"optional":true,"name":"event.block","version":1,"field":"transaction"}`
	messageKeyHead = `{"schema":{"type":"struct","fields":[{"type":"string","optional":true,"field":"prefix"}],` +
		`"optional":false,"name":"io.debezium.connector.postgresql.MessageKey","version":1},"payload":`
	payload = `,"payload":`
)

// messageSchema returns the start of a message's value. source.ts_ms is optional, because the WAL has no timestamp
// for a non-transactional message.
func messageSchema(d format.Debezium) string {
	content := "string"
	if d.Binary == format.BinaryBytes {
		content = "bytes"
	}
	return `{"schema":{"type":"struct","fields":[{"type":"string","optional":false,"field":"op"},` +
		`{"type":"int64","optional":true,"field":"ts_ms"},` +
		fmt.Sprintf(sourceSchema, true) + `,` + transactionSchema +
		`,{"type":"struct","fields":[{"type":"string","optional":true,"field":"prefix"},` +
		`{"type":"` + content + `","optional":true,"field":"content"}],` +
		`"optional":false,"name":"io.debezium.connector.postgresql.Message","version":1,"field":"message"}],` +
		`"optional":false,"name":"io.debezium.connector.postgresql.MessageValue","version":1}` + payload
}

// planSchemas builds the key and value schemas. The WAL has no NOT NULL information, so key columns are required
// and all others are optional.
func (s *debeziumShape) planSchemas(p *tablePlan, types []*format.Type) error {
	parameters, err := s.sourceTypes.parameters(p, types)
	if err != nil {
		return err
	}
	all := make([]format.ConnectField, len(types))
	for i, t := range types {
		all[i] = format.ConnectField{
			Name: p.rel.Columns[i].Name, Type: t, Mod: p.rel.Columns[i].TypeMod, Optional: true,
		}
	}
	for _, i := range p.rel.Key() {
		all[i].Optional = false
	}
	var fields []format.ConnectField
	for i := range all {
		if p.columns[i].excluded {
			continue
		}
		if p.columns[i].mask != nil && !slices.Contains(p.key, i) {
			all[i].Optional = true // a mask may be NULL
		}
		fields = append(fields, all[i])
		fields[len(fields)-1].Parameters = parameters[i] // as in Debezium, a key has none
	}
	namespace := SanitizeTopic(s.prefix + "." + p.label) // as in Debezium, also if the topic has another name
	namespace = cmp.Or(p.sharing.Namespace, namespace)
	if p.key != nil {
		var key []format.ConnectField
		for _, i := range p.key {
			key = append(key, s.keyField(p, i, all[i]))
		}
		if p.keySource != nil {
			key = append(key, format.ConnectField{Name: p.sharing.Field, Mod: format.NoMod})
		}
		p.keyHead = s.o.AppendStruct([]byte(`{"schema":`), key, false, namespace+".Key", "")
		p.keyHead = append(format.RespellAsJava(p.keyHead, 0), payload...)
	}
	name := namespace + ".Value"
	head := []byte(`{"schema":`)
	if s.unwrapped {
		if !s.rewrite && (s.deleted || p.key == nil) {
			fields = append(fields, format.ConnectField{Name: deletedField, Type: format.Builtin(pgtype.BoolOID),
				Mod: format.NoMod, Optional: true})
		}
		fields = append(fields, s.added...)
		p.valueHead = append(s.o.AppendStruct(head, fields, false, name, ""), payload...)
		return nil
	}
	head = append(head, `{"type":"struct","fields":[`...)
	for _, field := range []string{"before", "after"} {
		head = append(s.o.AppendStruct(head, fields, true, name, field), ',')
	}
	head = append(head, fmt.Sprintf(sourceSchema, false)+`,`+transactionSchema+
		`,{"type":"string","optional":false,"field":"op"}`...)
	for _, field := range []string{"ts_ms", "ts_us", "ts_ns"} {
		head = append(head, `,{"type":"int64","optional":true,"field":"`+field+`"}`...)
	}
	head = append(head, `],"optional":false,"name":`+strconv.Quote(strings.TrimSuffix(name, "Value")+"Envelope")+
		`,"version":2}`...)
	p.valueHead = append(head, payload...)
	return nil
}

// constantHeader is a header whose value never changes.
type constantHeader struct {
	name  string
	value []byte
}

// contextHeaders returns Debezium's __debezium.context headers, if o has them.
func contextHeaders(o Options) []constantHeader {
	if o.Debezium == nil || !o.Debezium.ContextHeaders {
		return nil
	}
	return []constantHeader{
		{"__debezium.context.connectorLogicalName", []byte(o.Prefix)},
		{"__debezium.context.taskId", []byte("0")},
		{"__debezium.context.connectorName", []byte("postgresql")},
		{"__debezium.context.runId", []byte(o.RunID())},
	}
}

// RunID returns the header __debezium.context.runId. Debezium has a new one for each start. Here it is a UUID made from
// the connector's name, so the same change always produces the same record.
func (o Options) RunID() string {
	id := sha256.Sum256([]byte(o.Name))
	id[6], id[8] = id[6]&0x0f|0x80, id[8]&0x3f|0x80 // version 8 of RFC 9562
	return fmt.Sprintf("%x-%x-%x-%x-%x", id[:4], id[4:6], id[6:8], id[8:10], id[10:16])
}
