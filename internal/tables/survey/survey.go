package survey

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/outbox"
	"github.com/walrelay/walrelay/internal/outbox/ownership"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/router/bindings"
	"github.com/walrelay/walrelay/router/lineage"
	"github.com/walrelay/walrelay/router/lookup"
	"github.com/walrelay/walrelay/snapshot"
)

// Options is the part of the configuration that selects tables.
type Options struct {
	Publications replication.PlanOptions
	Existing     bool // publication-mode: existing
	Entries      []Entry
	Lineage      lineage.Rules
	Router       router.Options
	Snapshot     snapshot.PlanOptions
	After        connector.AfterPolicies
	EventsWait   bool // dead-letter.events: wait
	// FormerTopic, if not nil, returns the topic name that older releases gave a table.
	FormerTopic func(schema, table string) string
	Logger      zerolog.Logger
}

// Input is the state that one survey runs against.
type Input struct {
	Placements *bindings.Placements // of the running session, or nil

	Conn             *replication.Conn
	Role             string                // the database role of Conn
	Grantee, Owner   string                // as in replication.Role
	Checkpoint       checkpoint.Checkpoint // zero before the first start
	PublicationFound bool                  // the main publication exists
	Topics           router.Topics         // may be nil
	Streaming        bool                  // false during a start
	// AllReasons runs every check on every table, so that a table may be set aside several times; see Preview.
	AllReasons bool
	// Identified holds the tables of a Preview that a start would give a replica identity before its survey.
	Identified map[uint32]bool
	// CheckTopics, if not nil, returns a refusal for each topic that can be neither used nor created.
	CheckTopics func(ctx context.Context, names []string) map[string]error
	// Writers, if not nil, finds the other connectors that write to the wanted topics.
	Writers func(ctx context.Context, wanted func(topic string) bool) (map[string][]ownership.Writer, error)
	// Hidden is the binding of source.columns that is in effect. During a start, the checkpoint's takes precedence.
	// While streaming, a survey returns lookup.ErrRebind if it is out of date.
	Hidden lookup.Columns
	// Mappings, if not nil, replaces the outbox mappings of Checkpoint, and receives those that the survey makes.
	Mappings *bindings.Mappings
	// Migrated means that Conn is in the transaction of check --migration. Before is Preview.Started from before that
	// transaction. It stands in for a missing Checkpoint, so that new tables and columns count as new.
	Migrated bool
	Before   checkpoint.Checkpoint
	Spared   outbox.Spared // by that migration
}

// Result is the outcome of a survey.
type Result struct {
	Selected []replication.Table // tables to capture, including outbox tables
	SetAside []SetAside          // ordered by name
	Columns  lookup.Columns      // source.columns, under the current names
	Keys     map[uint32][]string // record keys of tables that share a topic

	in           Input
	all          []replication.Table // every table in the catalog
	others       []replication.OtherRelation
	ofExtensions []uint32        // the part of all that addExtensionTables has added
	listed       map[uint32]bool // see replication.Plan.Listed
	// generatedKeys holds the tables whose replica identity has a generated column.
	generatedKeys []uint32
	// foreignPublications are those that the role may not alter.
	foreignPublications []string
	// hasColumnList has an element for each listing.
	hasColumnList map[listing]bool
	listingRows   map[listing]listingRow
	// narrowedOutboxes are the warnings of keepNarrowedOutboxes.
	narrowedOutboxes []problem.Problem
	unfinished       []problem.Problem // the warnings of findUnfinished
	// See HoldForOutbox and IsUnpublishedOutbox.
	unreadOutboxes, unpublishedOutboxes map[uint32]bool
	// undecided, secretKeys and sentSecrets are what checkSecrets has found.
	undecided   []problem.Problem
	secretKeys  []SetAside
	sentSecrets []decision
	// withheld holds the tables that match source.tables, but keep or inherit an exclusion.
	withheld map[uint32]bool
	// filteredAs is the result of bindFilters.
	filteredAs map[string]string
	// keptFilters are the published row filters that replace entries of source.rows; see keepFilter.
	keptFilters map[string]string
	// unknownOutboxes are configured outbox tables that never existed.
	unknownOutboxes []string
	rights          map[uint32]rights // see readRights
	attached        attachments
}

// Surveyor runs surveys and remembers what earlier ones found. Only TableTopic, IsUnclaimedOutbox and Unfinished
// are safe for concurrent use.
type Surveyor struct {
	o Options

	capturedAs     map[uint32]string          // the last name of each table in captured
	captured       map[string]bool            // tables that this process has captured
	suggestions    map[string]string          // cache for unmatched
	configWarnings map[uint32]problem.Problem // by OID
	filtered       map[uint32]string          // see Filtered
	selected       map[uint32]bool            // by the last survey
	ownListings    map[uint32]bool            // see noteOwnListings
	streamed       bool                       // a survey has run beside the stream
	outboxesLogged bool
	markWarnings   []problem.Problem // see verifyMark
	topicWarnings  []problem.Problem // see Due
	followed       uint64            // lineage.Secrets.Followed when checkSecrets last began
	topics         *tableTopics
	writers        writers
	otherFiles     otherFiles
	unfinished     UnfinishedOutboxes
	lineage        *lineage.Tracker
}

// New returns a Surveyor.
func New(o Options) *Surveyor {
	topics := &tableTopics{configured: o.Router.TableTopic}
	o.Router.TableTopic = topics.name
	o.Lineage.Match = o.Publications.Match // the plan and the trees must select by the same patterns
	for _, e := range o.Entries {
		if e.Path == EntryTables && !e.Excludes {
			o.Lineage.Patterns = append(o.Lineage.Patterns, e.Pattern)
		}
	}
	return &Surveyor{
		o: o, captured: map[string]bool{}, suggestions: map[string]string{}, topics: topics,
		lineage: lineage.New(o.Lineage, checkpoint.Checkpoint{}), capturedAs: map[uint32]string{},
		unfinished:  UnfinishedOutboxes{entries: o.Publications.Outbox, streamed: map[uint32]bool{}},
		ownListings: map[uint32]bool{},
	}
}

// Run surveys all tables.
func (s *Surveyor) Run(ctx context.Context, in Input) (*Result, error) {
	if in.Topics == nil {
		in.Topics = noTopics{}
	}
	s.streamed = s.streamed || in.Streaming
	v, err := s.checkTables(ctx, in, nil)
	if err != nil {
		return nil, err
	}
	if err := s.findUnfinished(ctx, v); err != nil {
		return nil, err
	}
	s.reportAttached(v)
	s.findMissingOutboxes(v)
	for i, a := range v.SetAside {
		isOutbox := glob.Any(s.o.Publications.Outbox, a.Table) // no read can make up for its events
		v.SetAside[i].noExclusion = a.noExclusion || isOutbox
		v.SetAside[i].Captured = a.Captured || isOutbox || s.captured[a.Table] ||
			in.Checkpoint.Tables[a.oid].State != "" || tablestate.WasStreamed(in.Checkpoint.Members[a.Table])
		v.SetAside[i].intact = s.isCurrent(v, a.oid, a.Table) && !tablestate.Dropped(in.Checkpoint.Members[a.Table])
	}
	s.selected = make(map[uint32]bool, len(v.Selected))
	for _, t := range v.Selected {
		s.captured[t.String()], s.selected[t.OID], s.capturedAs[t.OID] = true, true, t.String()
	}
	slices.SortStableFunc(v.SetAside, func(a, b SetAside) int { return cmp.Compare(a.Table, b.Table) })
	return v, nil
}

// checkTables selects the tables and runs the checks. The given partitions count as tables of their own. Only the
// checks of a root show whether more must do so, and then all is checked again.
func (s *Surveyor) checkTables(ctx context.Context, in Input, partitions []uint32) (*Result, error) {
	v := &Result{in: in, keptFilters: map[string]string{}}
	if err := s.readCatalog(ctx, v, partitions); err != nil {
		return nil, err
	}
	if err := s.keepNarrowedOutboxes(ctx, v); err != nil {
		return nil, err
	}
	if !in.Streaming {
		s.keepTopics(v)
	}
	for _, check := range s.checks() {
		found, err := check(ctx, v)
		if err != nil {
			return nil, err
		}
		if err := s.tryRemedies(ctx, v, found); err != nil {
			return nil, err
		}
		v.SetAside = append(v.SetAside, found...)
		if !in.AllReasons {
			v.Selected = without(v.Selected, found)
		}
	}
	v.Selected = without(v.Selected, v.SetAside)
	if more := s.withoutRoot(v); len(more) > 0 {
		return s.checkTables(ctx, in, append(partitions, more...))
	}
	return v, nil
}

func (s *Surveyor) readCatalog(ctx context.Context, v *Result, partitions []uint32) (err error) {
	conn := v.in.Conn
	err = postgres.Together(ctx, conn, func() error {
		if s.o.Existing {
			return nil
		}
		return v.readListings(ctx, s.o.Publications.Publication)
	}, func() (err error) {
		v.all, err = replication.Tables(ctx, conn)
		return err
	}, func() (err error) {
		v.others, err = replication.OtherRelations(ctx, conn)
		return err
	}, func() (err error) {
		v.generatedKeys, err = replication.GeneratedIdentities(ctx, conn)
		return err
	}, func() (err error) {
		v.foreignPublications, err = foreignPublications(ctx, v.in)
		return err
	})
	if err != nil {
		return err
	}
	if err := s.addExtensionTables(ctx, v); err != nil {
		return err
	}
	if err := s.keepAttached(ctx, v, partitions); err != nil {
		return err
	}
	for i, t := range v.all {
		v.all[i].Updatable = t.Updatable || v.in.Identified[t.OID]
	}
	if err := s.bindColumns(ctx, v); err != nil {
		return err
	}
	if err := s.selectTables(ctx, v); err != nil {
		return err
	}
	if len(s.o.Publications.Rows) > 0 {
		v.filteredAs = s.bindFilters(v)
	}
	return s.readRights(ctx, v)
}

func (s *Surveyor) bindColumns(ctx context.Context, v *Result) (err error) {
	known := &checkpoint.Bindings{Hidden: v.in.Hidden.Bound, Retired: v.in.Hidden.Retired}
	if v.in.Streaming {
		known = s.lineage.Bind(known)
	} else if b := v.in.history().Bindings; b != nil {
		known = b
	}
	v.Columns, err = lookup.BindColumns(ctx, v.in.Conn, s.o.Router.Columns, known)
	if err == nil && v.in.Streaming && v.Columns.Names != v.in.Hidden.Names {
		return lookup.ErrRebind
	}
	return err
}

// selects reports whether the configuration selects a table.
func (s *Surveyor) selects(schema, name string) bool {
	o := &s.o.Publications
	return o.Match(schema, name) || glob.Any(o.Outbox, schema+"."+name)
}

func (s *Surveyor) isOutbox(t replication.Table) bool {
	return glob.Any(s.o.Publications.Outbox, t.String())
}

// without removes the tables that are set aside, in place.
func without(tables []replication.Table, aside []SetAside) []replication.Table {
	oids := make(map[uint32]bool, len(aside))
	for _, a := range aside {
		oids[a.oid] = true
	}
	return slices.DeleteFunc(tables, func(t replication.Table) bool { return oids[t.OID] })
}

// Capturable returns all tables of the database, selected or not, except those that are set aside or inherit an
// exclusion.
func (v *Result) Capturable() []replication.Table { return without(v.eligible(), v.SetAside) }

func (v *Result) isSetAside(name string) bool {
	return slices.ContainsFunc(v.SetAside, func(a SetAside) bool { return a.Table == name })
}

// findMissingOutboxes sets aside the outbox tables that were captured and then dropped. Any other missing outbox table
// is a configuration error; see refuseUnknownOutboxes.
func (s *Surveyor) findMissingOutboxes(v *Result) {
	for _, name := range s.o.Publications.Outbox {
		switch {
		case glob.IsPattern(name): // its tables come and go
		case slices.ContainsFunc(v.all, func(t replication.Table) bool { return t.String() == name }):
		case !s.everCaptured(v.in.Checkpoint, name):
			v.unknownOutboxes = append(v.unknownOutboxes, name)
		case !v.isSetAside(name):
			v.SetAside = append(v.SetAside, s.missingOutbox(name))
		}
	}
}

// everCaptured reports whether the connector has captured a table of this name.
func (s *Surveyor) everCaptured(cp checkpoint.Checkpoint, name string) bool {
	if s.captured[name] || tablestate.WasStreamed(cp.Members[name]) {
		return true
	}
	for _, p := range cp.Tables {
		if p.Table == name {
			return true
		}
	}
	return false
}

// Plan returns the plan for the managed publications, and warnings for the operator. For an existing publication it
// checks the coverage and returns an empty plan.
func (s *Surveyor) Plan(ctx context.Context, v *Result) (p replication.Plan, warnings []problem.Problem, err error) {
	tables, o, err := s.planned(ctx, v)
	if err != nil {
		return p, nil, err
	}
	unmatchedEntries := entryWarnings(unmatched(s.o.Entries, v.all, v.others, s.suggestions))
	trees, err := s.treeWarnings(ctx, v)
	if err != nil {
		return p, nil, err
	}
	unlisted, err := s.unlistedTables(ctx, v)
	if err != nil {
		return p, nil, err
	}
	patterns, err := s.patternWarnings(ctx, v)
	if err != nil {
		return p, nil, err
	}
	twins, err := s.twinWarnings(ctx, v)
	if err != nil {
		return p, nil, err
	}
	warnings = slices.Concat(s.renameProblems(),
		twins, unmatchedEntries, trees, v.columnWarnings(), unlisted, s.awaitedColumns(v),
		problem.ID("hidden-column-has-new-name").WarningsOf(problem.HiddenRenamed, v.Columns.Renamed...), s.configChanges(v),
		v.attached.warnings, v.narrowedOutboxes, v.unfinished, s.doubtWarnings(v),
		setupWarnings("column-entry-matches-nothing", s.unmatchedColumns(v)),
		v.unloggedPartitions(), setupWarnings("row-filter-outdated", v.filterWarnings()),
		setupWarnings("shared-topic-truncates", s.sharedTopicWarnings(v)),
		setupWarnings("topic-has-other-writer", s.writerWarnings(v)),
		s.truncateWarnings(v), patterns, s.markWarnings)
	if s.o.Existing {
		cover, err := replication.Cover(ctx, v.in.Conn, tables, o)
		if err != nil {
			return p, nil, err
		}
		return p, append(warnings, coverageWarnings(cover)...), cover.Refusal()
	}
	p, refused := replication.NewPlan(tables, o)
	listed, kept := s.removable(v, p)
	awaited, err := s.keepAwaited(ctx, v, listed)
	if err != nil {
		return p, nil, err
	}
	p.Listed, warnings = listed, slices.Concat(warnings, kept, awaited)
	identities, err := identityWarnings(ctx, v, p.All)
	return p, slices.Concat(warnings, identities, problem.Notes(p.Warnings...)), cmp.Or(err, refused)
}

// unloggedPartitions warns about unlogged partitions of captured tables. The table is not set aside, because that would
// also stop its other partitions, and lose their events if it is an outbox.
func (v *Result) unloggedPartitions() (warnings []problem.Problem) {
	for _, r := range v.others {
		isRoot := func(t replication.Table) bool { return t.String() == r.Root }
		if r.Unlogged && slices.ContainsFunc(v.Selected, isRoot) {
			warnings = append(warnings, warnAbout("partition-unlogged",
				r.String(), "partition %s of %s is unlogged, so its changes are not "+
					"captured; to resolve: ALTER TABLE %s SET LOGGED", r, r.Root, replication.SQLName(r.Schema, r.Name)))
		}
	}
	return warnings
}

// configChanges warns about configuration changes that affect tables captured so far, in case they are mistakes.
// A warning stays until the process exits.
func (s *Surveyor) configChanges(v *Result) (warnings []problem.Problem) {
	cp := v.in.Checkpoint
	found := map[uint32]problem.Problem{}
	for _, t := range v.all {
		member := cp.Members[t.String()]
		isMember := member.OID == t.OID && checkpoint.IsCaptured(member)
		known := isMember || s.captured[t.String()] || cp.Tables[t.OID].State != ""
		switch {
		case s.lineage.IsStoppedByRename(t.OID): // see renameProblems
		case s.configWarnings[t.OID].Text != "":
			found[t.OID] = s.configWarnings[t.OID]
		case known && !s.selects(t.Schema, t.Name) && s.lineage.IsOrWasOutbox(t.OID):
			found[t.OID] = warnAbout("former-outbox-not-sent",
				t.String(), "%s was an outbox, but has no entry now: new rows in it are not sent", t)
		case known && !s.selects(t.Schema, t.Name):
			if note, needed := s.deselected(t, isMember && v.in.AllReasons); needed {
				found[t.OID] = note
			}
		case v.withheld[t.OID]: // see doubtWarnings
		case !v.in.Streaming && member.Outbox && !s.isOutbox(t) && s.selects(t.Schema, t.Name):
			found[t.OID] = warnAbout("former-outbox-sent-as-table",
				t.String(), "%s was an outbox table, but no longer has an entry under outbox: "+
					"its rows are sent as ordinary records, not as events; if this is a mistake, restore the entry", t)
		}
	}
	s.configWarnings = found
	for _, oid := range slices.Sorted(maps.Keys(found)) {
		warnings = append(warnings, found[oid])
	}
	return warnings
}

// deselected returns the note about a table that was captured and is not selected. An exclusion is deliberate, unless
// the table was renamed to match it. So it gets a note only with announce, which is for check before it takes effect.
func (s *Surveyor) deselected(t replication.Table, announce bool) (note problem.Problem, needed bool) {
	const text = "%s was captured, but source.tables no longer selects it: " +
		"new changes are missing from its topic; it is re-read when it is selected again"
	switch {
	case !s.excludes(child{Schema: t.Schema, Name: t.Name}, false):
		return noteAbout("table-deselected", t.String(), text+"; this note ends if you add %s to source.tables",
			t, quoting.Exclusion(t.String())), true
	case s.capturedAs[t.OID] != "": // under this configuration, and so by another name
		return noteAbout("table-deselected", t.String(), text+"; this note ends with a restart", t), true
	}
	return noteAbout("table-deselected", t.String(), text, t), announce
}
