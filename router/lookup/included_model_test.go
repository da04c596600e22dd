package lookup

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/router/format"
)

// The model has one table, random DDL on it, and a connector that lags behind and restarts at random. A value names
// the number of its column, so each record shows which columns were sent.
//
//  1. No column is sent under a name that the list lacks.
//  2. No column is sent that the list left out at the first start, whatever its name.
//  3. The masked column is never sent in clear.
//  4. Once the connector has caught up, each column with a listed name is sent, unless it ever was hidden.
func TestIncludeUnderRandomDDL(t *testing.T) {
	var sent, refused int
	for seed := range uint64(1000) {
		m := newIncludeModel(t, seed)
		for range 4 + m.rand.IntN(24) {
			m.step()
		}
		m.checkCaughtUp()
		sent, refused = sent+m.sent, refused+m.refused
	}
	if refused == 0 || refused > sent/2 {
		t.Errorf("%d rows were sent and %d refused; want some refusals, and mostly rows", sent, refused)
	}
}

// A replacement in steps refuses no row, wherever the connector catches up or restarts.
func TestIncludeWhileAColumnIsReplacedInSteps(t *testing.T) {
	for _, column := range []string{"password", "name", "email"} {
		for _, keepOld := range []bool{false, true} {
			for seed := range uint64(40) {
				m := newIncludeModel(t, seed)
				steps := []func(){
					func() { m.add("new") }, func() { m.drop(column) }, func() { m.rename("new", column) },
				}
				if keepOld {
					steps[1] = func() { m.rename(column, "old") }
					steps = append(steps, func() { m.drop("old") })
				}
				if column != "name" {
					m.leftOut = append(m.leftOut, len(m.attributes)+1) // the replacement is as secret
				}
				for _, step := range steps {
					m.xid++
					step()
					m.xid++
					m.write()
					if choice := m.rand.IntN(3); choice == 0 {
						m.catchUp()
					} else if choice == 1 {
						m.restart()
					}
				}
				if m.checkCaughtUp(); m.refused > 0 {
					m.fail("%d rows were refused", m.refused)
				}
			}
		}
	}
}

const modelTable = "public.users"

var (
	modelIncluded = []string{"id", "name", "email", "city"}
	modelNames    = []string{"name", "email", "city", "password", "ssn", "new", "old"}
)

type includeModel struct {
	t     *testing.T
	rand  *rand.Rand
	trace []string

	xid        checkpoint.XID
	horizon    checkpoint.XID // DDL up to here is older than all of wal
	attributes []replication.Attribute
	relation   *replication.Relation
	wal        []*replication.Change
	leftOut    []int // column numbers
	masked     int
	everHidden map[int]bool // the columns that had the name of a hidden one

	columns       Columns
	router        *router.Router
	checked       *replication.Relation
	sent, refused int
}

func newIncludeModel(t *testing.T, seed uint64) *includeModel {
	m := &includeModel{
		t: t, rand: rand.New(rand.NewPCG(seed, 0)), trace: []string{fmt.Sprint("seed ", seed)}, xid: 100,
		everHidden: map[int]bool{},
	}
	names := slices.Clone(modelNames[:5])
	m.rand.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
	for i, name := range append([]string{"id"}, names...) {
		m.attributes = append(m.attributes, replication.Attribute{Name: name, Changed: m.xid})
		if !slices.Contains(modelIncluded, name) {
			m.leftOut = append(m.leftOut, i+1)
		} else if name == "email" {
			m.masked = i + 1
		}
	}
	m.horizon = m.xid
	m.altered("create")
	m.restart()
	return m
}

func (m *includeModel) fail(text string, args ...any) {
	m.t.Helper()
	m.t.Fatalf("%s\n%s", strings.Join(m.trace, "\n"), fmt.Sprintf(text, args...))
}

func (m *includeModel) find(name string) int {
	return slices.IndexFunc(m.attributes, func(a replication.Attribute) bool { return a.Name == name })
}

func (m *includeModel) step() {
	m.xid++
	name, other := modelNames[m.rand.IntN(len(modelNames))], modelNames[m.rand.IntN(len(modelNames))]
	switch choice := m.rand.IntN(12); {
	case choice < 3:
		m.write()
	case choice < 4:
		m.catchUp()
	case choice < 5:
		m.restart()
	case m.find(name) < 0:
		m.add(name)
	case choice < 7:
		m.drop(name)
	default:
		m.rename(name, other)
	}
}

func (m *includeModel) add(name string) {
	m.attributes = append(m.attributes, replication.Attribute{Name: name, Changed: m.xid})
	m.altered("add " + name)
}

func (m *includeModel) drop(name string) {
	m.attributes[m.find(name)] = replication.Attribute{Dropped: true, Changed: m.xid}
	m.altered("drop " + name)
}

// rename swaps the names if the other one is taken.
func (m *includeModel) rename(name, other string) {
	at := m.find(name)
	if taken := m.find(other); taken >= 0 {
		m.attributes[taken] = replication.Attribute{Name: name, Changed: m.xid}
	}
	m.attributes[at] = replication.Attribute{Name: other, Changed: m.xid}
	m.altered("rename " + name + " to " + other)
}

func (m *includeModel) altered(what string) {
	m.relation = &replication.Relation{OID: 1, Schema: "public", Name: "users", Identity: replication.IdentityDefault}
	var names []string
	for i, a := range m.attributes {
		if names = append(names, a.Name); !a.Dropped {
			m.relation.Columns = append(m.relation.Columns,
				replication.Column{Name: a.Name, TypeOID: pgtype.TextOID, Identity: i == 0})
			m.everHidden[i+1] = m.everHidden[i+1] || slices.Contains([]string{"email", "password", "ssn"}, a.Name)
		}
	}
	m.trace = append(m.trace, fmt.Sprintf("%d %s: %q", m.xid, what, names))
}

func (m *includeModel) write() {
	c := &replication.Change{Op: replication.OpCreate, Relation: m.relation, Txn: &replication.Transaction{XID: m.xid}}
	for i, a := range m.attributes {
		if !a.Dropped {
			c.New = append(c.New, replication.Value{Kind: replication.ValueText, Text: []byte(modelValue(i + 1))})
		}
	}
	m.wal, m.trace = append(m.wal, c), append(m.trace, fmt.Sprint(m.xid, " write"))
}

func modelValue(column int) string { return fmt.Sprintf("column %d.", column) }

// bind passes the previous bindings through their stored form.
func (m *includeModel) bind() Columns {
	var known map[string][]checkpoint.HiddenTable
	stored, err := json.Marshal(m.columns.Bound)
	if err == nil {
		err = json.Unmarshal(stored, &known)
	}
	if err != nil {
		m.fail("%v", err)
	}
	table := replication.NumberedTable{OID: 1, Schema: "public", Name: "users", Columns: map[int16]string{}}
	for i, a := range m.attributes {
		if !a.Dropped {
			table.Columns[int16(i+1)] = a.Name
		}
	}
	configured := router.ColumnOptions{
		Include: modelIncluded, Masks: map[string]format.Mask{"email": {Kind: format.MaskSHA256}},
	}
	return bindColumns(map[string]router.ColumnOptions{modelTable: configured}, known, []replication.NumberedTable{table}, nil)
}

type anyTopic struct{}

func (anyTopic) Lookup(name string) *router.Topic {
	return &router.Topic{Name: name, Partitions: 1, MaxMessageBytes: 1 << 20}
}

func (m *includeModel) restart() {
	m.columns, m.checked, m.trace = m.bind(), nil, append(m.trace, "restart")
	var err error
	m.router, err = router.NewRouter(router.Options{
		Tables: func(_, _ string) bool { return true }, TableTopic: func(_, table string) string { return table },
		Columns: m.columns.Options, Bound: m.columns.Bound, Unwrapped: true,
		Attributes: func(c *replication.Change) ([]replication.Attribute, error) {
			attributes := slices.Clone(m.attributes)
			for i, a := range attributes {
				if a.Changed <= m.horizon {
					attributes[i].Changed = 0
				}
			}
			return attributes, nil
		},
	}, anyTopic{})
	if err == nil {
		err = m.router.Guard(m.relation)
	}
	if err != nil {
		m.fail("the start is refused: %v", err)
	}
}

// catchUp routes the WAL, and returns the last row, or nil if it was refused.
func (m *includeModel) catchUp() (row map[string]string) {
	m.trace = append(m.trace, "catch up")
	for _, c := range m.wal {
		if m.checked != c.Relation && m.bind().Names != m.columns.Names { // as capture.HiddenColumns does
			m.restart()
		}
		m.checked, row = c.Relation, m.route(c)
	}
	m.wal, m.horizon, m.checked = nil, m.xid, nil
	return row
}

func (m *includeModel) route(c *replication.Change) (row map[string]string) {
	b := router.NewBatch(router.Limits{Bytes: 1 << 20, Records: 10})
	if err := m.router.Route(c, b); checkpoint.IsRefusal(err) {
		m.refused++
		return nil
	} else if err != nil {
		m.fail("%v", err)
	}
	m.sent++
	b.Advance(checkpoint.Position{LSN: 1}, true)
	value := b.Value(&b.Prefix()[0])
	if err := json.Unmarshal(value, &row); err != nil {
		m.fail("%s: %v", value, err)
	}
	for name := range row {
		if !slices.Contains(modelIncluded, name) {
			m.fail("the row of %d has column %q: %s", c.Txn.XID, name, value)
		}
	}
	for _, n := range append(slices.Clone(m.leftOut), m.masked) {
		if bytes.Contains(value, []byte(modelValue(n))) {
			m.fail("the row of %d has hidden column %d: %s", c.Txn.XID, n, value)
		}
	}
	return row
}

func (m *includeModel) checkCaughtUp() {
	m.catchUp()
	m.restart()
	m.xid++
	m.write()
	row := m.catchUp()
	if row == nil {
		m.fail("a row with the current columns is refused")
	}
	for i, a := range m.attributes {
		if slices.Contains(modelIncluded, a.Name) && !m.everHidden[i+1] && row[a.Name] != modelValue(i+1) {
			m.fail("column %q is missing: %v", a.Name, row)
		}
	}
}
