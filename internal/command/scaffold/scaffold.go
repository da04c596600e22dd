package scaffold

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/outbox/ownership"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/internal/relay/anchor"
	"github.com/walrelay/walrelay/internal/tables/survey"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/router/lineage"
	"github.com/walrelay/walrelay/router/lookup"
	"github.com/walrelay/walrelay/router/outbox"
)

// Draft holds the values of a new configuration file.
type Draft struct {
	Name, DSN               string
	Tables, Outbox, Brokers []string
	AdminURL                string // for the printed psql command; it is not in the file
	Login                   Login
	Exact                   bool // the file lists all tables and columns, and so has no patterns for tenants

	entries map[string]*Entry // of the tables that resemble an outbox, or are in Outbox
	tables  []*Table          // with names and types only, until they are read
	// hiding holds the entries of source.columns, and secrets names their columns as schema.table.column.
	hiding, secrets []string
	secretKeys      []string            // the secrets that are part of a key
	listed          []string            // replaces Tables in the file of init --exact
	inheritance     map[uint32][]uint32 // the tables above each INHERITS child
	loads           []load              // of the chosen tables
	neighbours      map[string]ownership.Neighbour
	eventTables     []string // the recognized outboxes and their templates, whoever sends them
	failoverSlots   anchor.FailoverSlots
	production      production
	warehouse       warehouse
	job             string   // one of Jobs, or empty for both events and tables
	notes           []string // remarks about excluded tables and topic settings
}

// Suggest returns a name, table patterns and outbox tables for a database.
func Suggest(ctx context.Context, conn *replication.Conn) (d Draft, err error) {
	db, err := replication.ReadDatabase(ctx, conn)
	if err != nil {
		return d, err
	}
	name := strings.Trim(regexp.MustCompile(`[^a-z0-9_-]+`).ReplaceAllString(strings.ToLower(db.Name), "-"), "_-")
	d.Name = cmp.Or(name[:min(len(name), 40)], "main")
	tables, err := replication.Tables(ctx, conn)
	if err != nil {
		return d, err
	}
	// Other schemas often belong to the platform, such as Supabase's auth, so they are not captured by default.
	d.Tables = []string{"public.*"}
	if len(tables) > 0 && !slices.ContainsFunc(tables, func(t replication.Table) bool { return t.Schema == "public" }) {
		d.Tables = []string{"*.*"}
	}
	oids := replication.OIDs(tables)
	relations, err := replication.Describe(ctx, conn, oids)
	if err != nil {
		return d, err
	}
	if d.inheritance, err = lineage.ReadInheritance(ctx, conn, 0); err != nil {
		return d, err
	}
	if d.neighbours, _, err = ownership.Neighbours(ctx, conn); err != nil {
		return d, err
	}
	if d.failoverSlots, err = anchor.ReadFailoverSlots(ctx, conn); err != nil {
		return d, err
	}
	keyless, err := survey.WithoutKey(ctx, conn, oids)
	if err != nil {
		return d, err
	}
	d.entries = map[string]*Entry{}
	typeOf := lookup.New(ctx, conn).Types(nil).Lookup
	var candidates []*Table
	for i, oid := range oids {
		if relations[oid] == nil {
			continue // dropped concurrently
		}
		t, err := newTable(relations[oid], typeOf)
		if err != nil {
			return d, err
		}
		if tables[i].Partitioned && slices.Contains(keyless, oid) {
			if err := t.readPartitionsKey(ctx, conn, relations[oid]); err != nil {
				return d, err
			}
		}
		d.tables = append(d.tables, t)
		if Recognize(t, false) != nil { // most tables are not worth a query
			candidates = append(candidates, t)
		}
	}
	if err := d.read(ctx, conn, candidates); err != nil {
		return d, err
	}
	for _, t := range candidates {
		if e := d.entries[t.String()]; e.Passed == "" {
			d.eventTables = append(d.eventTables, e.Table())
		}
	}
	d.Outbox = slices.DeleteFunc(slices.Clone(d.eventTables), d.isTemplate)
	return d, nil
}

// read looks at the constraints and rows of tables, and makes their entries.
func (d *Draft) read(ctx context.Context, conn *replication.Conn, tables []*Table) error {
	var oids []uint32
	for _, t := range tables {
		oids = append(oids, t.oid)
	}
	defer postgres.ReadTogether(conn, oids).End()
	for _, t := range tables {
		if err := t.readConstraints(ctx, conn); err != nil {
			return err
		}
		if err := t.readRows(ctx, conn); err != nil {
			return err
		}
		d.entries[t.String()] = Recognize(t, true)
	}
	return nil
}

// SetOutbox replaces the suggested outbox tables with the user's choice. It also excludes the tables that the file
// must not select, so set Tables first.
func (d *Draft) SetOutbox(ctx context.Context, conn *replication.Conn, names []string) error {
	d.Outbox = names
	unread := slices.DeleteFunc(slices.Clone(d.tables), func(t *Table) bool {
		return !glob.Any(names, t.String()) || d.entries[t.String()] != nil
	})
	if err := d.read(ctx, conn, unread); err != nil {
		return err
	}
	d.recognizePatterns()
	d.separateIDs()
	d.excludeOutboxes()
	if err := d.inspectForWarehouse(ctx, conn); err != nil {
		return err
	}
	return d.excludeUnlogged(ctx, conn)
}

// Inspected returns what is known about a table that has an entry, or nil.
func (d *Draft) Inspected(name string) *Table {
	if e := d.entries[name]; e != nil {
		return e.table
	}
	return nil
}

// HasUnreadOutbox reports whether the entry of an outbox rests on names alone, because its rows could not be read.
func (d *Draft) HasUnreadOutbox() bool {
	return slices.ContainsFunc(d.tables, func(t *Table) bool {
		return t.Unread != "" && glob.Any(d.Outbox, t.String())
	})
}

// AddSamples adds a sample record to each entry. o is what the draft's YAML configures.
func (d *Draft) AddSamples(o router.Options) {
	env := outbox.Env{Name: o.Name, Prefix: o.Prefix, ValidTopic: router.ValidTopicName}
	for i, name := range d.Outbox {
		if e := d.entries[name]; e != nil {
			e.addSample(&o.Outbox[i], env)
		}
	}
}

// Remarks returns what the user must know about tenants, outboxes, and the tables that only resemble one. What can skip
// or repeat events comes first, because only the first lines may be shown.
func (d *Draft) Remarks() (lines []string) {
	var rest []string
	lines = slices.Concat(d.replayRemarks(), d.notes, d.tenants().remarks())
	for _, name := range slices.Sorted(maps.Keys(d.entries)) {
		switch e, chosen := d.entries[name], slices.Contains(d.Outbox, name); {
		case chosen && e.skipsRows():
			skipped := "existing rows of outbox " + name + " are not sent; see snapshot in the file"
			lines = append(lines, strings.Join(append([]string{skipped}, e.doubts...), "; "))
		case chosen && e.doubts != nil:
			lines = append(lines, name+" is an outbox; "+strings.Join(e.doubts, "; "))
		case chosen:
			rest = append(rest, fmt.Sprintf("%s is an outbox; check its entry and sample record in the file", name))
		case e.Passed != "" && !glob.Any(d.Outbox, name):
			rest = append(rest, fmt.Sprintf("%s looks like an outbox, but was passed over: %s; "+
				"see docs/reference/events.md#use-the-outbox-of-a-framework, or name it with --outbox", name, e.Passed))
		}
	}
	return append(lines, rest...)
}

const fileLayout = `# "walrelay config print -c FILE" shows every key with its effective value.
name: %q  # names the slot, the publication and the topics; keep it after the first start
source:
  dsn: %q
  # on-lost-slot: recover  # continues by itself after a lost slot, if that loses no event (docs/how-to/lost-slot.md)
%s%s%stopics:
%s%skafka:
  brokers: %s
  client-id: %q
%s%s`

// YAML returns the commented file.
func (d Draft) YAML() []byte {
	var entries string
	if len(d.Outbox) > 0 {
		entries = "outbox:  # each inserted row becomes an event; \"after: delete\" removes delivered rows\n"
	}
	for _, table := range d.Outbox {
		if e := d.entries[table]; e != nil {
			entries += e.yaml()
		} else { // a pattern, or a table that check reports as missing
			entries += fmt.Sprintf("  - table: %q\n", table)
		}
	}
	return fmt.Appendf(nil, fileLayout, d.Name, d.DSN, d.tablesYAML(),
		d.droppedPartitionsYAML()+d.childrenYAML()+d.warehouseYAML()+d.keysYAML()+d.columnsYAML(),
		entries, d.partitionsYAML()+d.compactionYAML(), d.tenants().routes(),
		sequenceWithReferences(d.Brokers), "walrelay-"+d.Name, d.compressionYAML()+d.Login.yaml(),
		d.replayYAML()+d.jobYAML())
}

// tenants returns none for a file without tables, because routes do not apply to events.
func (d Draft) tenants() tenants {
	if len(d.Tables) == 0 {
		return tenants{}
	}
	return findTenants(d.tables)
}

// sequence returns names or values from the database as a YAML list. A ${ in them stays text.
func sequence(values []string) string { return quoting.NoReferences(sequenceWithReferences(values)) }

func sequenceWithReferences(values []string) string {
	var quoted []string
	for _, v := range values {
		quoted = append(quoted, strconv.Quote(v))
	}
	return "[" + strings.Join(quoted, ", ") + "]"
}
