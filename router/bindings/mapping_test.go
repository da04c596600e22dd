package bindings_test

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/extras"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router/bindings"
	"github.com/walrelay/walrelay/router/format"
	"github.com/walrelay/walrelay/router/outbox"
)

// world is a catalog, and a connector that restarts for each row. In a list of columns, "-" is a dropped one.
type world struct {
	t      *testing.T
	tables map[uint32][]string
	stored *checkpoint.Bindings
}

func newWorld(t *testing.T) *world { return &world{t: t, tables: map[uint32][]string{}} }

func (w *world) Layouts([]uint32) (map[uint32][]string, error) { return w.tables, nil }
func (*world) WaitForDDL(uint32, checkpoint.XID) (bool, error) { return true, nil }

func (w *world) define(oid uint32, columns string) {
	w.tables[oid] = strings.Split(strings.ReplaceAll(columns, "-", ""), " ")
}

// event routes a row whose values are the numbers of their columns, or NULL after "?".
func (w *world) event(oid uint32, table, columns string, o outbox.Options) string {
	w.t.Helper()
	rows, rel := extras.OutboxRows{OID: oid, Table: table}, &replication.Relation{}
	var row replication.Tuple
	for i, name := range strings.Fields(columns) {
		value := replication.Value{Kind: replication.ValueText, Text: fmt.Append(nil, i+1)}
		name, null := strings.CutSuffix(name, "?")
		if null {
			value = replication.Value{Kind: replication.ValueNull}
		}
		if name != "-" {
			rows.Columns, row = append(rows.Columns, name), append(row, value)
			rel.Columns = append(rel.Columns, replication.Column{Name: name, TypeOID: pgtype.TextOID})
		}
	}
	builtin := func(oid uint32) (*format.Type, error) { return format.Builtin(oid), nil }
	source, err := outbox.TableSource(rel, &format.Encoder{}, builtin)
	w.must(err)
	book := bindings.NewMappings(w.stored)
	source.FailRows = true
	source.Mapping, err = book.Mapper(w, []string{"*.outbox", "c.outbox"})(rows)
	w.must(err)
	p, err := outbox.Compile(source, &o, outbox.Env{ValidTopic: func(string) error { return nil }})
	w.must(err)
	text, err := json.Marshal(book.Bind(w.stored))
	w.must(err)
	w.stored = nil
	w.must(json.Unmarshal(text, &w.stored))

	var e outbox.Event
	if err := p.AppendEvent(&e, &outbox.Scratch{}, row); err != nil {
		return err.Error()
	}
	return fmt.Sprintf("topic=%s key=%s value=%s %s", strings.TrimPrefix(e.Topic, "outbox.event."), e.Key, e.Value, e.Headers)
}

func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

// expect defines a table, and routes one of its rows.
func (w *world) expect(oid uint32, table, columns, want string) {
	w.t.Helper()
	w.define(oid, columns)
	if got := w.event(oid, table, columns, outbox.Options{}); !strings.Contains(got, want) {
		w.t.Errorf("%s (%s): got %s, want %s", table, columns, got, want)
	}
}

const (
	first = "id type aggregate_id payload"
	same  = "topic=2 key=3 value=4 [{id 1} {type 2} {aggregate_id 3}]"
)

func TestWhatAMigrationDoesToEvents(t *testing.T) {
	type entry = outbox.Options
	payload := func(column string) entry { return entry{Columns: map[string]string{"payload": column}} }
	templates, tenant := entry{Topic: "{event_type}", Key: "{aggregate_id}"}, entry{Headers: []string{"tenant"}}
	for name, c := range map[string]struct {
		before, after  entry
		now, row, want string // the row has the columns of now unless it is set
	}{
		"new columns":          {now: first + " aggregate_type event_id partition_key aggregateid", want: same},
		"beside templates":     {before: templates, after: templates, now: "id type k payload event_type", want: same},
		"renames":              {now: "a b c d", want: same},
		"names in between":     {now: "a b c d", row: "e f g h", want: same},
		"swapped names":        {now: "id aggregate_id type payload", want: same},
		"the old file":         {before: payload("payload"), after: payload("payload"), now: "a b c data", want: same},
		"the new file":         {after: payload("data"), now: "a b c data", row: first, want: same},
		"an earlier row":       {after: tenant, now: first + " tenant", row: first, want: same},
		"an early file":        {after: tenant, now: first, want: same},
		"a new header":         {after: tenant, now: first + " tenant", want: "{tenant 5}"},
		"a chosen column":      {after: payload("data"), now: first + " data", want: "value=5"},
		"a replaced column":    {now: "id type aggregate_id - payload", want: "value=5"},
		"before that":          {now: "id type aggregate_id - payload", row: first + " next", want: same},
		"a reused name":        {before: payload("payload"), after: payload("payload"), now: "a b c d payload", want: "they differ"},
		"that is left NULL":    {now: "a b c d payload", row: "a b c d payload?", want: same},
		"the file decides":     {after: payload("d"), now: "a b c d payload", want: same},
		"only that is filled":  {now: "a b c d payload", row: "a b c d? payload", want: `drop "d"`},
		"its remedy":           {now: "a b c - payload", row: "a b c d? payload", want: "value=5"},
		"a dropped key":        {now: "id type - payload", want: "set key in the outbox entry"},
		"with that key":        {after: entry{Key: "{id}"}, now: "id type - payload", want: "key=1"},
		"an unpublished key":   {now: first, row: "id type - payload", want: "has chosen the key"},
		"a condition too soon": {after: entry{Where: map[string][]string{"n": {"5"}}}, now: first + " n", row: first, want: "not fit"},
	} {
		w := newWorld(t)
		w.define(1, first)
		if got := w.event(1, "a.outbox", first, c.before); got != same {
			t.Fatalf("%s: at first %s", name, got)
		}
		if w.define(1, c.now); c.row == "" {
			c.row = c.now
		}
		for range 2 {
			if got := w.event(1, "a.outbox", c.row, c.after); !strings.Contains(got, c.want) {
				t.Errorf("%s: got %s, want %s", name, got, c.want)
			}
		}
	}
}

func TestOtherTablesTakeTheMapping(t *testing.T) {
	const migrated, reordered = "id type k data - aggregate_type", "aggregate_type data k type id"
	const moved = "topic=4 key=3 value=2 [{id 5}"
	w := newWorld(t)
	w.expect(1, "a.outbox", first, same)
	w.define(1, migrated)
	w.expect(2, "b.outbox", migrated, same) // a tenant
	if n := len(w.stored.Outboxes); n != 1 {
		t.Errorf("two equal tables have %d stored mappings", n)
	}
	w.expect(3, "c.outbox", migrated, "not fit") // another entry
	w.expect(2, "b.outbox", reordered, moved)    // restored with the same OID
	delete(w.tables, 1)
	w.expect(4, "a.outbox", reordered, moved) // a replacement
	if got := w.event(1, "a.outbox", first, outbox.Options{}); got != same {
		t.Errorf("a row of the dropped table: %s", got)
	}
	w.stored.Outboxes = bindings.AdoptMappings(w.stored, func(name string) uint32 { return map[string]uint32{"a.outbox": 4}[name] })
	w.expect(4, "a.outbox", migrated, same)
}

func TestRowsFromBeforeTheMappingGoByTheirNames(t *testing.T) {
	for _, now := range []string{first + " aggregate_type", "id type k payload", "id type - payload"} {
		w := newWorld(t)
		w.expect(1, "a.outbox", now, "value=4")
		if got := w.event(1, "a.outbox", first, outbox.Options{}); got != same {
			t.Errorf("%s: got %s", now, got)
		}
	}
}

// The connector lags behind random migrations, and replays rows of any age.
func TestNoSeriesOfMigrationsChangesAnEvent(t *testing.T) {
	for seed := range uint64(200) {
		w, dice := newWorld(t), rand.New(rand.NewPCG(seed, 0))
		w.expect(1, "a.outbox", first, same)
		columns, versions := strings.Fields(first), []string{first}
		names := strings.Fields("aggregate_type event_id event_type partition_key created_at version a b c d e f")
		for _, i := range dice.Perm(len(names)) {
			switch at := dice.IntN(len(columns)); {
			case dice.IntN(2) == 0, columns[at] == "-":
				columns = append(columns, names[i])
			case at >= len(strings.Fields(first)) && dice.IntN(2) == 0:
				columns[at] = "-"
			default:
				columns[at] = names[i]
			}
			versions = append(versions, strings.Join(columns, " "))
			if dice.IntN(3) > 0 {
				continue
			}
			w.define(1, strings.Join(columns, " "))
			for _, row := range slices.Backward(versions) {
				if got := w.event(1, "a.outbox", row, outbox.Options{}); got != same {
					t.Fatalf("seed %d: the row (%s) of %q: %s", seed, row, versions, got)
				}
			}
		}
	}
}
