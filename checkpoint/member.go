package checkpoint

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"
)

// Member identifies the membership of a captured table. While it is unchanged, the stream has sent every change of
// the table. It is stored by table name, because the name determines the topic. A new table with the same name
// inherits the old table's records.
type Member struct {
	OID    uint32
	Outbox bool
	// Backlog means that the outbox table's existing rows are not all sent yet. Unlike the table's progress, it is
	// kept while the table is not published.
	Backlog bool
	// WasOutbox means that an ordinary table was an outbox table before, so some of its rows were sent as events.
	WasOutbox bool
	// EventsFrom is set for an outbox table that was an ordinary table before. Its earlier changes were delivered, but
	// not as events.
	EventsFrom ChangeID
	// Topic is where its records were sent. It is zero for an outbox table, and if unknown.
	Topic Topic
	// KeyForm describes what topics.shared has added to the keys in Topic. It is empty for nothing.
	KeyForm string
	// Placement describes the partition-by of the records in Topic. It is empty if the whole key decides.
	Placement string
	// Entries lists how the table is published. It is nil if only the OID is known.
	Entries []Entry
	// Constraint is the OID of the primary key that Key comes from, or 0 for another index. It changes if the key
	// is dropped and added again, but not on REINDEX.
	Constraint uint32
	Key        []string // the columns of the records' keys; nil for none
	// File identifies the files that hold the rows. A rewriting ALTER TABLE creates new ones and is not in the
	// stream.
	File string
	// Unlogged holds the OIDs of the unlogged partitions, whose changes are not in the WAL.
	Unlogged []uint32
	// Columns has one comma-separated item per attnum. An item has a four-character hash of each name that the column
	// has had since the last automatic re-read.
	Columns string
	// Types has one comma-separated item per attnum, which FORMAT.md describes. It is empty before format 1.3.
	Types string
	// Enums identifies the labels of each enum in the table's values, as "type OID:count:sum of xmins".
	Enums []string
	// Since is the LSN from which every change of the table is expected under this name.
	Since LSN
	// ReadAt is the position at which the last re-read of the whole table was ordered. It replaces the changes before
	// that, so sending them again would undo it.
	ReadAt LSN
	// Left is the last catalog poll that found the table captured; nil while it still is.
	Left *CatalogPoll
	// Marks lists why the topic may not match the table. It is kept while the table is not captured.
	Marks []StaleMark
	// Repair is nil unless the topic is being repaired.
	Repair *Repair
	// Audit is the JSON object in which the audit keeps its progress, or empty. FORMAT.md describes it.
	Audit string
	// Reread and Stale stand for Marks in formats before 1.3. Reread is why a re-read is due that the configuration
	// does not allow. Stale means that the topic may have outdated rows; it is also set with Marks or a Repair.
	Reread string
	Stale  bool

	// The remaining fields are only used with `types: debezium`.

	Implied []string    // the columns that replace Key; see replication.ImpliedKeys
	Layouts []KeyLayout // of the keys in the topic, newest first
}

// Topic identifies a Kafka topic. A topic that is deleted and created again gets another ID.
type Topic struct {
	Name string
	ID   string // empty if unknown
}

// As applies the configuration to m: whether it is an outbox table, and its record key from source.keys, if any.
func (m Member) As(outbox bool, keys []string) Member {
	m.Outbox = outbox
	if outbox { // events are not sent again when their values change
		m.Columns, m.Types, m.Enums = "", "", nil
	}
	if outbox || len(keys) > 0 {
		m.Implied = nil
	}
	if len(keys) > 0 {
		m.Constraint, m.Key = 0, slices.Sorted(slices.Values(keys))
	}
	return m
}

// Entry is one way in which a publication publishes a table.
type Entry struct {
	Publication uint32 // OID
	// Options is the 32-bit xid that last altered the publication's options or owner.
	Options uint32
	Owner   uint32
	// Row is the OID of the catalog row that lists the table, an ancestor, or the schema; 0 with FOR ALL TABLES.
	// Added is the 32-bit sum of the xid that wrote it and the xids that attached the table to that ancestor.
	// Removing and adding the table, or changing its row filter or column list, writes a new row.
	Row   uint32
	Added uint32
	// Moved is the 32-bit xid that put the table or its ancestor into the published schema. It is 0 if Row does not
	// list a schema, or if it is unknown.
	Moved uint32
	// Sends holds the published operations, a subset of "iudt".
	Sends string
}

// CatalogPoll identifies one read of the catalog. Its result applies to every earlier change.
type CatalogPoll struct {
	LSN LSN // lower bound of the WAL end
	At  time.Time
	// Horizon is the oldest transaction that was running. Everything that becomes visible later has this xid or a
	// higher one.
	Horizon XID
}

// RereadPrefix is the ID prefix of the connector's own requests, for tables whose changes it may have missed.
const RereadPrefix = "reread-"

// IsZero reports whether there was no poll yet.
func (l CatalogPoll) IsZero() bool { return l == CatalogPoll{} }

// setMember stores a member. Members are never removed, because their topics remain.
func setMember(members map[string]Member, table string, m Member) { members[table] = m }

// appendMembers appends members as a JSON object, sorted by table. Up to 64 are sorted on the
// stack.
//
//	| field      | JSON            | meaning                                              |
//	| ---------- | --------------- | ---------------------------------------------------- |
//	| oid        | integer         | Member.OID                                           |
//	| outbox     | true, absent    | Member.Outbox                                        |
//	| backlog    | true, absent    | Member.Backlog                                       |
//	| was_outbox | true, absent    | Member.WasOutbox                                     |
//	| events     | string, absent  | Member.EventsFrom, as a position                     |
//	| topic      | string, absent  | Member.Topic.Name                                    |
//	| topic_id   | string, absent  | Member.Topic.ID                                      |
//	| key_form   | string, absent  | Member.KeyForm                                       |
//	| placement  | string, absent  | Member.Placement                                     |
//	| entries    | array, absent   | Member.Entries                                       |
//	| constraint | integer, absent | Member.Constraint                                    |
//	| key        | [text], absent  | Member.Key                                           |
//	| file       | string, absent  | Member.File                                          |
//	| unlogged   | array, absent   | Member.Unlogged                                      |
//	| columns    | string, absent  | Member.Columns                                       |
//	| types      | string, absent  | Member.Types                                         |
//	| enums      | [text], absent  | Member.Enums                                         |
//	| since      | "X/Y", absent   | Member.Since                                         |
//	| read_at    | "X/Y", absent   | Member.ReadAt                                        |
//	| left       | object, absent  | Member.Left, as looked                               |
//	| reread     | text, absent    | Member.Reread                                        |
//	| implied    | [text], absent  | Member.Implied                                       |
//	| layouts    | array, absent   | Member.Layouts                                       |
//	| marks      | array, absent   | Member.Marks                                         |
//	| repair     | object, absent  | Member.Repair                                        |
//	| audit      | object, absent  | Member.Audit                                         |
//	| stale      | true, absent    | Member.Stale                                         |
func appendMembers(dst []byte, members map[string]Member) []byte {
	var buf [64]string
	tables := slices.AppendSeq(buf[:0], maps.Keys(members))
	slices.Sort(tables)
	dst = append(dst, '{')
	for i, table := range tables {
		if i > 0 {
			dst = append(dst, ',')
		}
		dst = appendString(dst, table)
		dst = append(dst, ':')
		m := members[table]
		dst = appendMember(dst, &m)
	}
	return append(dst, '}')
}

func appendMember(dst []byte, m *Member) []byte {
	dst = append(dst, `{"oid":`...)
	dst = strconv.AppendUint(dst, uint64(m.OID), 10)
	if m.Outbox {
		dst = append(dst, `,"outbox":true`...)
	}
	if m.Backlog {
		dst = append(dst, `,"backlog":true`...)
	}
	if m.WasOutbox {
		dst = append(dst, `,"was_outbox":true`...)
	}
	if !m.EventsFrom.IsZero() {
		dst = appendChangeID(append(dst, `,"events":`...), m.EventsFrom)
	}
	if m.Topic.Name != "" {
		dst = appendString(append(dst, `,"topic":`...), m.Topic.Name)
	}
	if m.Topic.ID != "" {
		dst = appendString(append(dst, `,"topic_id":`...), m.Topic.ID)
	}
	if m.KeyForm != "" {
		dst = appendString(append(dst, `,"key_form":`...), m.KeyForm)
	}
	if m.Placement != "" {
		dst = appendString(append(dst, `,"placement":`...), m.Placement)
	}
	if len(m.Entries) > 0 {
		dst = append(dst, `,"entries":[`...)
		for i := range m.Entries {
			if i > 0 {
				dst = append(dst, ',')
			}
			dst = appendEntry(dst, &m.Entries[i])
		}
		dst = append(dst, ']')
	}
	dst = appendNumber(dst, `,"constraint":`, m.Constraint)
	if m.Key != nil {
		dst = append(dst, `,"key":`...)
		dst = appendKey(dst, m.Key)
	}
	dst = appendStorage(dst, m)
	if m.ReadAt != 0 {
		dst = append(m.ReadAt.Append(append(dst, `,"read_at":"`...)), '"')
	}
	if m.Since != 0 {
		dst = append(dst, `,"since":"`...)
		dst = append(m.Since.Append(dst), '"')
	}
	if m.Left != nil {
		dst = append(dst, `,"left":`...)
		dst = appendPoll(dst, m.Left)
	}
	if m.Reread != "" {
		dst = append(dst, `,"reread":`...)
		dst = appendText(dst, m.Reread)
	}
	if m.Implied != nil {
		dst = appendKey(append(dst, `,"implied":`...), m.Implied)
	}
	if len(m.Layouts) > 0 {
		dst = appendJSON(append(dst, `,"layouts":`...), m.Layouts)
	}
	if len(m.Marks) > 0 {
		dst = appendMarks(append(dst, `,"marks":`...), m.Marks)
	}
	if m.Repair != nil {
		dst = appendRepair(append(dst, `,"repair":`...), m.Repair)
	}
	if m.Audit != "" {
		dst = append(append(dst, `,"audit":`...), m.Audit...)
	}
	if m.Stale {
		dst = append(dst, `,"stale":true`...)
	}
	return append(dst, '}')
}

// appendStorage appends the fields that describe the table's files and columns.
func appendStorage(dst []byte, m *Member) []byte {
	if m.File != "" {
		dst = appendString(append(dst, `,"file":`...), m.File)
	}
	if len(m.Unlogged) > 0 {
		dst = append(dst, `,"unlogged":[`...)
		for _, oid := range m.Unlogged {
			dst = append(strconv.AppendUint(dst, uint64(oid), 10), ',')
		}
		dst[len(dst)-1] = ']'
	}
	if m.Columns != "" {
		dst = appendString(append(dst, `,"columns":`...), m.Columns)
	}
	if m.Types != "" {
		dst = appendString(append(dst, `,"types":`...), m.Types)
	}
	if m.Enums != nil {
		dst = appendKey(append(dst, `,"enums":`...), m.Enums)
	}
	return dst
}

// appendEntry appends an entry.
//
//	| field       | JSON            | meaning           |
//	| ----------- | --------------- | ----------------- |
//	| publication | integer         | Entry.Publication |
//	| options     | integer         | Entry.Options     |
//	| owner       | integer         | Entry.Owner       |
//	| row         | integer, absent | Entry.Row         |
//	| added       | integer, absent | Entry.Added       |
//	| moved       | integer, absent | Entry.Moved       |
//	| sends       | string          | Entry.Sends       |
func appendEntry(dst []byte, e *Entry) []byte {
	dst = append(dst, `{"publication":`...)
	dst = strconv.AppendUint(dst, uint64(e.Publication), 10)
	dst = append(dst, `,"options":`...)
	dst = strconv.AppendUint(dst, uint64(e.Options), 10)
	dst = append(dst, `,"owner":`...)
	dst = strconv.AppendUint(dst, uint64(e.Owner), 10)
	dst = appendNumber(dst, `,"row":`, e.Row)
	dst = appendNumber(dst, `,"added":`, e.Added)
	dst = appendNumber(dst, `,"moved":`, e.Moved)
	dst = append(dst, `,"sends":`...)
	dst = appendString(dst, e.Sends)
	return append(dst, '}')
}

// appendNumber appends a JSON field unless n is 0.
func appendNumber(dst []byte, name string, n uint32) []byte {
	if n == 0 {
		return dst
	}
	return strconv.AppendUint(append(dst, name...), uint64(n), 10)
}

// appendPoll appends {"lsn":"X/Y","at_us":n,"horizon":n}. It omits at_us if the time is unknown.
func appendPoll(dst []byte, l *CatalogPoll) []byte {
	dst = append(dst, `{"lsn":"`...)
	dst = l.LSN.Append(dst)
	dst = append(dst, '"')
	if !l.At.IsZero() {
		dst = append(dst, `,"at_us":`...)
		dst = strconv.AppendInt(dst, l.At.UnixMicro(), 10)
	}
	dst = append(dst, `,"horizon":`...)
	dst = strconv.AppendUint(dst, uint64(l.Horizon), 10)
	return append(dst, '}')
}

type memberRecord struct {
	OID        *uint32       `json:"oid"`
	Outbox     bool          `json:"outbox"`
	Backlog    bool          `json:"backlog"`
	WasOutbox  bool          `json:"was_outbox"`
	EventsFrom *string       `json:"events"`
	Topic      string        `json:"topic"`
	TopicID    string        `json:"topic_id"`
	KeyForm    string        `json:"key_form"`
	Placement  string        `json:"placement"`
	Entries    []entryRecord `json:"entries"`
	Constraint uint32        `json:"constraint"`
	Key        jsonKey       `json:"key"`
	File       string        `json:"file"`
	Unlogged   []uint32      `json:"unlogged"`
	Columns    string        `json:"columns"`
	Types      string        `json:"types"`
	Enums      jsonKey       `json:"enums"`
	Since      jsonLSN       `json:"since"`
	ReadAt     jsonLSN       `json:"read_at"`
	Left       *pollRecord   `json:"left"`
	Reread     jsonText      `json:"reread"`
	Implied    jsonKey       `json:"implied"`
	Layouts    []KeyLayout   `json:"layouts"`
	Marks      []StaleMark   `json:"marks"`
	Repair     *repairRecord `json:"repair"`
	Stale      bool          `json:"stale"`

	Audit json.RawMessage `json:"audit"`
}

type entryRecord struct {
	Publication uint32 `json:"publication"`
	Options     uint32 `json:"options"`
	Owner       uint32 `json:"owner"`
	Row         uint32 `json:"row"`
	Added       uint32 `json:"added"`
	Moved       uint32 `json:"moved"`
	Sends       string `json:"sends"`
}

type pollRecord struct {
	LSN     jsonLSN `json:"lsn"`
	AtUS    *int64  `json:"at_us"`
	Horizon uint64  `json:"horizon"`
}

func (r *pollRecord) poll() CatalogPoll {
	return CatalogPoll{LSN: LSN(r.LSN), At: timeOf(r.AtUS), Horizon: XID(r.Horizon)}
}

// membersOf decodes members.
func membersOf(records map[string]*memberRecord) (map[string]Member, error) {
	if len(records) == 0 {
		return nil, nil
	}
	out := make(map[string]Member, len(records))
	for table, r := range records {
		if r == nil || r.OID == nil {
			return nil, fmt.Errorf("member %s: %w", quote(table), errors.New(`"oid" is missing`))
		}
		m := Member{OID: *r.OID, Outbox: r.Outbox, Constraint: r.Constraint, Key: r.Key.key(), File: r.File,
			Since: LSN(r.Since), Reread: string(r.Reread), Backlog: r.Backlog, Types: r.Types,
			ReadAt: LSN(r.ReadAt)}
		m.Unlogged, m.Columns, m.Enums = append(m.Unlogged, r.Unlogged...), r.Columns, r.Enums.key()
		m.Implied, m.Layouts, m.Stale = r.Implied.key(), append(m.Layouts, r.Layouts...), r.Stale
		m.Marks, m.Repair, m.Audit = append(m.Marks, r.Marks...), r.Repair.repair(), string(r.Audit)
		m.Topic, m.KeyForm, m.WasOutbox = Topic{Name: r.Topic, ID: r.TopicID}, r.KeyForm, r.WasOutbox
		m.Placement = r.Placement
		if r.EventsFrom != nil {
			var err error
			if m.EventsFrom, err = changeID(r.EventsFrom); err != nil {
				return nil, fmt.Errorf("member %s: %w", quote(table), err)
			}
		}
		for _, e := range r.Entries {
			m.Entries = append(m.Entries, Entry(e))
		}
		if r.Left != nil {
			left := r.Left.poll()
			m.Left = &left
		}
		out[table] = m
	}
	return out, nil
}
