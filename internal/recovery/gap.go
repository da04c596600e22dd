package recovery

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/base/wording"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/connector/gapstate"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/internal/recovery/unsent"
	"github.com/walrelay/walrelay/internal/tables/stale"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
	"github.com/walrelay/walrelay/internal/tables/verify"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
)

// gap is what separates the topics from the server: WAL that no slot has, or commits that the server has lost.
type gap struct {
	skipsWAL   bool
	why        stale.Subject // of the tables' comparisons
	unattended bool
	keepsRows  bool // source.skip forbids the comparisons to delete keys
	snapshots  snapshot.PlanOptions

	tables       []string // to be compared
	outboxes     []*outboxGap
	general      []string // losses that belong to no outbox
	undone       gapstate.Undone
	undoneEvents []unsent.UndoneEvent
	searches     *unsent.Group // nil unless the outboxes were inspected
	closeFinder  func()
}

// outboxGap is what a gap means for one outbox table.
type outboxGap struct {
	name      string
	search    *unsent.Search // nil if the rows were not judged; selection then has the Obstacle
	selection unsent.Selection
	lost      []string // what no repair brings back
	undone    string   // the same for the events of lost commits
	hasLeft   bool     // see leftOutboxes
}

// inspectGap completes s.gap, and changes nothing. mustJudge reports whether a missing right for an outbox is refused.
func (s *session) inspectGap(ctx context.Context, mustJudge func(table string) bool) error {
	if err := s.followRenames(ctx); err != nil {
		return err
	}
	g, d := s.gap, s.decision
	g.keepsRows, g.snapshots = tablestate.KeepsRows(s.o.Router.Skip), s.o.Snapshot
	for _, table := range slices.Sorted(maps.Keys(s.Live.Members)) {
		if m := s.Live.Members[table]; checkpoint.IsCaptured(m) && !m.Outbox {
			g.tables = append(g.tables, table)
		}
	}
	if d.LostCommits && d.Fork != 0 {
		g.undone = gapstate.Undone{From: d.Fork, To: s.Live.Position.CommitLSN, Since: s.facts.State.Moved, Until: time.Now()}
	}
	if g.skipsWAL && len(s.o.Messages) > 0 {
		g.general = append(g.general, fmt.Sprintf("the logical messages (%s) that were emitted %s never reach consumers: they "+
			"are lost, because only the WAL had them", wording.List(s.o.Messages, shownTables), s.period()))
	}
	if len(s.outboxes())+len(s.o.Router.Outbox) > 0 {
		return s.inspectOutboxes(ctx, mustJudge)
	}
	if d.LostCommits {
		g.general = append(g.general, s.lostCommits())
	}
	return nil
}

// outboxes lists the outbox tables that may have events in the gap.
func (s *session) outboxes() []string { return append(advise.Outboxes(s.Live), s.newOutboxes...) }

// leftOutboxes lists the outbox tables whose member has left, although the file has an entry for them. The connector
// reads their pending rows itself, from before this gap on. But it counts on the stream to bring the delivered ones
// again, so after a lost slot those must be marked.
func (s *session) leftOutboxes() (names []string) {
	for _, name := range slices.Sorted(maps.Keys(s.Live.Members)) {
		m := s.Live.Members[name]
		if s.gap.skipsWAL && m.Outbox && checkpoint.HasLeft(m) && glob.Any(s.o.Publications.Outbox, name) {
			names = append(names, name)
		}
	}
	return names
}

// followRenames gives the outboxes that were renamed in the gap their present names, if the file has those. It must be
// repeated after the checkpoint is loaded again.
func (s *session) followRenames(ctx context.Context) error {
	if s.decision.Foreign || s.gap == nil || !s.gap.skipsWAL {
		return nil
	}
	present, err := replication.Named(ctx, s.Conn, advise.Outboxes(s.Live))
	if err != nil {
		return err
	}
	formerNames := map[uint32]string{}
	for _, name := range advise.Outboxes(s.Live) {
		if _, exists := present[name]; !exists {
			formerNames[s.Live.Members[name].OID] = name
		}
	}
	tables, err := replication.Describe(ctx, s.Conn, slices.Collect(maps.Keys(formerNames)))
	if err != nil {
		return err
	}
	s.Live.Members = maps.Clone(s.Live.Members)
	for oid, t := range tables {
		former, name := formerNames[oid], t.Schema+"."+t.Name
		if _, isMember := s.Live.Members[name]; !isMember && glob.Any(s.o.Publications.Outbox, name) {
			s.Live.Members[name] = s.Live.Members[former]
			delete(s.Live.Members, former)
			s.facts.State.UseNames(name, []string{former}, func(string) bool { return false }, time.Now())
			if i := slices.Index(s.facts.State.Transient, former); i >= 0 {
				s.facts.State.Transient[i] = name
			}
		}
	}
	return nil
}

// findNewOutboxes finds the tables that have joined a pattern in the gap, and whose rows a start would skip.
func (s *session) findNewOutboxes(selected []replication.Table) {
	entries := map[string]string{}
	for _, pattern := range s.o.Publications.Outbox {
		entries[pattern] = pattern
	}
	begun, known := map[string]bool{}, map[uint32]bool{}
	for _, name := range advise.Outboxes(s.Live) {
		entry, hasEntry := glob.Lookup(entries, name)
		begun[entry], known[s.Live.Members[name].OID] = hasEntry, !s.decision.Foreign
	}
	for _, t := range selected {
		name := t.String()
		_, isMember := s.Live.Members[name]
		if !isMember && !known[t.OID] && begun[glob.Value(entries, name)] && !s.o.Snapshot.ReadsOutbox(name) {
			s.newOutboxes = append(s.newOutboxes, name)
		}
	}
}

func (s *session) inspectOutboxes(ctx context.Context, mustJudge func(table string) bool) (err error) {
	g, d, names := s.gap, s.decision, append(s.outboxes(), s.leftOutboxes()...)
	if len(names) == 0 && !d.LostCommits {
		return nil
	}
	o := unsent.Options{
		Spec: s.o.Spec, TopicConfig: verify.ConfigOf(s.kafka.Client), Checkpoint: s.Live, State: s.facts.State,
		Foreign: d.Foreign, SameServer: d.SameServer, Fork: d.Fork, Undone: g.undone, NextXID: s.DB.TransactionEnd,
		Unattended: g.unattended,
	}
	promoted := !d.Foreign && s.DB.Timeline != s.Live.Source.Timeline // then the history shows all that is lost
	// A backup has no slots, and those in a snapshot of the disk are behind the checkpoint.
	keptSlot := d.Cause == Invalidated && !d.Restored && s.facts.Slot.ConfirmedFlush >= s.Live.Position.LSN
	o.MayBeRestored = !d.SameServer && !promoted && !keptSlot
	comparison := s.o.Comparison
	if comparison.Assumed, err = s.assumed(ctx); err != nil {
		return err
	}
	var noFinder error
	o.Finder, g.closeFinder, noFinder = comparison.OpenFinder(ctx)
	if noFinder == nil && g.skipsWAL { // a replay in place may be sending the rows that look unsent
		if err := s.awaitOtherSenders(ctx); err != nil {
			return err
		}
	}
	if err := s.readOutboxes(ctx, names, o, noFinder, mustJudge); err != nil {
		return err
	}
	if err := g.searches.Judge(ctx); err != nil {
		return err
	}
	if noFinder == nil {
		defer postgres.ReadTogether(o.Finder.Conn, g.searches.OIDs()).End()
	}
	for _, found := range g.outboxes {
		if err := s.inspectOutbox(ctx, found); err != nil {
			return err
		}
	}
	if d.LostCommits {
		return s.listUndone(ctx, noFinder)
	}
	return nil
}

// readOutboxes fills gap.searches and gap.outboxes. noFinder is why o has no Finder.
func (s *session) readOutboxes(
	ctx context.Context, names []string, o unsent.Options, noFinder error, mustJudge func(table string) bool,
) error {
	g := s.gap
	g.searches = unsent.NewGroup(o, len(names))
	if noFinder == nil {
		end, err := o.Finder.Together(ctx, names)
		if err != nil {
			return err
		}
		defer end()
	}
	for _, name := range names {
		found, err := &outboxGap{name: name, hasLeft: checkpoint.HasLeft(s.Live.Members[name])}, noFinder
		if err == nil {
			s.o.Logger.Info().Str("table", name).Msg("comparing the outbox with its topics")
			found.search, err = g.searches.Add(ctx, name)
		}
		if err == nil && found.search == nil { // a mark would end with its member
			if g.skipsWAL && !found.hasLeft {
				g.general = append(g.general, fmt.Sprintf("the events that outbox %s got %s are not sent, because it "+
					"no longer exists, or the file has no entry for it", name, s.period()))
			}
			continue
		}
		g.outboxes = append(g.outboxes, found)
		isRequired := !found.hasLeft && mustJudge(name)
		if lacksRight := checkpoint.IsRefusal(err) || kafka.TopicDenied(err); lacksRight && !isRequired {
			found.selection.Obstacle = err.Error()
		} else if err != nil {
			return err
		}
	}
	return nil
}

func (s *session) inspectOutbox(ctx context.Context, found *outboxGap) error {
	if found.search == nil || found.hasLeft {
		return nil
	}
	ids, err := found.search.RepeatedIDs(ctx)
	if ids != "" {
		found.lost = append(found.lost, ids)
	}
	if err != nil || !s.gap.skipsWAL {
		return err
	}
	sign, err := found.search.Purged(ctx)
	if err != nil {
		return err
	}
	if sign != "" {
		found.lost = append(found.lost, fmt.Sprintf("events of outbox %s may be missing for good, because rows that were "+
			"deleted %s cannot be sent: %s", found.name, s.period(), sign))
	}
	found.selection, err = found.search.Select()
	return err
}

// addNewRows judges the outbox rows that were written up to the new slot.
func (g *gap) addNewRows(ctx context.Context) (err error) {
	if g.searches == nil {
		return nil
	}
	if err := g.searches.AddNewRows(ctx); err != nil {
		return err
	}
	for _, o := range g.outboxes {
		if o.search == nil || o.hasLeft {
			continue
		}
		if o.selection, err = o.search.Select(); err != nil {
			return err
		}
	}
	return nil
}

// inDoubt lists the outboxes that keep a warning about missing events.
func (g *gap) inDoubt() (names []string) {
	for _, o := range g.outboxes {
		if g.skipsWAL && o.doubtLine() != "" {
			names = append(names, o.name)
		}
	}
	return names
}

// doubt describes the rows that are not sent, although they may lack their events. text is empty if there are none.
// command, if not empty, sends them late.
func (o *outboxGap) doubt() (text, command string) {
	switch {
	case o.selection.Obstacle != "":
		if where := o.selection.Where; where != "" {
			command = advise.ReplayOutbox(o.name, where, true)
		}
		return fmt.Sprintf("the rows of outbox %s are not sent, and newer events will overtake them: %s",
			o.name, o.selection.Obstacle), command
	case o.hasLeft, o.search.Unjudged == 0:
		return "", ""
	}
	text = fmt.Sprintf("%d rows of outbox %s are not sent, because nothing shows whether their events are missing, have "+
		"expired or were skipped", o.search.Unjudged, o.name)
	if keys := o.search.Examples(); len(keys) > 0 {
		text += "; their primary keys include " + strings.Join(keys, ", ")
	}
	return text + "; consumers may lack those events", advise.ReplayOutbox(o.name, o.search.UnjudgedSQL(), true)
}

// doubtLine returns doubt as one line of the plan, or "".
func (o *outboxGap) doubtLine() string {
	text, command := o.doubt()
	if command == "" {
		return text
	}
	return text + "; after the start, this sends them late, including expired and skipped ones: " + command
}

// steps says what the next start does about the gap.
func (g *gap) steps() (lines []string) {
	for _, o := range g.outboxes {
		if !g.skipsWAL || o.selection.Obstacle != "" {
			continue
		}
		if o.hasLeft {
			lines = append(lines, fmt.Sprintf("Outbox %s was not published for a while, so the start looks for its missed "+
				"events; %d pending rows are delivered already.", o.name, len(o.search.Delivered)))
			continue
		}
		line := fmt.Sprintf("Outbox %s begins again: %d rows are sent before newer events", o.name, o.search.Send)
		if n := len(o.search.Delivered); n > 0 {
			line += fmt.Sprintf(", and %d pending rows are delivered already", n)
		}
		order, _ := o.search.Table.Order.Explain()
		line += "; " + order + "."
		if o.search.Send > 0 {
			line += " Consumers get those events late, and once."
		}
		if n := o.search.Likely; n > 0 {
			line += fmt.Sprintf(" For %d of the rows that is likely, but not proved: only their transaction ids show that "+
				"they are new. If old rows were updated in the gap, consumers get their expired events again.", n)
		}
		if o.search.Table.After == connector.AfterDelete {
			line += " A row that the application itself has deleted in the gap is not sent, and may leave no trace."
		}
		if setval := o.search.Setval; setval != "" {
			line += " If this server is from an older backup, new events can repeat delivered ids; to prevent that, run: " + setval
		}
		lines = append(lines, line)
	}
	return append(lines, g.tableSteps()...)
}

// tableSteps is the part of steps about the tables that are no outboxes.
func (g *gap) tableSteps() (lines []string) {
	var compared, unread []string
	for _, name := range g.tables {
		if schema, table, _ := strings.Cut(name, "."); g.snapshots.ReadsTable(schema, table) {
			compared = append(compared, name)
		} else {
			unread = append(unread, name)
		}
	}
	if len(compared) > 0 {
		lines = append(lines, "These tables are compared with their topics, and get the rows and deletes that differ, "+
			"instead of each change: "+wording.List(compared, shownTables)+
			". Consumers get the current rows, and miss the states in between.")
		if g.keepsRows {
			lines = append(lines, "Because source.skip has delete or truncate, no delete is sent. "+
				"A row that was deleted in the gap stays in its topic.")
		}
	}
	if len(unread) > 0 {
		lines = append(lines, "These tables are not repaired, because snapshot.mode or snapshot.exclude turns their "+
			"snapshots off: "+wording.List(unread, shownTables)+". After the start, walrelay status prints the remedy.")
	}
	return lines
}

// losses says what cannot be repaired.
func (g *gap) losses() []string {
	lines := slices.Clone(g.general)
	for _, o := range g.outboxes {
		if o.undone != "" && !slices.Contains(lines, o.undone) {
			lines = append(lines, o.undone)
		}
		lines = append(lines, o.lost...)
		if g.skipsWAL && o.doubtLine() != "" {
			lines = append(lines, o.doubtLine())
		}
	}
	return lines
}

func (g *gap) close() error {
	if g == nil || g.closeFinder == nil {
		return nil
	}
	g.closeFinder()
	if g.searches == nil {
		return nil
	}
	return g.searches.Close()
}
