package checkpoint

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// Member identifies the membership of a captured table. While it is unchanged, the stream has sent every change of
// the table. It is stored by table name, because the name determines the topic. A new table with the same name
// inherits the old table's records.
//
// A Member without OID, Left and Marks makes a Log forget the name, its columns, and the partition count of Topic.
type Member struct {
	OID    uint32 `json:"oid"`
	Outbox bool   `json:"outbox,omitzero"`
	// Backlog means that the outbox table's existing rows are not all sent yet. Unlike the table's progress, it is
	// kept while the table is not published.
	Backlog bool `json:"backlog,omitzero"`
	// WasOutbox means that an ordinary table was an outbox table before, so some of its rows were sent as events.
	WasOutbox bool `json:"was_outbox,omitzero"`
	// EventsFrom is set for a table that has become an outbox after the first start. Its earlier changes are no events.
	// It may be ahead of the position, and then moves back to the first insert under a name with an outbox entry.
	EventsFrom ChangeID `json:"events,omitzero"`
	// Began is the earliest known poll that found the table captured as an outbox. Every later insert is an event.
	Began CatalogPoll `json:"began,omitzero"`
	// Sender is the table that has had the last event under this name, if that is another one than OID.
	Sender uint32 `json:"sender,omitzero"`
	// ChangesRows means that the application changes rows of the outbox in the transaction that inserts them.
	ChangesRows bool `json:"changes_rows,omitzero"`
	// Asked names the last rows that have waited because of what the catalog showed. FORMAT.md describes it.
	Asked string `json:"asked,omitzero"`
	// LeftOut lists the last inserts that the operator has called copies.
	LeftOut []LeftOut `json:"left_out,omitempty"`
	// Topic is where its records were sent. It is zero for an outbox table, and if unknown.
	Topic Topic `json:",embed"`
	// KeyForm describes what topics.shared has added to the keys in Topic. It is empty for nothing.
	KeyForm string `json:"key_form,omitzero"`
	// Placement describes the partition-by of the records in Topic. It is empty if the whole key decides.
	Placement string `json:"placement,omitzero"`
	// Entries lists how the table is published. It is nil if only the OID is known.
	Entries []Entry `json:"entries,omitempty"`
	// Constraint is the OID of the primary key that Key comes from, or 0 for another index. It changes if the key
	// is dropped and added again, but not on REINDEX.
	Constraint uint32 `json:"constraint,omitzero"`
	// Key lists the columns of the records' keys, or is nil for none.
	Key []string `json:"key,omitzero"`
	// File identifies the files that hold the rows. A rewriting ALTER TABLE creates new ones and is not in the
	// stream.
	File string `json:"file,omitzero"`
	// Rewriter is the 32-bit xid of an ALTER TABLE that may have rewritten the table just before its first poll, or 0.
	Rewriter uint32 `json:"rewriter,omitzero"`
	// Unlogged holds the OIDs of the unlogged partitions, whose changes are not in the WAL.
	Unlogged []uint32 `json:"unlogged,omitempty"`
	// Columns has one comma-separated item per attnum. An item has a four-character hash of each name that the column
	// has had since the last automatic re-read.
	Columns string `json:"columns,omitzero"`
	// UnpolledColumns has the column names that records have had and Columns lacks, hashed as there. Each has the LSN
	// of its first record. FORMAT.md describes one further item. The map is immutable.
	UnpolledColumns map[string]LSN `json:"unpolled_columns,omitempty"`
	// Types has one comma-separated item per attnum, which FORMAT.md describes. It is empty before format 1.3.
	Types string `json:"types,omitzero"`
	// Enums identifies the labels of each enum in the table's values, as "type OID:count:sum of xmins".
	Enums []string `json:"enums,omitzero"`
	// Since is the LSN from which every change of the table is expected under this name.
	Since LSN `json:"since,omitzero"`
	// ReadAt is the position at which the last re-read of the whole table was ordered. It replaces the changes before
	// that, so sending them again would undo it.
	ReadAt LSN `json:"read_at,omitzero"`
	// Left is the last catalog poll that found the table captured; nil while it still is.
	Left *CatalogPoll `json:"left,omitempty"` // omitzero would drop a pointer to the zero CatalogPoll
	// Wrote describes the last record under this name. It is nil if there was none since the last repair began, or since
	// a format before 1.6.
	Wrote *Written `json:"wrote,omitzero"`
	// Guests holds the OIDs of the last other tables that have written under this name before any poll saw them.
	Guests []uint32 `json:"guests,omitempty"`
	// FormerKeyTypes lists the other types that the key's columns have had, while the topic may still have such keys.
	// FORMAT.md describes an item.
	FormerKeyTypes []string `json:"former_key_types,omitzero"`
	// Marks lists why the topic may not match the table. It is kept while the table is not captured.
	Marks []StaleMark `json:"marks,omitempty"`
	// Repair is nil unless the topic is being repaired.
	Repair *Repair `json:"repair,omitzero"`
	// Audit is the JSON object in which the audit keeps its progress, or empty. FORMAT.md describes it.
	Audit string `json:"-"` // see memberRecord
	// Content is the JSON object that describes what the records contain, or empty. FORMAT.md describes it.
	Content string `json:"-"` // see memberRecord

	// The remaining fields are only used with `types: debezium`.

	Implied []string    `json:"implied,omitzero"`  // the columns that replace Key; see replication.ImpliedKeys
	Layouts []KeyLayout `json:"layouts,omitempty"` // of the keys in the topic, newest first
}

// Written is what all records under one name have in common, unless their topic needs a repair. It is immutable.
type Written struct {
	OID uint32   `json:"oid"`
	Key []string `json:"key,omitzero"` // sorted; nil for none
	// Implied means that `types: debezium` has chosen Key in place of the table's own.
	Implied bool `json:"implied,omitzero"`
}

// Topic identifies a Kafka topic. A topic that is deleted and created again gets another ID.
type Topic struct {
	Name string `json:"topic,omitzero"`
	ID   string `json:"topic_id,omitzero"` // empty if unknown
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
	Publication uint32 `json:"publication"` // OID
	// Options is the 32-bit xid that last altered the publication's options or owner.
	Options uint32 `json:"options"`
	Owner   uint32 `json:"owner"`
	// Row is the OID of the catalog row that lists the table, an ancestor, or the schema; 0 with FOR ALL TABLES.
	// Added is the 32-bit sum of the xid that wrote it and the xids that attached the table to that ancestor.
	// Removing and adding the table, or changing its row filter or column list, writes a new row.
	Row   uint32 `json:"row,omitzero"`
	Added uint32 `json:"added,omitzero"`
	// Moved is the 32-bit xid that put the table or its ancestor into the published schema. It is 0 if Row does not
	// list a schema, or if it is unknown.
	Moved uint32 `json:"moved,omitzero"`
	// Sends holds the published operations, a subset of "iudt".
	Sends string `json:"sends"`
}

// CatalogPoll identifies one read of the catalog. Its result applies to every earlier change.
type CatalogPoll struct {
	LSN LSN       `json:"lsn"` // lower bound of the WAL end
	At  time.Time `json:"at_us,omitzero"`
	// Horizon is the oldest transaction that was running. Everything that becomes visible later has this xid or a
	// higher one.
	Horizon XID `json:"horizon"`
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

// memberRecord is the stored form of a Member.
type memberRecord struct {
	Member
	RawContent rawJSON `json:"content,omitzero"`
	RawAudit   rawJSON `json:"audit,omitzero"`
	formerFields
}

func memberRecords(members map[string]Member) map[string]*memberRecord {
	records := make(map[string]*memberRecord, len(members))
	for table, m := range members {
		records[table] = &memberRecord{Member: m, RawContent: rawJSON(m.Content), RawAudit: rawJSON(m.Audit)}
	}
	return records
}

// membersOf returns the members of a record with this version. Empty lists become nil.
func membersOf(records map[string]*memberRecord, version string) (map[string]Member, error) {
	members := make(map[string]Member, len(records))
	for table, r := range records {
		if r == nil {
			return nil, fmt.Errorf("member %s is null", quote(table))
		}
		m := r.Member
		m.Content, m.Audit = string(r.RawContent), string(r.RawAudit)
		m.Entries, m.Marks, m.LeftOut = nilIfEmpty(m.Entries), nilIfEmpty(m.Marks), nilIfEmpty(m.LeftOut)
		m.Unlogged, m.Guests, m.Layouts = nilIfEmpty(m.Unlogged), nilIfEmpty(m.Guests), nilIfEmpty(m.Layouts)
		m.UnpolledColumns = nilIfEmptyMap(m.UnpolledColumns)
		if m.Repair != nil {
			m.Repair.Offsets, m.Repair.Kept = nilIfEmpty(m.Repair.Offsets), nilIfEmpty(m.Repair.Kept)
		}
		if strings.HasPrefix(version, "1.") {
			m = upgradeMember(table, m, r.formerFields)
		}
		members[table] = m
	}
	return nilIfEmptyMap(members), nil
}
