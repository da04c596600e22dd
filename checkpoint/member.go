package checkpoint

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Member identifies the membership of a captured table. While it is unchanged, the stream has sent every change of
// the table. It is stored by table name, because the name determines the topic. A new table with the same name
// inherits the old table's records.
//
// A Member without OID, Left and Marks makes a Log forget the name, its columns, and the partition count of Topic.
type Member struct {
	OID    uint32
	Outbox bool
	// Backlog means that the outbox table's existing rows are not all sent yet. Unlike the table's progress, it is
	// kept while the table is not published.
	Backlog bool
	// WasOutbox means that an ordinary table was an outbox table before, so some of its rows were sent as events.
	WasOutbox bool
	// EventsFrom is set for a table that has become an outbox after the first start. Its earlier changes are no events.
	// It may be ahead of the position, and then moves back to the first insert under a name with an outbox entry.
	EventsFrom ChangeID
	// Began is the earliest known poll that found the table captured as an outbox. Every later insert is an event.
	Began CatalogPoll
	// Sender is the table that has had the last event under this name, if that is another one than OID.
	Sender uint32
	// ChangesRows means that the application changes rows of the outbox in the transaction that inserts them.
	ChangesRows bool
	// Asked names the last rows that have waited because of what the catalog showed. FORMAT.md describes it.
	Asked string
	// LeftOut lists the last inserts that the operator has called copies.
	LeftOut []LeftOut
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
	// Key lists the columns of the records' keys, or is nil for none.
	Key []string
	// File identifies the files that hold the rows. A rewriting ALTER TABLE creates new ones and is not in the
	// stream.
	File string
	// Rewriter is the 32-bit xid of an ALTER TABLE that may have rewritten the table just before its first poll, or 0.
	Rewriter uint32
	// Unlogged holds the OIDs of the unlogged partitions, whose changes are not in the WAL.
	Unlogged []uint32
	// Columns has one comma-separated item per attnum. An item has a four-character hash of each name that the column
	// has had since the last automatic re-read.
	Columns string
	// UnpolledColumns has the column names that records have had and Columns lacks, hashed as there. Each has the LSN
	// of its first record. FORMAT.md describes one further item. The map is immutable.
	UnpolledColumns map[string]LSN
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
	// Wrote describes the last record under this name. It is nil if there was none since the last repair began, or since
	// a format before 1.6.
	Wrote *Written
	// Guests holds the OIDs of the last other tables that have written under this name before any poll saw them.
	Guests []uint32
	// FormerKeyTypes lists the other types that the key's columns have had, while the topic may still have such keys.
	// FORMAT.md describes an item.
	FormerKeyTypes []string
	// Marks lists why the topic may not match the table. It is kept while the table is not captured.
	Marks []StaleMark
	// Repair is nil unless the topic is being repaired.
	Repair *Repair
	// Audit is the JSON object in which the audit keeps its progress, or empty. FORMAT.md describes it.
	Audit string
	// Content is the JSON object that describes what the records contain, or empty. FORMAT.md describes it.
	Content string

	// The remaining fields are only used with `types: debezium`.

	Implied []string    // the columns that replace Key; see replication.ImpliedKeys
	Layouts []KeyLayout // of the keys in the topic, newest first
}

// Written is what all records under one name have in common, unless their topic needs a repair. It is immutable.
type Written struct {
	OID uint32
	Key []string // sorted; nil for none
	// Implied means that `types: debezium` has chosen Key in place of the table's own.
	Implied bool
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

// isRemoval reports whether m stands for the removal of a member.
func (m Member) isRemoval() bool { return m.OID == 0 && m.Left == nil && m.Marks == nil }

// setMember stores or removes a member.
func setMember(members map[string]Member, table string, m Member) {
	if m.isRemoval() {
		delete(members, table)
	} else {
		members[table] = m
	}
}

// appendMember appends m in the form of memberRecord.
func appendMember(dst []byte, m Member) []byte {
	dst = append(dst, '{')
	dst = field(dst, "oid", m.OID, appendNumber)
	dst = optional(dst, "outbox", m.Outbox, strconv.AppendBool)
	dst = optional(dst, "backlog", m.Backlog, strconv.AppendBool)
	dst = optional(dst, "was_outbox", m.WasOutbox, strconv.AppendBool)
	dst = optional(dst, "events", m.EventsFrom, appendChangeID)
	dst = optional(dst, "began", m.Began, appendPoll)
	dst = optional(dst, "sender", m.Sender, appendNumber)
	dst = optional(dst, "changes_rows", m.ChangesRows, strconv.AppendBool)
	dst = optional(dst, "asked", m.Asked, appendString)
	dst = optionalList(dst, "left_out", m.LeftOut, appendLeftOut)
	dst = optional(dst, "topic", m.Topic.Name, appendString)
	dst = optional(dst, "topic_id", m.Topic.ID, appendString)
	dst = optional(dst, "key_form", m.KeyForm, appendString)
	dst = optional(dst, "placement", m.Placement, appendString)
	dst = optionalList(dst, "entries", m.Entries, appendEntry)
	dst = optional(dst, "constraint", m.Constraint, appendNumber)
	dst = optionalKey(dst, "key", m.Key)
	dst = optional(dst, "file", m.File, appendString)
	dst = optional(dst, "rewriter", m.Rewriter, appendNumber)
	dst = optionalList(dst, "unlogged", m.Unlogged, appendNumber)
	dst = optional(dst, "columns", m.Columns, appendString)
	dst = optionalMap(dst, "unpolled_columns", m.UnpolledColumns, appendString, appendLSN)
	dst = optional(dst, "types", m.Types, appendString)
	dst = optionalKey(dst, "enums", m.Enums)
	dst = optional(dst, "read_at", m.ReadAt, appendLSN)
	dst = optional(dst, "since", m.Since, appendLSN)
	if m.Left != nil {
		dst = field(dst, "left", *m.Left, appendPoll)
	}
	dst = optional(dst, "wrote", m.Wrote, appendWritten)
	dst = optionalList(dst, "guests", m.Guests, appendNumber)
	dst = optionalKey(dst, "former_key_types", m.FormerKeyTypes)
	dst = optionalKey(dst, "implied", m.Implied)
	dst = optionalList(dst, "layouts", m.Layouts, appendJSON)
	dst = optionalList(dst, "marks", m.Marks, appendMark)
	dst = optional(dst, "repair", m.Repair, appendRepair)
	if m.Content != "" {
		dst = append(appendName(dst, "content"), m.Content...)
	}
	if m.Audit != "" {
		dst = append(appendName(dst, "audit"), m.Audit...)
	}
	return append(dst, '}')
}

// appendWritten appends w in the form of writtenRecord.
func appendWritten(dst []byte, w *Written) []byte {
	dst = append(dst, '{')
	dst = field(dst, "oid", w.OID, appendNumber)
	dst = optionalKey(dst, "key", w.Key)
	dst = optional(dst, "implied", w.Implied, strconv.AppendBool)
	return append(dst, '}')
}

// appendEntry appends e in the form of entryRecord.
func appendEntry(dst []byte, e Entry) []byte {
	dst = append(dst, '{')
	dst = field(dst, "publication", e.Publication, appendNumber)
	dst = field(dst, "options", e.Options, appendNumber)
	dst = field(dst, "owner", e.Owner, appendNumber)
	dst = optional(dst, "row", e.Row, appendNumber)
	dst = optional(dst, "added", e.Added, appendNumber)
	dst = optional(dst, "moved", e.Moved, appendNumber)
	dst = field(dst, "sends", e.Sends, appendString)
	return append(dst, '}')
}

// appendPoll appends l in the form of pollRecord.
func appendPoll(dst []byte, l CatalogPoll) []byte {
	dst = append(dst, '{')
	dst = field(dst, "lsn", l.LSN, appendLSN)
	dst = optionalTime(dst, "at_us", l.At)
	dst = field(dst, "horizon", l.Horizon, appendNumber)
	return append(dst, '}')
}

type memberRecord struct {
	OID        *uint32       `json:"oid"`
	Outbox     bool          `json:"outbox"`
	Backlog    bool          `json:"backlog"`
	WasOutbox  bool          `json:"was_outbox"`
	EventsFrom *string       `json:"events"`
	Began      *pollRecord   `json:"began"`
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
	Implied    jsonKey       `json:"implied"`
	Layouts    []KeyLayout   `json:"layouts"`
	Marks      []StaleMark   `json:"marks"`
	Repair     *repairRecord `json:"repair"`

	Audit   json.RawMessage `json:"audit"`
	Content json.RawMessage `json:"content"`
	Wrote   *writtenRecord  `json:"wrote"`
	Guests  []uint32        `json:"guests"`

	FormerKeyTypes  jsonKey            `json:"former_key_types"`
	UnpolledColumns map[string]jsonLSN `json:"unpolled_columns"`
	Rewriter        uint32             `json:"rewriter"`
	Sender          uint32             `json:"sender"`
	ChangesRows     bool               `json:"changes_rows"`
	Asked           string             `json:"asked"`
	LeftOut         []leftOutRecord    `json:"left_out"`

	formerFields
}

type writtenRecord struct {
	OID     uint32  `json:"oid"`
	Key     jsonKey `json:"key"`
	Implied bool    `json:"implied"`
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

// lsnsOf decodes a map of LSNs. An empty one becomes nil.
func lsnsOf(records map[string]jsonLSN) map[string]LSN {
	if len(records) == 0 {
		return nil
	}
	lsns := make(map[string]LSN, len(records))
	for name, lsn := range records {
		lsns[name] = LSN(lsn)
	}
	return lsns
}

// membersOf decodes the members of a record with this version.
func membersOf(records map[string]*memberRecord, version string) (map[string]Member, error) {
	if len(records) == 0 {
		return nil, nil
	}
	out := make(map[string]Member, len(records))
	for table, r := range records {
		if r == nil || r.OID == nil {
			return nil, fmt.Errorf("member %s: %w", quote(table), errors.New(`"oid" is missing`))
		}
		m := Member{OID: *r.OID, Outbox: r.Outbox, Constraint: r.Constraint, Key: r.Key.key(), File: r.File,
			Since: LSN(r.Since), Backlog: r.Backlog, Types: r.Types,
			ReadAt: LSN(r.ReadAt)}
		m.Unlogged, m.Columns, m.Enums = append(m.Unlogged, r.Unlogged...), r.Columns, r.Enums.key()
		m.Implied, m.Layouts = r.Implied.key(), append(m.Layouts, r.Layouts...)
		m.Marks, m.Repair, m.Audit = append(m.Marks, r.Marks...), r.Repair.repair(), string(r.Audit)
		m.Topic, m.KeyForm, m.WasOutbox = Topic{Name: r.Topic, ID: r.TopicID}, r.KeyForm, r.WasOutbox
		m.Placement, m.Guests = r.Placement, append(m.Guests, r.Guests...)
		m.FormerKeyTypes, m.Content = r.FormerKeyTypes.key(), string(r.Content)
		m.UnpolledColumns, m.Rewriter = lsnsOf(r.UnpolledColumns), r.Rewriter
		if w := r.Wrote; w != nil {
			m.Wrote = &Written{OID: w.OID, Key: w.Key.key(), Implied: w.Implied}
		}
		var err error
		m.Sender, m.Asked, m.ChangesRows = r.Sender, r.Asked, r.ChangesRows
		if m.LeftOut, err = leftOutOf(r.LeftOut); err == nil && r.EventsFrom != nil {
			m.EventsFrom, err = changeID(r.EventsFrom)
		}
		if err != nil {
			return nil, fmt.Errorf("member %s: %w", quote(table), err)
		}
		for _, e := range r.Entries {
			m.Entries = append(m.Entries, Entry(e))
		}
		if r.Began != nil {
			m.Began = r.Began.poll()
		}
		if r.Left != nil {
			left := r.Left.poll()
			m.Left = &left
		}
		if strings.HasPrefix(version, "1.") {
			m = upgradeMember(table, m, r.formerFields)
		}
		out[table] = m
	}
	return out, nil
}
