package verify

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/base/quoting"
)

// Report is the result of a run. -o json prints its JSON encoding.
type Report struct {
	Name   string        `json:"name"`
	Tables []TableReport `json:"tables"`
	// Differences is the total over all tables.
	Differences int64 `json:"differences"`
	// Refused is the number of tables that could not be compared.
	Refused int `json:"refused"`
	// Incomplete is the number of tables whose result is Incomplete.
	Incomplete int     `json:"incomplete,omitempty"`
	Seconds    float64 `json:"seconds"`
	// Notes describe what was skipped.
	Notes []string `json:"notes,omitempty"`
}

// Table kinds, by how they are compared.
const (
	KindTable   = "table"   // by key
	KindKeyless = "keyless" // as a multiset of rows
	KindOutbox  = "outbox"  // event by event
)

// TableReport is the result for one table.
type TableReport struct {
	Table string `json:"table"`
	Kind  string `json:"kind"`
	Topic string `json:"topic,omitempty"` // for an outbox: the topics of its rows, comma-separated
	// Snapshot is the MVCC snapshot that was compared, and LSN is the end of WAL at that time.
	Snapshot string `json:"snapshot,omitempty"`
	LSN      string `json:"lsn,omitempty"`

	Rows     int64 `json:"rows"`     // in the table
	Records  int64 `json:"records"`  // in the topic and visible in the snapshot
	Compared int64 `json:"compared"` // keys, rows or events
	Equal    int64 `json:"equal"`

	Missing    int64 `json:"missing"`    // in the table, not in the topic
	Extra      int64 `json:"extra"`      // in the topic, not in the table
	Differing  int64 `json:"differing"`  // in both, with different values
	Doubled    int64 `json:"doubled"`    // duplicate records
	Disordered int64 `json:"disordered"` // events that follow a later one of their aggregate, and keys in two partitions
	Unreadable int64 `json:"unreadable"` // records that are not in the connector's format
	// Undelivered counts the events that are dead letters, and the rows that are no valid events.
	Undelivered int64 `json:"undelivered,omitempty"`

	// These are no differences. Accepted counts the doubled and disordered records that were accepted, or that a repair
	// follows. Kept counts the keys without a row that were accepted with walrelay dismiss.
	Accepted int64 `json:"accepted,omitempty"`
	Kept     int64 `json:"kept,omitempty"`

	// Repaired counts the rows that differed before verify --repair, and no longer do.
	Repaired int64 `json:"repaired,omitempty"`

	Sampled bool     `json:"sampled,omitempty"`
	Seconds float64  `json:"seconds"`
	Notes   []string `json:"notes,omitempty"`
	// Refused is the reason why the table could not be compared. If it is set, the counts are not valid.
	Refused string          `json:"refused,omitempty"`
	refusal problem.Message // Refused in parts
	// Incomplete is why the table is not known to equal its topic, although no difference was found. Remedy ends that.
	Incomplete string `json:"incomplete,omitempty"`
	Remedy     string `json:"remedy,omitempty"`
	// Found lists the first differences. The counts above cover all of them.
	Found []Difference `json:"found,omitempty"`

	uncertain   int64 // differences whose transaction may not be visible in the snapshot
	changing    int64 // keys written during the pass that match an intermediate state
	partial     bool  // some columns were not compared
	defaulted   int64
	trimmed     int64 // rows whose largest values are not in the topic
	unfit       int64 // rows with a value that the schema cannot express; the pass over all keys counts them
	unsure      int64 // keys without a row whose last record has flagUnsure
	gone        int64 // keyless: rows in the topic that are no longer in the table
	history     int64 // outbox: like unverified, but known to be from no gap
	unverified  int64 // outbox: missing rows that may be older than the connector
	expirable   int64 // outbox: missing rows whose events may have expired
	deadLetters int64 // outbox: events that are dead letters
	skipped     int64 // differences that source.skip explains
	truncatable int64 // rows in the topic that a skipped truncate may have left
	leftOut     int64 // rows without a record that snapshot.rows explains
	unknown     int64 // rows that lack a record or a value, which Kafka may have removed
	perishable  int64 // see fold.Coverage
	rewound     int64 // keys whose last record is an older one from a replay
	split       int64 // keys that are in two partitions

	repairNotes     []string // those of Notes that noteRepair has added
	firstAccepted   string
	onlyLetters     bool // an outbox of which only the dead letters were read
	lostHistory     bool // the topic has records that this server has never committed
	keepsPartial    bool // rows that source.skip keeps may lack a value
	keepsDeleted    bool // the publication omits deletes
	keepsPartitions bool // source.dropped-partitions: keep
}

// Differences returns the total number of differences.
func (t *TableReport) Differences() int64 {
	return t.Missing + t.Extra + t.Differing + t.Doubled + t.Disordered + t.Unreadable + t.Undelivered
}

// Difference is one key, row or event that is not the same on both sides.
type Difference struct {
	Kind string `json:"kind"` // missing, extra, differing, doubled, disordered or unreadable
	Key  Value  `json:"key"`
	// Columns lists the columns that differ. It is empty if the whole row is affected.
	Columns []string `json:"columns,omitempty"`
	Table   Value    `json:"table,omitempty"` // the value in the table, limited to Columns if set
	Topic   Value    `json:"topic,omitempty"`
	// Where is the topic, partition and offset of a record.
	Where string `json:"where,omitempty"`

	// An audit needs these for a repair.
	id   []byte  // of the row
	live []order // the records that keep an extra key alive
}

// Value is the raw JSON from the table or the topic, or nil if there is none.
type Value []byte

const maxShown = 2 << 10 // bytes of a value in the report

// MarshalJSON returns the raw value, or a JSON string if the value is too long or not valid JSON.
func (v Value) MarshalJSON() ([]byte, error) {
	if len(v) == 0 {
		return []byte("null"), nil
	}
	if len(v) <= maxShown && json.Valid(v) {
		return v, nil
	}
	return json.Marshal(v.String())
}

// String formats the value for display, truncated if it is long.
func (v Value) String() string {
	if len(v) == 0 {
		return "(none)"
	}
	if len(v) <= maxShown {
		return strings.ToValidUTF8(string(v), "\uFFFD")
	}
	cut := maxShown
	for cut > 0 && !utf8.RuneStart(v[cut]) {
		cut--
	}
	return fmt.Sprintf("%s… (%d bytes)", strings.ToValidUTF8(string(v[:cut]), "\uFFFD"), len(v))
}

// maxFound is how many differences of a table are listed.
const maxFound = 20

// add counts a difference, and keeps the first ones.
func (t *TableReport) add(d Difference, uncertain bool) {
	switch d.Kind {
	case kindMissing:
		t.Missing++
	case kindExtra:
		t.Extra++
	case kindDiffering:
		t.Differing++
	case kindDoubled:
		t.Doubled++
	case kindDisordered:
		t.Disordered++
	case kindUnreadable:
		t.Unreadable++
	}
	if uncertain {
		t.uncertain++
	}
	if len(t.Found) < maxFound {
		d.Key, d.Table, d.Topic = bytes.Clone(d.Key), bytes.Clone(d.Table), bytes.Clone(d.Topic)
		t.Found = append(t.Found, d)
	}
}

// The kinds of differences.
const (
	kindMissing    = "missing"
	kindExtra      = "extra"
	kindDiffering  = "differing"
	kindDoubled    = "doubled"
	kindDisordered = "disordered"
	kindUnreadable = "unreadable"
)

// Write prints the report as text. quiet leaves out the tables that are equal and have no note.
func (r *Report) Write(w io.Writer, quiet bool) error {
	var b strings.Builder
	for _, equal := range []bool{true, false} { // what needs attention comes last, where it stays on the screen
		for i := range r.Tables {
			t := &r.Tables[i]
			if quiet && equal && len(t.Notes) == 0 {
				continue
			}
			if equal == (t.Refused+t.Incomplete == "" && t.Differences() == 0) {
				t.write(&b)
			}
		}
	}
	for _, note := range r.Notes {
		fmt.Fprintf(&b, "note: %s\n", note)
	}
	switch {
	case r.Differences > 0:
		fmt.Fprintf(&b, "%d differences in %d tables, %s\n", r.Differences, len(r.Tables), seconds(r.Seconds))
	case r.Incomplete > 0:
		fmt.Fprintf(&b, "%d of %d tables could be compared only in part, %s\n", r.Incomplete, len(r.Tables),
			seconds(r.Seconds))
	case r.Refused == 0:
		fmt.Fprintf(&b, "no difference in %d tables, %s\n", len(r.Tables), seconds(r.Seconds))
	}
	if r.Refused > 0 {
		fmt.Fprintf(&b, "%d of %d tables could not be compared, %s\n", r.Refused, len(r.Tables), seconds(r.Seconds))
	}
	if _, err := io.WriteString(w, b.String()); err != nil {
		return fmt.Errorf("print the report: %w", err)
	}
	return nil
}

func seconds(s float64) string {
	return time.Duration(s * float64(time.Second)).Round(10 * time.Millisecond).String()
}

func (t *TableReport) write(b *strings.Builder) {
	if t.Refused != "" {
		m := t.refusal
		m.Text = t.Table + ": refused: " + cmp.Or(m.Text, t.Refused)
		b.WriteString(strings.TrimPrefix(advise.Format(advise.Escape(m), "  ", 0), "  "))
		if t.Undelivered > 0 {
			t.writeLetters(b)
		}
		return
	}
	if t.onlyLetters {
		t.writeLetters(b)
		return
	}
	verdict := "equal"
	if n := t.Differences(); n > 0 {
		verdict = fmt.Sprintf("%d DIFFERENCES", n)
	} else if t.Incomplete != "" {
		verdict = "INCOMPLETE, because " + t.Incomplete
	}
	fmt.Fprintf(b, "%s: %s: %d rows, %d records%s, as of %s, %s\n", quoting.Terminal(t.Table), verdict, t.Rows,
		t.Records, strings.TrimSuffix(" of "+t.Topic, " of "), t.LSN, seconds(t.Seconds))
	if t.Differences() > t.Undelivered {
		fmt.Fprintf(b, "  missing %d, extra %d, differing %d, doubled %d, disordered %d, unreadable %d\n",
			t.Missing, t.Extra, t.Differing, t.Doubled, t.Disordered, t.Unreadable)
	}
	if t.Remedy != "" {
		fmt.Fprintf(b, "  %s\n", quoting.Terminal(t.Remedy))
	}
	for _, note := range t.Notes {
		fmt.Fprintf(b, "  note: %s\n", quoting.Terminal(note))
	}
	for _, d := range t.Found {
		fmt.Fprintf(b, "  %s %s", d.Kind, d.Key)
		if d.Where != "" {
			fmt.Fprintf(b, " at %s", d.Where)
		}
		if len(d.Columns) > 0 {
			fmt.Fprintf(b, ": %s", quoting.Terminal(strings.Join(d.Columns, ", ")))
		}
		b.WriteByte('\n')
		if d.Table != nil {
			fmt.Fprintf(b, "    table %s\n", d.Table)
		}
		if d.Topic != nil {
			fmt.Fprintf(b, "    topic %s\n", d.Topic)
		}
	}
	if n := t.Differences() - t.Undelivered - int64(len(t.Found)); n > 0 {
		fmt.Fprintf(b, "  and %d more\n", n)
	}
}

// At returns a copy of r whose advice has complete commands. Keys and values stay as they are.
func (r Report) At(local advise.Local) *Report {
	complete := func(notes []string) (completed []string) {
		for _, note := range notes {
			completed = append(completed, local.Complete(note))
		}
		return completed
	}
	r.Notes, r.Tables = complete(r.Notes), slices.Clone(r.Tables)
	for i := range r.Tables {
		t := &r.Tables[i]
		t.Remedy, t.Notes, t.refusal = local.Complete(t.Remedy), complete(t.Notes), local.Message(t.refusal)
	}
	return &r
}
