package scaffold

import (
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/walrelay/walrelay/internal/config"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/router/outbox"
)

// tableOf makes a table with one row, whose first column is the key.
// A column is "name type", optionally followed by =default and by
// the values found in it.
func tableOf(name, columns string) *Table {
	types := map[string]uint32{
		"text": pgtype.TextOID, "json": pgtype.JSONBOID, "int": pgtype.Int4OID, "time": pgtype.TimestamptzOID,
		"bool": pgtype.BoolOID, "oid": pgtype.OIDOID, "bytea": pgtype.ByteaOID,
	}
	t := &Table{Schema: "public", Name: name}
	for column := range strings.SplitSeq(columns, ", ") {
		words := strings.Fields(column)
		typ, initial, _ := strings.Cut(words[1], "=")
		t.Columns = append(t.Columns, Column{Name: words[0], Type: types[typ], Default: initial, Found: words[2:]})
	}
	t.Key, t.Rows = []string{t.Columns[0].Name}, [][]*string{make([]*string, len(t.Columns))}
	return t
}

func TestWhichTablesAreOutboxes(t *testing.T) {
	for _, tt := range []struct{ name, columns, want string }{
		{"OutboxMessages", "Id int, Type text, Content text", "outbox"},
		{"changes", "uid text, stream_id text, event_name text, data json", "outbox"},
		{"to_kafka", "id int, topic text, key text, value text", "outbox"},
		{"domain_events", "id int, name text, body json, dispatched bool", "outbox"},
		{"jobs", "id int, type text, payload json, status text", "ignored"},
		{"audit_log", "id int, entity_id int, type text, data json", "ignored"},
		{"webhook_events", "id int, type text, payload json, processed_at time", "no aggregate id"},
		{"inbox", "id int, aggregate_id text, type text, payload json", "received or former"},
		{"OutboxState", "OutboxId text, Delivered time", "for the payload"},
		{"domain_event_entry", "n int, aggregate_identifier text, payload_type text, payload oid", "large object"},
		{"Sales_OutboxData", "MessageId text, Dispatched bool, Operations json", "several messages"},
	} {
		got := "ignored"
		if e := Recognize(tableOf(tt.name, tt.columns), false); e != nil {
			if got = e.Passed; got == "" {
				got = "outbox"
			}
		}
		if got != tt.want && (len(tt.want) < 8 || !strings.Contains(got, tt.want)) {
			t.Errorf("%s: %s, want %s", tt.name, got, tt.want)
		}
	}
}

func TestTheMarkIsNeverAGuessedNumber(t *testing.T) {
	for columns, want := range map[string]string{
		"ProcessedOnUtc time":                         "published: {column: ProcessedOnUtc}",
		"dispatched bool=false":                       "published: {column: dispatched}",
		"sent int=0 0 1":                              "published: {column: sent, value: 1}",
		"state text NEW SENT done":                    `published: {column: state, value: SENT, also: ["done"]}`,
		"sent_at time false true, status text SENT":   "published: {column: sent_at}",
		"sent_at time false, status text NEW SENT":    "published: {column: status, value: SENT}",
		"processed time false true":                   "published: {column: processed}",
		"DateSentUtc time":                            "published: {column: DateSentUtc}",
		"sent_to_kafka bool=false":                    "published: {column: sent_to_kafka}",
		"publish_at time":                             "snapshot: none",
		"last_sent_at time":                           "snapshot: none",
		"produced_at time true":                       "snapshot: none",
		"delivered time true":                         "snapshot: none",
		"unprocessed bool":                            "snapshot: none",
		"processed_at int":                            "snapshot: none",
		"status int=0 0 1":                            "snapshot: none",
		"status text='PUBLISHED'::text PUBLISHED ACK": "snapshot: none",
		"published_at time=now()":                     "snapshot: none",
		"published int 0 1 2":                         "snapshot: none",
	} {
		lines := Recognize(tableOf("outbox", "id int, type text, payload json, "+columns), false).Lines()
		if len(lines) != 5 || lines[3] != want {
			t.Errorf("%s: got %q, want %s", columns, lines, want)
		}
	}
}

func TestNoRowsAreSkippedUnseen(t *testing.T) {
	const columns = "id int, type text, payload json"
	empty, unread, keyless := tableOf("outbox", columns), tableOf("outbox", columns), tableOf("outbox", columns)
	unread.Unread, keyless.Key = "permission denied", nil
	for _, table := range []*Table{empty, unread, keyless} {
		if table.Rows = nil; Recognize(table, false).skipsRows() {
			t.Errorf("the rows of %+v are skipped", table)
		}
	}
	d := draftWithOutboxes("t_1.outbox t_2.outbox", columns)
	d.Outbox = d.SuggestedOutboxes()
	if d.recognizePatterns(); d.entries["t_*.outbox"].skipsRows() {
		t.Error("the rows of later tenants are skipped")
	}
}

func TestAColumnThatMayBeTheMarkOrThePartitionGetsItsLine(t *testing.T) {
	for column, want := range map[string]string{
		"verarbeitet_am time":  "write published: {column: verarbeitet_am}",
		"shipped bool=false":   "published: {column: shipped}",
		"waiting bool=true":    "published: {column: waiting, value: false}",
		"unsent bool":          "published: {column: unsent, value: false}",
		"sent text N Y":        `published: {column: sent, value: VALUE}. Values found: ["N" "Y"]`,
		"relay_state int 0 7":  "published: {column: relay_state, value: VALUE}",
		"processed_on oid":     "cannot be a mark",
		"partition int":        "add partition: partition,",
		"KafkaPartitionNo int": "add partition: KafkaPartitionNo,",
		"partition_by text":    `write key: "{partition_by}"`,
	} {
		e := Recognize(tableOf("outbox", "id int, type text, payload json, "+column), false)
		d := Draft{Outbox: []string{e.Table()}, entries: map[string]*Entry{e.Table(): e}}
		if !strings.Contains(e.yaml(), want) || len(e.Lines()) != 5 || !e.skipsRows() ||
			!strings.Contains(d.Remarks()[0], strings.Fields(column)[0]) {
			t.Errorf("%s: want only a note with %s, got %q and\n%s", column, want, d.Remarks(), e.yaml())
		}
	}
}

func TestRemarksNameOtherPossibleMarks(t *testing.T) {
	for columns, want := range map[string]string{
		"processedAt time, isPending bool=true": `"processedAt" alone decides`,
		"published_at time, status int=1 1 2 3": `if one of ["status"] decides that`,
		"published_at time, urgent bool":        "check its entry",
	} {
		e := Recognize(tableOf("outbox", "id int, type text, payload json, "+columns), false)
		d := Draft{Outbox: []string{e.Table()}, entries: map[string]*Entry{e.Table(): e}}
		if got := d.Remarks(); len(got) != 1 || !strings.Contains(got[0], want) {
			t.Errorf("%s: got %q, want one remark with %s", columns, got, want)
		}
	}
}

// The file is committed, and a table's name and rows are anybody's text.
func TestTheFileHasASampleButNoPayload(t *testing.T) {
	table := tableOf("out${HOME}box", "id text, type text, aggregateId text, payload json")
	table.Rows = [][]*string{{new("1\nname: x"), new("paid"), new("o-1"), new(`{"card":"4242"}`)}}
	name := table.String()
	d := Draft{
		Name: "shop", DSN: "postgres://db/shop", Brokers: []string{"k:9092"}, Tables: []string{"*.*"},
		Outbox: []string{name}, entries: map[string]*Entry{name: Recognize(table, true)},
	}
	d.AddSamples(router.Options{Outbox: []outbox.Options{{Columns: map[string]string{"aggregate_id": "aggregateId"}}}})
	text := string(d.YAML())
	if !strings.Contains(text, `topic "outbox.event.paid", key "o-1"`) || !strings.Contains(text, "card") || strings.Contains(text, "4242") {
		t.Errorf("the sample is wrong:\n%s", text)
	}
	c, err := config.Parse([]byte(text), func(string) (string, bool) { return "", false }, nil)
	if err != nil || c.Name != "shop" || c.Outbox[0].Table != "public.out${HOME}box" {
		t.Errorf("%v: %+v", err, c.Outbox)
	}
}

func TestWhatCanSkipOrRepeatEventsIsTheFirstRemark(t *testing.T) {
	unread := tableOf("outbox", "id int, type text, payload json, processed int=0")
	unread.Unread = "permission denied"
	for want, table := range map[string]*Table{
		"rest on names alone": unread,
		`one of ["ARCHIVED"] count as pending`: tableOf("outbox",
			"id int, type text, payload json, status text='NEW'::text NEW SENT ARCHIVED"),
	} {
		passed := Recognize(tableOf("a_events", "id int, type text, payload json"), false)
		d := Draft{Outbox: []string{table.String()}, entries: map[string]*Entry{
			table.String(): Recognize(table, false), passed.Table(): passed,
		}}
		if got := d.Remarks(); len(got) != 2 || !strings.Contains(got[0], want) {
			t.Errorf("got %q, want %s first", got, want)
		}
	}
}
