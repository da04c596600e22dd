package router

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/replication"
)

// guard protects the hidden columns of one table against renames.
//
// RELATION messages identify columns only by name, so they are also found by position; see hideByPosition. If their
// positions are unknown, a hidden column may be missing only if no visible column can be its new name; see admit.
type guard struct {
	hidden  ColumnOptions
	catalog *replication.Relation // the table at startup; nil if unknown
	stream  map[string]*lastSeen  // by column, for streamed relations
	reads   map[string]*lastSeen  // by column, for snapshot relations
	rows    map[string]*lastSeen  // by column, for the table's row type

	numbered map[int][]string // configured names of the hidden columns, by attnum - 1
	layout   []string         // see checkpoint.HiddenTable
	dropped  bool             // a hidden column of the table, or of its partition tree, was dropped
}

func newGuard(hidden ColumnOptions, catalog *replication.Relation) *guard {
	return &guard{
		hidden: hidden, catalog: catalog, stream: map[string]*lastSeen{}, reads: map[string]*lastSeen{},
		rows: map[string]*lastSeen{}, numbered: map[int][]string{},
	}
}

// lastSeen is the last version of a table that had a column.
type lastSeen struct {
	rel *replication.Relation
	// gone is set if a later version lacked the column and had no new one. Columns added after that cannot be the
	// same column.
	gone bool
}

// Guard registers the current definitions of the tables in Options.Columns, and ignores other tables. It returns a
// refusal if a hidden column does not exist: the name may be misspelt, and the intended column would leak.
//
// Call it before the first change, with all existing tables that have an entry. The Router needs their OIDs to
// recognise them under other names.
func (r *Router) Guard(rels ...*replication.Relation) error {
	if r.guards == nil {
		r.guards = map[uint32]*guard{}
	}
	for _, rel := range rels {
		if err := r.guardTable(rel); err != nil {
			return err
		}
	}
	r.guardBound(rels)
	return nil
}

func (r *Router) guardTable(rel *replication.Relation) error {
	label := rel.Schema + "." + rel.Name
	all, ok := r.entryOf(label)
	if !ok {
		return nil
	}
	o := r.o.Columns[label]
	for _, name := range o.names() {
		if hasColumn(rel, name) {
			continue
		}
		return advise.With(&checkpoint.Refusal{
			What: fmt.Sprintf("source.columns names column %q of %s, whose columns are %s",
				name, label, listNames(columnNames(rel))),
			Risk: "the intended column would be sent in clear text",
		},
			"correct the name",
			"if the column was renamed, add the same rule for its new name",
			"if it was renamed or dropped, list the old name under gone, so that it stays hidden in older WAL")
	}
	for _, name := range o.names(o.Include...) {
		if !hasColumn(rel, name) {
			return &checkpoint.Refusal{
				What: fmt.Sprintf("source.columns includes column %q of %s, whose columns are %s",
					name, label, listNames(columnNames(rel))),
				Risk:   "the intended column would be missing from all records",
				Remedy: "correct the name; if the column is added later, list it under gone as well",
			}
		}
	}
	r.guards[rel.OID] = newGuard(all, rel)
	return nil
}

var errUnguarded = errors.New("source.columns is not applied: Guard was not called; " +
	"this is a bug, and nothing was sent")

// hidden returns the hidden columns of a change, or nil. It finds the entry by name or by OID, so that a renamed
// table does not leak. It adds the entries of the table's partition ancestors. For doubt, see hideByPosition.
func (r *Router) hidden(c *replication.Change) (_ *ColumnOptions, doubt string, err error) {
	rel := c.Relation
	if !r.hides() {
		return nil, "", nil
	}
	if r.guards == nil {
		return nil, "", errUnguarded
	}
	if err := r.loadAncestors(rel.OID); err != nil {
		return nil, "", err
	}
	g := r.guardOf(rel.OID, rel.Schema+"."+rel.Name, r.inheritsFrom(rel.OID))
	var retired []checkpoint.HiddenTable
	if c.Txn != nil {
		retired = r.retiredOf(rel.OID, nil)
	}
	if g == nil && retired == nil {
		return nil, "", nil
	}
	g = cmp.Or(g, newGuard(ColumnOptions{}, nil))
	seen := g.stream
	if c.Read != nil {
		seen = g.reads
	}
	refused := g.admit(rel, seen)
	if r.o.Attributes == nil || c.Txn == nil && c.Read == nil {
		return &g.hidden, "", refused
	}
	attributes, err := r.o.Attributes(c)
	if err != nil {
		return nil, "", err
	}
	// The numbers of a dropped table may all be retired.
	numbered := func(t checkpoint.HiddenTable) bool { return t.OID == rel.OID && len(t.Columns) > 0 }
	if refused != nil && !g.locates(attributes) && (len(attributes) > 0 || !slices.ContainsFunc(retired, numbered)) {
		return nil, "", refused
	}
	candidates := g.candidates(rel, attributes)
	if c.Txn != nil && r.OnRenamed != nil {
		r.bindRenamed(g, rel, attributes, candidates)
	}
	rules, doubt := g.hideByPosition(rel, attributes, candidates)
	for _, t := range retired {
		former := retiredGuard(t, rel.OID, g.hidden)
		more, unsure := former.hideByPosition(rel, attributes, former.candidates(rel, attributes))
		rules, doubt = rules.Merge(more), cmp.Or(doubt, unsure)
	}
	if doubt != "" && (r.OnIncomplete == nil || c.Txn == nil) {
		return nil, "", refusePosition(rel, doubt)
	}
	return &rules, doubt, nil
}

// doubtPeriod is the span of commit times for which a plan withholds a column in doubt. A later change gets a new plan,
// because it may be newer than the last look at the catalog.
const doubtPeriod = time.Second

// outdated reports whether a change needs a new plan although its relation is the same.
func (p *tablePlan) outdated(c *replication.Change) bool {
	return p.doubted != nil && c.Txn != nil && c.Txn.CommitTime.Sub(*p.doubted).Abs() > doubtPeriod
}

// admit checks a version of the table. It returns a refusal if a hidden column is missing and may have been
// renamed.
func (g *guard) admit(rel *replication.Relation, seen map[string]*lastSeen) error {
	for _, name := range g.hidden.names() {
		if hasColumn(rel, name) {
			seen[name] = &lastSeen{rel: rel}
			continue
		}
		w := seen[name]
		if w == nil {
			// The WAL is older than the catalog: the column was added later, or had another
			// name.
			w = &lastSeen{rel: g.catalog}
		}
		if w.gone {
			continue
		}
		if candidates := g.unknownColumns(rel, w.rel); len(candidates) > 0 {
			return refusePossibleRename(rel, name, candidates)
		}
		if w = seen[name]; w != nil {
			w.gone = true
		}
	}
	return nil
}

// unknownColumns returns the visible columns of rel that known does not have.
func (g *guard) unknownColumns(rel, known *replication.Relation) (list []string) {
	for _, c := range rel.Columns {
		if g.hidden.Hides(c.Name) {
			continue
		}
		if known == nil || !slices.ContainsFunc(known.Columns, func(k replication.Column) bool {
			return k.Name == c.Name && k.TypeOID == c.TypeOID
		}) {
			list = append(list, c.Name)
		}
	}
	return list
}

func refusePossibleRename(rel *replication.Relation, name string, candidates []string) error {
	label := rel.Schema + "." + rel.Name
	return &checkpoint.Refusal{
		What: fmt.Sprintf("column %q of %s, which source.columns hides, "+
			"is missing from incoming rows and may have been renamed to %s", name, label, listNames(candidates)),
		Risk: "its values would be sent in clear text",
		Remedy: fmt.Sprintf("if it was renamed, add the same rule for the other name under source.columns.%s; "+
			"if it was renamed, dropped or added later, list %q under gone, "+
			"so that it stays hidden in rows that have it",
			label, name),
	}
}

func hasColumn(rel *replication.Relation, name string) bool {
	return slices.ContainsFunc(rel.Columns, func(c replication.Column) bool { return c.Name == name })
}

// listNames quotes names for a message, at most 20 of them.
func listNames(names []string) string {
	const maxLen = 20
	var list []string
	for _, name := range names[:min(len(names), maxLen)] {
		list = append(list, strconv.Quote(name))
	}
	if n := len(names) - maxLen; n > 0 {
		list = append(list, fmt.Sprintf("and %d more", n))
	}
	return strings.Join(list, ", ")
}

// checkHiddenKey returns a refusal if hiding a key column could make different keys equal.
func (p *tablePlan) checkHiddenKey(hidden *ColumnOptions) error {
	for _, i := range p.key {
		name, how := p.rel.Columns[i].Name, ""
		if hidden.unlisted(name) {
			return &checkpoint.Refusal{
				What: fmt.Sprintf("source.columns does not include column %q of %s, which is part of the record key",
					name, p.label),
				Risk:   "different rows would have the same key, and overwrite or delete each other in the topic",
				Remedy: "add it to include, and mask it with sha256 or hmac-sha256 if it must stay hidden",
			}
		}
		if m, ok := hidden.mask(name); ok && !m.KeepsDistinct() {
			how = "the mask " + m.String()
		}
		if hidden.excludes(name) {
			how = "exclude"
		}
		if how == "" && p.columns[i].lossy {
			return &checkpoint.Refusal{
				What: fmt.Sprintf("column %q of %s is part of the record key, "+
					"and source.columns hides fields of its row type", name, p.label),
				Risk:   "different rows would have the same key, and overwrite or delete each other in the topic",
				Remedy: "mask those fields with sha256 or hmac-sha256, or choose another key under source.keys",
			}
		}
		if how == "" {
			continue
		}
		return &checkpoint.Refusal{
			What: fmt.Sprintf("source.columns has %s for column %q of %s, which is part of the record key",
				how, name, p.label),
			Risk: "different rows would have the same key, and overwrite or delete each other in the topic",
			Remedy: "use sha256 or hmac-sha256 instead, which keep different values distinct; " +
				"or choose another key under source.keys",
		}
	}
	return nil
}

// columnsOf returns the column plans for a change, or nil.
func (r *Router) columnsOf(c *replication.Change) []columnPlan {
	if c.Relation == nil {
		return nil
	}
	if p, err := r.plan(c); err == nil {
		return p.columns
	}
	return nil
}

func columnNames(rel *replication.Relation) []string {
	names := make([]string, len(rel.Columns))
	for i, c := range rel.Columns {
		names[i] = c.Name
	}
	return names
}
