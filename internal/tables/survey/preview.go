package survey

import (
	"context"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router/lookup"
)

// Preview is the outcome of a dry run.
type Preview struct {
	Tables   []replication.Table    // selected by the configuration, even if set aside
	SetAside []SetAside             // one for each table, with all its reasons
	SQL      map[string][]Statement // by table: its remedy, if that can safely run as it is
	// Obstacles holds, by table, the reasons that go beyond a missing SELECT right or publication.
	Obstacles map[string][]string
	// NotSelected lists the other tables of the database.
	NotSelected []replication.Table
	Unreadable  []Unreadable
	Identities  []IdentityChange // what source.replica-identity has yet to change
	// FullEverywhere means that source.replica-identity has "*.*": full.
	FullEverywhere bool
	Trial          IdentityTrial // for the Tables that have or may need REPLICA IDENTITY FULL, except outboxes

	Columns lookup.Columns // source.columns, under the current names
	// Started is what a first start would store about the protection of these tables.
	Started checkpoint.Checkpoint

	Filters map[uint32]string // the row filters of Tables, by OID
	Keyless map[uint32]bool   // the Tables that are captured, and whose records have no key; by OID

	Warnings []problem.Problem
	Schemas  []error // why schemas could not be registered
	// NotForConnect lists tables by the kind of their records that Kafka Connect's converters cannot read.
	NotForConnect map[string][]string
	// TableTopic names the topics of the tables that are not outboxes.
	TableTopic func(schema, table string) string
	// TopicContent is Surveyor.TopicContent at the time of the dry run. It is nil for polling.
	TopicContent func(topic string) kafka.Content
	// KnowsTopic is Surveyor.KnowsTopic. It is nil for polling.
	KnowsTopic func(topic, id string) bool
	// OmitsLargeValues holds the tables whose updates can lack unchanged large values in the WAL, by OID.
	OmitsLargeValues map[uint32]bool

	all []replication.Table
}

// Matches returns the tables that an entry matches.
func (p Preview) Matches(e Entry) (names []string) {
	for _, t := range p.all {
		mayMatch := e.Exact == "" || strings.HasSuffix(e.Exact, t.Name) // a file can name thousands of tables
		if mayMatch && e.Match(t.Schema, t.Name) {
			names = append(names, t.String())
		}
	}
	return names
}

// Preview summarizes a survey that ran with Input.AllReasons. The caller fills in the warnings.
func (s *Surveyor) Preview(ctx context.Context, v *Result) (Preview, error) {
	p := Preview{
		SQL: map[string][]Statement{}, TableTopic: s.TableTopic, Columns: v.Columns, all: v.all,
		Filters: map[uint32]string{}, Started: s.started(v), Warnings: append(v.columnWarnings(), s.renameProblems()...),
		Obstacles: map[string][]string{}, KnowsTopic: s.KnowsTopic,
	}
	safe := map[uint32]bool{}
	for _, t := range v.all {
		if s.selects(t.Schema, t.Name) && !v.withheld[t.OID] {
			p.Tables = append(p.Tables, t)
			p.Filters[t.OID] = s.filterOf(t)
			safe[t.OID] = t.Updatable || !s.o.Existing
		} else {
			p.NotSelected = append(p.NotSelected, t)
		}
	}
	for _, a := range v.SetAside {
		if !a.isRoutine() {
			p.Obstacles[a.Table] = append(p.Obstacles[a.Table], a.Reason)
		}
		if a.fix == nil {
			safe[a.oid] = false
		}
	}
	p.SetAside = combine(v.SetAside)
	for _, a := range p.SetAside {
		if safe[a.oid] {
			p.SQL[a.Table] = a.fix
		}
	}
	p.Unreadable = s.unreadable(v)
	mayBeFull := func(t replication.Table) bool {
		_, compares := glob.Lookup(s.o.Router.SkipUnchanged, t.String())
		wantsFull := t.Identity == replication.IdentityFull || compares || FeedsWarehouse(s.o.Router)
		return wantsFull && !s.isOutbox(t)
	}
	var err error
	if p.Trial, err = s.readTrial(ctx, v, oidsOf(tablesWith(p.Tables, mayBeFull))); err != nil {
		return p, err
	}
	if p.Keyless, err = s.keyless(ctx, v); err != nil {
		return p, err
	}
	if contents := s.topics.contents.Load(); contents != nil {
		p.TopicContent = func(topic string) kafka.Content { return (*contents)[topic] }
	}
	if p.OmitsLargeValues, err = OmitsLargeValues(ctx, v.in.Conn); err != nil {
		return p, err
	}
	err = s.checkSchemas(ctx, v, &p)
	return p, err
}

// combine joins the adjacent entries for one table. It leaves out an entry whose steps the earlier ones have.
func combine(found []SetAside) (combined []SetAside) {
	var steps []string // of the last combined entry
	isNew := func(step string) bool { return !slices.Contains(steps, step) }
	for _, a := range found {
		if n := len(combined); n == 0 || combined[n-1].Table != a.Table {
			combined, steps = append(combined, a), a.remedyParts()
		} else if last := &combined[n-1]; slices.ContainsFunc(a.remedyParts(), isNew) {
			last.cause = last.Cause() + "; " + a.Cause()
			last.Reason += "; also, " + a.Reason
			if last.obstructed {
				continue // the remedies of later checks may publish it
			}
			last.Remedy, last.fix = last.Remedy+"; "+a.Remedy, slices.Concat(last.fix, a.fix)
			last.obstructed, steps = a.obstructed, append(steps, a.remedyParts()...)
			last.noExclusion = last.noExclusion || a.noExclusion
		}
	}
	return combined
}

// started returns Preview.Started.
func (s *Surveyor) started(v *Result) checkpoint.Checkpoint {
	cp := checkpoint.Checkpoint{
		Members: map[string]checkpoint.Member{}, LastPoll: checkpoint.CatalogPoll{LSN: 1},
		Bindings: s.lineage.Bind(&checkpoint.Bindings{Hidden: v.Columns.Bound}),
	}
	for _, t := range v.all {
		if s.lineage.Selects(t.OID, t.Schema, t.Name) {
			cp.Members[t.String()] = checkpoint.Member{OID: t.OID}
		}
	}
	return cp
}

// history returns the checkpoint that knows the earlier tables and columns.
func (in Input) history() checkpoint.Checkpoint {
	if in.Migrated && in.Checkpoint.IsZero() {
		return in.Before
	}
	return in.Checkpoint
}

// keyless returns the captured tables whose records have no key.
func (s *Surveyor) keyless(ctx context.Context, v *Result) (map[uint32]bool, error) {
	candidates := tablesWith(without(v.Selected, v.SetAside), func(t replication.Table) bool {
		identityIsKey := t.Updatable && t.Identity != replication.IdentityFull
		return !identityIsKey && !s.isOutbox(t)
	})
	if len(candidates) == 0 {
		return nil, nil
	}
	keys, err := s.recordKeys(ctx, v, candidates)
	keyless := map[uint32]bool{}
	for oid := range candidates {
		keyless[oid] = len(keys[oid]) == 0
	}
	return keyless, err
}
