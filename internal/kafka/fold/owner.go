package fold

import (
	"bytes"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/internal/base/extras"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/router/format"
)

// Whose tells who wrote a record.
type Whose uint8

// The values of Whose.
const (
	Foreign        Whose = iota // another table or connector, as its header or key shows
	OtherConnector              // another connector, which may be a predecessor of this one
	Unsure                      // the record does not show it, and others may have written to the topic
	Unproven                    // the record does not show it, and no other writer is known
	Stray                       // no connector wrote it, but consumers take it for a row of the table
	Own
)

// Owner recognizes the records of one table of one connector. A wrong guess would delete somebody else's row. So a
// record is only Own if it shows that. Other writers may be invisible, so finding none is no proof.
type Owner struct {
	o            router.Options
	topic, label string
	sharing      extras.Sharing
	ids          []string        // the values of extras.SharingHeader that the table has had
	adopted      map[string]bool // those of its former children
	runID        string
	// These are JSON strings.
	connector, prefix, database, source []byte
	names                               [][2][]byte // schema and table

	asked, others bool // see OthersWrite
}

// NewOwner returns the Owner for a table's records in topic. o must have the name of the database.
func NewOwner(o router.Options, topic, schema, table string) *Owner {
	shared := o.Sharing.Of(schema, table)
	return &Owner{
		o: o, topic: topic, label: schema + "." + table, sharing: shared, runID: o.RunID(),
		ids: []string{extras.SharingHeaderValue(o.Name, schema, table)}, names: [][2][]byte{{quote(schema), quote(table)}},
		connector: quote(o.Name), prefix: quote(o.Prefix), database: quote(o.Database), source: quote(shared.Source),
	}
}

func quote(s string) []byte {
	quoted, _ := format.AppendString(nil, []byte(s)) // a name that is not UTF-8 is in no record
	return quoted
}

// AddNames adds names that the table has had, as schema.table. Records whose keys have another source stay foreign,
// because consumers take them for other rows.
func (o *Owner) AddNames(names ...string) {
	for _, name := range names {
		schema, table, _ := strings.Cut(name, ".")
		o.names = append(o.names, [2][]byte{quote(schema), quote(table)})
		if o.o.Sharing.Of(schema, table).KeyForm(false) == o.sharing.KeyForm(false) {
			o.ids = append(o.ids, extras.SharingHeaderValue(o.o.Name, schema, table))
		}
	}
}

// Adopt makes the keyed records of former children count as the table's own. names has them as schema.table.
func (o *Owner) Adopt(names ...string) {
	o.adopted = map[string]bool{}
	for _, name := range names {
		schema, table, _ := strings.Cut(name, ".")
		o.adopted[extras.SharingHeaderValue(o.o.Name, schema, table)] = true
	}
}

// Sharing returns how the table uses its topic.
func (o *Owner) Sharing() extras.Sharing { return o.sharing }

// ByHeader tells who wrote r, which need not be decoded. ok is false if it has no extras.SharingHeader.
func (o *Owner) ByHeader(r *kgo.Record) (whose Whose, ok bool) {
	id := Header(r, extras.SharingHeader)
	if slices.Contains(o.ids, string(id)) {
		return Own, true
	}
	// The truncate of a child has not removed the rows of the others.
	if o.adopted[string(id)] && r.Key != nil && string(r.Key) != "{}" {
		return Own, true
	}
	return Foreign, id != nil
}

// Sources returns the values of extras.SharingHeader for which ByHeader may return Own.
func (o *Owner) Sources() []string {
	return slices.Compact(slices.Sorted(slices.Values(slices.AppendSeq(slices.Clone(o.ids), maps.Keys(o.adopted)))))
}

// OtherTable reports whether an envelope names another table.
func (o *Owner) OtherTable(e *Envelope) bool {
	return e.Table != nil && !slices.ContainsFunc(o.names, func(name [2][]byte) bool {
		return bytes.Equal(e.Table, name[1]) && bytes.Equal(e.Schema, name[0])
	})
}

// ByContent tells who wrote a record without extras.SharingHeader. key is its JSON without a schema, and e is nil if
// it has no envelope. Own only means that it is the connector's: the caller must tell the connector's tables apart.
func (o *Owner) ByContent(r *kgo.Record, key []byte, e *Envelope) (Whose, error) {
	// Debezium's own records have a runId, but no position.
	runID := Header(r, "__debezium.context.runId")
	ourRun := runID != nil && string(runID) == o.runID
	var source []byte
	if o.sharing.Field != "" {
		source = Member(key, `"`+o.sharing.Field+`"`)
	}
	positioned := Header(r, "position") != nil
	switch {
	case e != nil && e.Name == nil:
		return Stray, nil
	case e != nil && string(e.Connector) == `"walrelay"`:
		if bytes.Equal(e.Name, o.connector) {
			return Own, nil
		}
		return OtherConnector, nil
	case runID != nil && !ourRun && positioned,
		// The prefix and the database may have had other names.
		e != nil && !ourRun && !bytes.Equal(e.Name, o.prefix),
		e != nil && !ourRun && !bytes.Equal(e.Database, o.database):
		return OtherConnector, nil
	case source != nil && bytes.Equal(source, o.source):
		return Own, nil
	case e == nil && source != nil:
		return Foreign, nil
	case e == nil && o.sharing.HasHeader():
		return Unsure, nil
	case ourRun:
		return Own, nil
	}
	// Databases on different servers can have the same name, and their connectors the same prefix.
	switch others, err := o.OthersWrite(); {
	case others || err != nil:
		return Unsure, err
	case positioned && r.Attrs.IsTransactional(): // like every record of a connector
		return Unproven, nil
	case positioned, e == nil:
		return Stray, nil
	}
	return Own, nil // Debezium wrote it, for this prefix and database
}

// OthersWrite reports whether other connectors may write to the topic. It asks only once, until Forget.
func (o *Owner) OthersWrite() (others bool, err error) {
	if !o.asked && !o.sharing.Shared && o.o.OthersWrite != nil {
		o.others, err = o.o.OthersWrite(o.topic, o.label)
		o.asked = err == nil
	}
	return o.others || o.sharing.Shared, err
}

// Forget makes OthersWrite ask again. Call it after listing the offsets up to which records are read: a connector's
// checkpoint commits with its first record.
func (o *Owner) Forget() { o.asked = false }

// Header returns the value of a record's header, or nil.
func Header(r *kgo.Record, name string) []byte {
	for _, h := range r.Headers {
		if h.Key == name {
			return h.Value
		}
	}
	return nil
}
