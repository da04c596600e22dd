package router

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/extras"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/base/memlimit"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router/format"
	"github.com/walrelay/walrelay/router/outbox"
	"github.com/walrelay/walrelay/router/schema"
)

// tablePlan is computed once per relation, so that encoding a row needs no lookups.
type tablePlan struct {
	rel       *replication.Relation
	label     string // schema.table
	topicName string
	topic     *Topic // nil until looked up
	excluded  bool
	outbox    *outbox.Plan
	announced bool       // its shape was compared with the last schema-change record
	toast     *toastPlan // nil until FillToast needs it
	// doubted is the commit time of its first change if it withholds a column that may not be hidden, or nil.
	doubted *time.Time
	ignored [][]string // its entries in Options.SkipUnchanged

	columns []columnPlan
	// composites lists the columns whose type is or contains a composite type.
	composites []compositeColumn
	typesRead  chunkTime // the last chunk for which their types were checked
	key        []int     // indexes of the record key's columns, in the key's order; nil for none
	// keyBeyondIdentity is set if the key has columns outside the replica identity. Updates and deletes then lack
	// the old key.
	keyBeyondIdentity bool
	keyLayout         []checkpoint.KeyColumn // from Options.Key
	javaKey           bool                   // keys are spelled as in Kafka Connect

	// Set by shape.plan.
	source             []byte // the table's part of `source`
	keyHead, valueHead []byte // `{"schema":…,"payload":` without the closing brace, or empty
	// beyondKey stands for the old-row columns that PostgreSQL did not send. It is a NULL, or nil to omit them.
	beyondKey *replication.Value

	tableEncoding
	tableSharing
	tableExtras
}

type columnPlan struct {
	name        []byte // `"name":`
	append      format.Append
	unavailable []byte // placeholder for an unchanged TOAST value; if nil, the column is omitted
	// excluded omits the column from all records. It then has no name or encoder.
	excluded bool
	mask     *format.Masker // already applied by append; nil if not masked
	// redacted is not nil if append hides part of each value. It appends the visible text, for uses other than
	// JSON.
	redacted format.Append
	lossy    bool // hiding can make different values equal
	isText   bool // nothing is hidden, and isDebeziumText
}

// plan returns the plan for a change's relation, and builds it if needed.
func (r *Router) plan(c *replication.Change) (*tablePlan, error) {
	rel := c.Relation
	if c.Txn != nil {
		r.expireRetired(c.Txn.CommitLSN)
	}
	if r.o.Selection != nil {
		if err := r.followSelection(c); err != nil {
			return nil, fmt.Errorf("plan records of %s.%s: %w", rel.Schema, rel.Name, err)
		}
	}
	if r.last != nil && r.last.rel == rel && r.last.composites == nil && r.last.doubted == nil &&
		!r.last.hasOldDimensions(c) {
		return r.last, nil
	}
	plans := r.plans
	if c.Read != nil {
		plans = r.readPlans
	}
	p := plans[rel.OID]
	if p == nil || p.rel != rel || p.outdated(c) || p.hasOldDimensions(c) {
		var err error
		if p, err = r.newPlan(c); err != nil {
			return nil, fmt.Errorf("plan records of %s.%s: %w", rel.Schema, rel.Name, err)
		}
		plans[rel.OID] = p
	}
	if p.composites != nil {
		return r.compositePlan(p, c)
	}
	r.last = p
	return p, nil
}

// newPlan builds the plan for a relation from its first change. For a relation from the catalog, first has nothing
// else.
func (r *Router) newPlan(first *replication.Change) (*tablePlan, error) {
	rel := first.Relation
	p := &tablePlan{rel: rel, label: rel.Schema + "." + rel.Name}
	if o := r.OutboxEntry(rel); o != nil {
		p.topicName = strings.ToValidUTF8(p.label, "_") // for metrics only
		p.sourceID = r.sourceID(first)
		typeOf, err := r.planRedaction(p)
		if err != nil {
			return nil, err
		}
		source, err := outbox.TableSource(rel, &r.enc, typeOf)
		if err != nil {
			return nil, err
		}
		p.outbox, err = r.compileOutbox(source, o, first)
		return p, err
	}
	p.topicName = r.o.TableTopic(rel.Schema, rel.Name)
	if !r.selects(rel) {
		p.excluded = true
		return p, nil
	}
	p.ignored = glob.All(r.o.SkipUnchanged, p.label)
	hidden, doubt, err := r.hidden(first)
	if err != nil {
		return nil, err
	}
	if err := r.awaited.Check(rel, hidden); err != nil {
		return nil, err
	}
	if doubt != "" {
		p.doubted = new(first.Txn.CommitTime)
	}
	secrets, err := r.undecidedSecrets(first, hidden)
	if err != nil {
		return nil, err
	}
	var types []*format.Type
	for i, c := range rel.Columns {
		if slices.Contains(secrets, i) {
			types, p.columns = append(types, nil), append(p.columns, columnPlan{excluded: true})
			continue
		}
		column, t, err := r.planColumn(c, hidden)
		if err != nil {
			return nil, err
		}
		types = append(types, t)
		p.columns = append(p.columns, column)
		if column.mask == nil && !column.excluded {
			r.addComposite(p, len(p.columns)-1, t)
		}
	}
	if err := r.planKey(p, first); err != nil {
		return nil, err
	}
	if err := p.checkSecretKey(secrets); err != nil {
		return nil, err
	}
	if err := r.planSharing(p); err != nil {
		return nil, err
	}
	if err := r.claimTopic(p); err != nil {
		return nil, err
	}
	if err := p.checkHiddenKey(hidden); err != nil && doubt != "" {
		return nil, refusePosition(rel, doubt)
	} else if err != nil {
		return nil, err
	}
	if err := r.planExtras(p, first, types); err != nil {
		return nil, err
	}
	if err := p.checkAddedNames(r.o.AddedNames()); err != nil {
		return nil, err
	}
	if err := r.shape.plan(p, types); err != nil {
		return nil, err
	}
	if err := r.fitPlaceholders(p, types); err != nil {
		return nil, err
	}
	return p, r.planEncoding(p, first, types)
}

// typeOf looks up a type. It returns nil for an unknown type.
func (r *Router) typeOf(oid uint32) (*format.Type, error) {
	t := format.Builtin(oid)
	if t == nil && r.o.Types != nil {
		return r.o.Types(oid)
	}
	return t, nil
}

// planColumn returns the plan and type of a column. A masked column is text, and its type is nil.
func (r *Router) planColumn(c replication.Column, hidden *ColumnOptions) (columnPlan, *format.Type, error) {
	if hidden.omits(c.Name) {
		return columnPlan{excluded: true}, nil, nil
	}
	if m, ok := hidden.mask(c.Name); ok {
		column := r.shape.column(c, nil, &r.enc)
		column.mask = format.NewMasker(m)
		column.append = column.mask.AppendJSON
		if constant := column.mask.Constant(); constant != nil {
			column.unavailable = constant
		}
		return column, nil, nil
	}
	t, err := r.typeOf(c.TypeOID)
	if err != nil {
		return columnPlan{}, nil, fmt.Errorf("look up the type of column %s: %w", c.Name, err)
	}
	t, redacted, err := r.redactType(c.TypeOID, t)
	if err != nil {
		return columnPlan{}, nil, err
	}
	if redacted && t == nil {
		return columnPlan{excluded: true, lossy: true}, nil, nil
	}
	column := r.shape.column(c, t, &r.enc)
	if redacted {
		column.redacted, column.lossy = redactedText(t, column.append), !keepsDistinct(t)
	}
	column.isText = !redacted && isDebeziumText(t)
	return column, t, nil
}

// chooseKey uses the configured key, or else the table's key. Key columns are in table order, unless asWritten
// keeps the configured order. Debezium uses the order of the primary key's definition. Users who take over its
// topics need the same order to get the same keys.
func (p *tablePlan) chooseKey(configured []string, asWritten bool) error {
	if len(configured) == 0 {
		p.key = p.rel.Key()
		return nil
	}
	for _, name := range configured {
		found := false
		for i, c := range p.rel.Columns {
			if c.Name == name {
				found = true
				p.keyBeyondIdentity = p.keyBeyondIdentity || !c.Identity
				if !slices.Contains(p.key, i) {
					p.key = append(p.key, i)
				}
			}
		}
		if !found {
			return &checkpoint.Refusal{
				What:   fmt.Sprintf("source.keys names column %q of %s, which has no such column", name, p.label),
				Risk:   "its records would have no key",
				Remedy: "list existing columns, or remove the entry",
			}
		}
	}
	if !asWritten {
		slices.Sort(p.key)
	}
	return nil
}

// rowRecord is one record of a row to be written.
type rowRecord struct {
	op            replication.Op
	before, after replication.Tuple
	beforeIsKey   bool
	key           replication.Tuple
	// fill has the values that are missing from after.
	fill    replication.Tuple
	other   otherKey
	trimmed []int // the columns that before or after lack, because the record could not hold them
}

// otherKey is the header that links the two records of a key change: each carries the other's key. The zero value
// means no header.
type otherKey struct {
	header string
	key    span
}

// row appends one record of a row, without some of its values if necessary.
func (r *Router) row(p *tablePlan, c *replication.Change, b *Batch, w rowRecord) error {
	r.stamp(p, c, b)
	w.fill = r.fill(p, c)
	r.writing = w // a pointer to w would allocate for each row
	start := b.mark()
	err := r.putRow(p, c, b, &r.writing)
	if err == nil {
		return nil
	}
	if fault := oversize(err); fault != nil && r.mayTrim(p, w.op) {
		b.truncate(start)
		if err := r.recheckLimit(c, fault); err != nil {
			return err
		}
		err = r.trimRow(p, c, b, w)
	}
	if !isAboutValues(err) {
		return err
	}
	b.truncate(start)
	return r.bareRow(p, c, b, w, err)
}

// putRow appends the key, value and headers of w.
func (r *Router) putRow(p *tablePlan, c *replication.Change, b *Batch, w *rowRecord) error {
	rec := Record{topic: p.topic, key: nullSpan}
	if p.key == nil {
		rec.where = placeFirst
	} else {
		var err error
		if rec.key, err = r.putKey(p, b, w.key, c.Old); err != nil {
			return err
		}
	}
	var err error
	if rec.value, err = r.putValue(p, c, b, w); err != nil {
		return err
	}
	rec.headers = r.rowHeaders(p, c, b, w.other)
	r.wire.addOverflow(b, &rec)
	r.lostValue = r.hasUnfitValue(p, w)
	if r.o.Toast.Lookup && w.op != replication.OpDelete {
		rec.headers.n += r.putToastHeaders(p, b, w)
	}
	if r.added != nil {
		rec.headers.n += r.added.appendHeaders(b, p, c, w.op, false)
	}
	if r.o.ChangedColumns && w.op == replication.OpUpdate {
		rec.headers.n += r.putChanged(p, c, b)
	}
	if len(w.trimmed) > 0 {
		rec.headers.n += p.putColumnList(b, extras.HeaderTrimmed, w.trimmed)
	}
	if p.key == nil && p.topic.Compacted {
		if err := r.putStandInKey(p, b, &rec); err != nil {
			return err
		}
	}
	return r.addRow(p, c, b, &rec, w)
}

// addRow adds the headers and the partition that come from the columns of w, and appends the record.
func (r *Router) addRow(p *tablePlan, c *replication.Change, b *Batch, rec *Record, w *rowRecord) error {
	if p.headers != nil {
		n, err := r.putColumnHeaders(p, b, w)
		if rec.headers.n += n; err != nil {
			return err
		}
	}
	if p.partitionBy != nil {
		if err := r.place(p, rec, w.key, c.Old); err != nil {
			return err
		}
	}
	return r.add(b, *rec, p.topicName)
}

// rowHeaders appends the headers of a table's record.
func (r *Router) rowHeaders(p *tablePlan, c *replication.Change, b *Batch, other otherKey) span {
	headers := r.positionHeader(c, b)
	if other.header != "" {
		b.headers = append(b.headers, header{name: other.header, value: other.key})
		headers.n++
	}
	headers.n += b.putSource(p.sourceID)
	for _, h := range r.context {
		b.headers = append(b.headers, header{name: h.name, value: b.put(h.value)})
		headers.n++
	}
	headers.n += b.putVersion(p.version) + r.putContext(c, b, nil)
	return headers
}

// fill returns the old row of c as the source for values that the new row lacks. If the old row is only a key, its
// other columns are marked as unchanged, because their nulls are not real values.
func (r *Router) fill(p *tablePlan, c *replication.Change) replication.Tuple {
	if !c.OldIsKey || len(c.New) == 0 {
		return c.Old
	}
	r.filled = append(r.filled[:0], c.Old...)
	for i := range r.filled {
		if !p.rel.Columns[i].Identity {
			r.filled[i] = replication.Value{Kind: replication.ValueUnchanged}
		}
	}
	return r.filled
}

// sentValue returns the value that a record has for column i of a row, before any mask, or nil if it omits the column.
// With onlyKey, columns outside the replica identity are omitted or null. An unchanged TOAST value comes from fill.
// If fill lacks it too, it is omitted or replaced by the placeholder.
func (p *tablePlan) sentValue(i int, row, fill replication.Tuple, onlyKey bool) *replication.Value {
	v := &row[i]
	switch {
	case p.columns[i].excluded:
		return nil
	case onlyKey && !p.rel.Columns[i].Identity:
		return p.beyondKey
	case v.Kind == replication.ValueUnchanged && len(fill) > 0:
		v = &fill[i]
	}
	if v.Kind == replication.ValueUnchanged && p.columns[i].unavailable == nil {
		return nil
	}
	return v
}

// appendRow appends the sentValue of each column as a JSON object.
func (p *tablePlan) appendRow(dst []byte, row, fill replication.Tuple, onlyKey bool) ([]byte, error) {
	if enc := p.marksNull; enc != nil { // keys and events share the encoder, and keep their bytes
		enc.NullSuffix = schema.JSONNullSuffix
		defer func() { enc.NullSuffix = "" }()
	}
	dst = append(dst, '{')
	sep := false
	for i := range row {
		v := p.sentValue(i, row, fill, onlyKey)
		if v == nil {
			continue
		}
		if sep {
			dst = append(dst, ',')
		}
		sep = true
		dst = append(dst, p.columns[i].name...)
		var err error
		if dst, err = p.appendValue(dst, i, v); err != nil {
			return dst, err
		}
	}
	return append(dst, '}'), nil
}

func (p *tablePlan) appendValue(dst []byte, i int, v *replication.Value) ([]byte, error) {
	switch v.Kind {
	case replication.ValueNull:
		return append(dst, "null"...), nil
	case replication.ValueUnchanged:
		return append(dst, p.columns[i].unavailable...), nil
	}
	if len(v.Text) > largeValue || memlimit.IsCut(v.Text) {
		if err := p.refuseLarge(i, v.Text); err != nil {
			return dst, err
		}
	}
	dst, err := p.columns[i].append(dst, v.Text)
	if err != nil {
		return dst, &RouteError{Reason: ReasonEncode, Detail: fmt.Sprintf("column %q: %v", p.rel.Columns[i].Name, err)}
	}
	return dst, nil
}

// appendKey appends the record key. An unchanged TOAST value comes from old, because PostgreSQL sends a TOASTed
// replica identity with every update.
func (p *tablePlan) appendKey(dst []byte, row, old replication.Tuple) ([]byte, error) {
	dst = append(dst, p.keyHead...)
	start := len(dst)
	dst = append(dst, '{')
	for n, i := range p.key {
		v := &row[i]
		if v.Kind == replication.ValueUnchanged {
			if len(old) == 0 || old[i].Kind == replication.ValueUnchanged {
				return dst, &RouteError{Reason: ReasonMalformed,
					Detail: fmt.Sprintf("the WAL has no value for key column %q", p.rel.Columns[i].Name)}
			}
			v = &old[i]
		}
		if p.textKey {
			return p.appendKeyText(dst[:len(dst)-len("{")], i, v)
		}
		if v.Kind == replication.ValueNull {
			p.allowNullKey(dst[start-len(p.keyHead):start], i)
		}
		if n > 0 {
			dst = append(dst, ',')
		}
		dst = append(dst, p.columns[i].name...)
		var err error
		if dst, err = p.appendValue(dst, i, v); err != nil {
			return dst, err
		}
	}
	dst = append(append(dst, p.keySource...), '}')
	if p.javaKey {
		dst = format.RespellAsJava(dst, start)
	}
	if len(p.keyHead) > 0 {
		dst = append(dst, '}')
	}
	return dst, nil
}

// keyPayload returns a record key without its schema.
func (p *tablePlan) keyPayload(key span) span {
	if len(p.keyHead) == 0 {
		return key
	}
	return span{at: key.at + len(p.keyHead), n: key.n - len(p.keyHead) - len("}")}
}

// encodeMessage appends key and value of a logical message.
func (r *Router) encodeMessage(c *replication.Change, b *Batch) (key, value span, err error) {
	if memlimit.IsCut(c.Message.Content) {
		return nullSpan, nullSpan, refuseCut("the message", c.Message.Content)
	}
	if c.Txn != nil {
		r.shape.beginTxn(c.Txn)
	}
	at := len(b.arena)
	if b.arena, err = r.shape.appendMessageKey(b.arena, c); err == nil {
		if r.wire.Key == schema.String {
			b.arena = append(b.arena[:at], c.Message.Prefix...)
			key = b.spanFrom(at)
		} else if key, err = r.wire.convertFixed(b, at, r.o.MessageTopic, keySide, messageKeyType); err != nil {
			return nullSpan, nullSpan, err
		}
		at = len(b.arena)
		b.arena, err = r.shape.appendMessage(b.arena, c)
	}
	if err != nil {
		return nullSpan, nullSpan, &RouteError{Reason: ReasonEncode, Detail: fmt.Sprintf("message prefix: %v", err)}
	}
	value, err = r.wire.convertFixed(b, at, r.o.MessageTopic, valueSide, messageType)
	return key, value, err
}

// appendPrefix appends the object that names a logical message's prefix, {"prefix":…}.
func appendPrefix(dst []byte, c *replication.Change) ([]byte, error) {
	dst = append(dst, `{"prefix":`...)
	dst, err := format.AppendString(dst, []byte(c.Message.Prefix))
	return append(dst, '}'), err
}

// nameOf returns a change's table name for messages, and its topic.
func (r *Router) nameOf(c *replication.Change) (table, topic string) {
	if c.Relation == nil {
		label := "message " + strconv.Quote(c.Message.Prefix)
		if r.messageOutboxes[c.Message.Prefix] != nil {
			return label, strings.ToValidUTF8(c.Message.Prefix, "_") // for metrics only
		}
		return label, r.o.MessageTopic
	}
	table = c.Relation.Schema + "." + c.Relation.Name
	if p, err := r.plan(c); err == nil {
		return table, p.topicName
	}
	return table, ""
}

// deadLetterKey appends the key that the change's record would have had. The key is null if there is none, if it
// cannot be encoded, or if it exceeds maxLen bytes. The dead letter must fit its topic, and its value has the key
// columns anyway.
func (r *Router) deadLetterKey(c *replication.Change, b *Batch, maxLen int) span {
	at := len(b.arena)
	dst, ok := r.appendDeadLetterKey(b.arena, c)
	if !ok || len(dst)-at > maxLen {
		return nullSpan
	}
	b.arena = dst
	return b.spanFrom(at)
}

func (r *Router) appendDeadLetterKey(dst []byte, c *replication.Change) ([]byte, bool) {
	if r.outboxOf(c) != nil {
		return append(dst, r.event.Key...), r.event.Key != nil
	}
	if c.Relation == nil {
		dst, err := r.shape.appendMessageKey(dst, c)
		return dst, err == nil
	}
	p, err := r.plan(c)
	if err != nil {
		return dst, false
	}
	row := c.New
	if len(row) == 0 {
		row = c.Old
	}
	if p.key == nil || len(row) == 0 {
		return dst, false
	}
	dst, err = p.appendKey(dst, row, c.Old)
	return dst, err == nil
}

// keyText returns the key for an error message.
func (r *Router) keyText(c *replication.Change) string {
	b := NewBatch(Limits{})
	if k := r.deadLetterKey(c, b, math.MaxInt); k.n >= 0 {
		return cutText(string(b.bytes(k)))
	}
	return "(none)"
}
