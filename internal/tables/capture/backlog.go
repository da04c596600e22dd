package capture

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/connector/gapstate"
	"github.com/walrelay/walrelay/internal/outbox"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/internal/tables/survey"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
)

// Backlog says how the pending rows of an outbox table are read.
type Backlog struct {
	Table      snapshot.Table // its Key is nil if there is nothing to read
	BySequence bool           // see outbox.Order.BySequence
	// Settled means that every row from before the table's publication is visible. Empty means that none is pending.
	Settled, Empty bool
	// DeletedEarly means that rows may have been deleted before the table was published.
	DeletedEarly bool
}

// planBacklog plans the read of an outbox table with this progress. It waits for the table's writers until deadline.
func (p *Planner) planBacklog(
	ctx context.Context, t snapshot.Table, progress checkpoint.TableProgress, deadline time.Time,
) (planned Backlog, err error) {
	b, err := p.backlog(ctx, t)
	if err != nil {
		return planned, err
	}
	if b.Order.Columns != nil && progress.Key == nil && !p.Creation.WasEmpty(t.OID) {
		if err := p.holdForCopies(ctx, t, &b); err != nil {
			return planned, err
		}
		if planned, err = p.inspectRows(ctx, &b, progress, deadline); err != nil {
			return planned, err
		}
	}
	planned.BySequence = b.Order.BySequence()
	if planned.Table, err = p.withBacklog(ctx, t, b); err != nil {
		return planned, err
	}
	planned.DeletedEarly, err = p.lostFirstEvents(ctx, t)
	return planned, err
}

// inspectRows chooses the order of a backlog whose read has not begun. It returns Settled and Empty.
func (p *Planner) inspectRows(
	ctx context.Context, b *outbox.Table, progress checkpoint.TableProgress, deadline time.Time,
) (found Backlog, err error) {
	found.Settled = progress.State != checkpoint.TableWaiting
	if !found.Settled && !p.Standby {
		if found.Settled, err = outbox.AwaitWriters(ctx, p.Conn, []uint32{b.OID}, deadline); err != nil {
			return found, err
		}
	}
	complete := found.Settled || p.Standby // a standby does not show the writers
	if complete && progress.Beside {
		pending, err := b.HasPending(ctx, p.Conn)
		if err != nil {
			return found, err
		}
		found.Empty = !pending
	}
	return found, b.ChooseOrder(ctx, p.Conn, complete)
}

// withBacklog returns the outbox table t, set up to read the backlog b.
func (p *Planner) withBacklog(ctx context.Context, t snapshot.Table, b outbox.Table) (snapshot.Table, error) {
	if t.Key == nil { // only its partitions have the key, so the reader does not find it in the catalog
		t.Configured = b.Order.Primary
	}
	t.Key, t.Identity, t.Whole, t.Where = b.Order.Columns, b.Order.Primary, false, b.Pending
	t.ByXmin = b.Order.ByXmin()
	if t.Key == nil {
		return t, nil
	}
	if after := p.Checkpoint.After; after != nil && p.marksShowDelivery(t) {
		t.Where = withoutDelivered(t.Where, after.Tables[t.OID])
	}
	err := p.warnReplaced(ctx, t, &b)
	if err == nil && !b.Order.PerAggregate {
		err = p.warnUnordered(ctx, t, b.Order.Lead != "")
	}
	return t, err
}

// warnIgnored warns if snapshot.mode: never keeps the rows of a new outbox from being sent, against its entry.
func (p *Planner) warnIgnored(ctx context.Context, t snapshot.Table) error {
	setting, _ := glob.Lookup(p.Selection.Outbox, p.Selection.Entry(t.OID, t.String()))
	member := p.Checkpoint.Members[t.String()]
	hasBegun := member.Outbox && member.OID == t.OID
	if !p.Selection.Never || hasBegun || setting == "" || setting == snapshot.BacklogNone {
		return nil
	}
	hasRows, err := outbox.MayHaveRows(ctx, p.Conn, t.OID)
	if hasRows {
		p.Logger.Warn().Str("table", t.String()).Str("snapshot", setting).
			Str("hint", "to send them, run: "+snapshot.VerifyCommand(t)+" --repair").Msg(logmsg.BacklogIgnored)
		p.State.Incidents.Report(gapstate.Incident{
			ID: "outbox-rows-ignored", Table: t.String(), Text: t.String() + ": " + logmsg.BacklogIgnored,
			Remedy:  "to leave them unsent, set snapshot: none in its outbox entry; if consumers lack their events, send them",
			Command: snapshot.VerifyCommand(t) + " --repair",
		})
	}
	return err
}

// withoutDelivered narrows the condition for pending rows. It excludes those that an earlier read has delivered and
// that are not marked yet. The stream does not resend them, so the Merger would not drop them.
func withoutDelivered(pending string, delivered checkpoint.AfterTable) string {
	if len(delivered.Rows) == 0 {
		return pending
	}
	return fmt.Sprintf("(%s) AND NOT %s", pending, postgres.AmongKeys(delivered.Key, delivered.Rows))
}

// holdForCopies returns survey.ErrHeld if events wait, and the migration that replaced an outbox has left pending rows
// in the new table. Only the operator knows whether they are copies, whose events come from the old table.
func (p *Planner) holdForCopies(ctx context.Context, t snapshot.Table, b *outbox.Table) error {
	_, begun := p.Checkpoint.Tables[t.OID]
	if !p.EventsWait || begun || !p.recreated(t.OID, t.String()) || !p.marksShowDelivery(t) {
		return nil
	}
	if p.Checkpoint.Members[t.String()].Backlog { // the copies may be all that is left of those rows
		return nil
	}
	query, err := b.Copies(ctx, p.Conn)
	if query == "" {
		return err
	}
	return advise.Wrap(fmt.Errorf("%w: the migration that replaced outbox %s has left pending rows in it, "+
		"and copies would be sent twice", survey.ErrHeld, t),
		"delete each row that is a copy, and update each new event in any way", "this lists them: "+problem.Run(query))
}

// warnReplaced warns if a table with rows has taken the place of an outbox table. A copy of a row does not get the
// mark of its original. Equal ids do not prove that it is a copy, because the new table may have its own sequence.
func (p *Planner) warnReplaced(ctx context.Context, t snapshot.Table, b *outbox.Table) error {
	if _, begun := p.Checkpoint.Tables[t.OID]; begun || !p.recreated(t.OID, t.String()) {
		return nil
	}
	rows, err := replication.HasRows(ctx, p.Conn, t.Schema, t.Name)
	if !rows {
		return err
	}
	p.Logger.Warn().Str("table", t.String()).Str("hint", snapshot.VerifyCommand(t)).Msg(logmsg.OutboxReplaced)
	// A table that was swapped in empty has rows by now too.
	mayHaveCopies, err := b.MayHaveCopies(ctx, p.Conn, p.Checkpoint.Members[t.String()].OID)
	if mayHaveCopies {
		p.State.Incidents.Report(gapstate.Incident{
			ID: "outbox-replaced", Table: t.String(), Text: t.String() + ": " + logmsg.OutboxReplaced,
			Remedy: "list the events that were sent twice", Command: snapshot.VerifyCommand(t),
		})
	}
	return err
}

// warnUnordered warns, once per table, that the order in which its existing rows were written is unknown.
func (p *Planner) warnUnordered(ctx context.Context, t snapshot.Table, byTime bool) error {
	if p.State.orderLogged[t.OID] || p.Creation.WasEmpty(t.OID) {
		return nil
	}
	rows, err := replication.HasRows(ctx, p.Conn, t.Schema, t.Name)
	if err != nil || !rows {
		return err
	}
	p.State.orderLogged[t.OID] = true
	message := logmsg.BacklogByKey
	if byTime {
		message = logmsg.BacklogByTime
	}
	p.Logger.Warn().Str("table", t.String()).Strs("order", t.Key).Msg(message)
	// Times swap only events of the same instant, and most new outboxes have no better order.
	if _, begun := p.Checkpoint.Tables[t.OID]; !byTime && !begun {
		p.State.Incidents.Report(outOfOrder(t.String(), "nothing shows in which order its existing rows were written"))
	}
	return nil
}

func outOfOrder(table, why string) gapstate.Incident {
	return gapstate.Incident{
		ID: "outbox-rows-out-of-order", Table: table,
		Text:   "events of outbox " + table + " may be out of order, because " + why,
		Remedy: "check the consumers that depend on the order of an aggregate's events",
	}
}

// backlog decides how the existing rows of an outbox table are read. Order.Columns is nil if there is nothing to read.
// It refuses rows that cannot be identified, or whose publication state is unknown.
func (p *Planner) backlog(ctx context.Context, t snapshot.Table) (outbox.Table, error) {
	var none outbox.Table
	described, err := replication.Describe(ctx, p.Conn, []uint32{t.OID})
	rel := described[t.OID]
	if err != nil || rel == nil {
		return none, err
	}
	trial, err := p.NewRouter()
	if err != nil {
		return none, err
	}
	entry := p.Selection.Entry(t.OID, t.String())
	b, err := outbox.ReadTable(ctx, p.Conn, trial, rel, p.After.Of(entry))
	if err != nil {
		return none, err
	}
	begun := p.progress(t).Key
	if b.Order.Allows(begun) {
		b.Order.Columns = begun // another order would send delivered rows again
	}
	if progress := p.progress(t); outbox.Recovers(progress) && progress.Unpublished == outbox.BeginsSelected {
		b.Pending, err = p.selectedRows(t)
		return b, err
	}
	if p.progress(t).Unpublished == outbox.BeginsAgain && b.Order.Primary != nil {
		if b.Mark != "" || b.After == connector.AfterDelete { // without a mark, each row that is left is pending
			return b, nil
		}
	}
	onlyPending := p.onlyPending(entry)
	var doubt *outbox.Doubt
	if !onlyPending {
		b.Pending = ""
	} else if state := p.progress(t).State; state == "" || state == checkpoint.TableDone { // else: it keeps running
		if doubt, err = b.CheckGuess(ctx, p.Conn); err != nil {
			return none, err
		}
	}
	if !onlyPending || b.After == connector.AfterKeep { // otherwise the marks show which rows were sent
		if err := p.refuseSentPartition(ctx, t); err != nil {
			return none, err
		}
	}
	copied := onlyPending && b.After == connector.AfterKeep && p.recreated(t.OID, entry)
	marksAreReliable := b.Mark != "" && doubt == nil && !copied
	rowsAreKnown := !onlyPending || marksAreReliable
	if rowsAreKnown && b.Order.Primary != nil {
		return b, nil
	}
	if p.Creation.WasEmpty(t.OID) {
		return none, nil
	}
	rows, err := replication.HasRows(ctx, p.Conn, rel.Schema, rel.Name)
	if err != nil || !rows {
		return none, err
	}
	return none, refuseBacklog(t, b.Order, doubt, copied)
}

// onlyPending reports whether the backlog of an outbox entry consists of its unmarked rows.
func (p *Planner) onlyPending(entry string) bool {
	backlog, _ := glob.Lookup(p.Selection.Outbox, entry)
	return backlog == snapshot.BacklogPending
}

func refuseBacklog(t snapshot.Table, order outbox.Order, doubt *outbox.Doubt, copied bool) error {
	const skip = "snapshot: none to send only rows inserted from now on"
	switch {
	case order.Primary == nil:
		return &checkpoint.Refusal{
			What:   fmt.Sprintf("outbox table %s has rows and no primary key", t),
			Risk:   "an existing row that is written during the read could be sent twice",
			Remedy: "add a primary key, or in its outbox entry set " + skip,
		}
	case copied:
		return &checkpoint.Refusal{
			What:   fmt.Sprintf("outbox table %s was recreated since the connector last ran, and has rows", t),
			Risk:   "rows copied from the old table would be published again, because after: keep does not mark them",
			Remedy: "in its outbox entry set snapshot: all if all of its rows are new, or " + skip,
		}
	case doubt != nil:
		return doubt.Refusal("pending events would be skipped, or published ones sent again")
	}
	return &checkpoint.Refusal{
		What: fmt.Sprintf("outbox table %s has rows, but no published_at or status column to mark published ones", t),
		Risk: "events would be published twice, or never",
		Remedy: "in its outbox entry write published: {column: NAME, value: VALUE}; " +
			"or set snapshot: all to send every row, or " + skip,
	}
}

// refuseSentPartition refuses to begin the backlog of a table that has an earlier outbox table as a partition.
func (p *Planner) refuseSentPartition(ctx context.Context, t snapshot.Table) error {
	var earlier []uint32
	for _, m := range p.Checkpoint.Members {
		if m.Outbox && m.OID != t.OID {
			earlier = append(earlier, m.OID)
		}
	}
	if len(earlier) == 0 || p.progress(t).State != "" {
		return nil
	}
	parts, err := replication.Partitions(ctx, p.Conn, t.OID)
	if err != nil || !slices.ContainsFunc(parts, func(oid uint32) bool { return slices.Contains(earlier, oid) }) {
		return err
	}
	return &checkpoint.Refusal{
		What:   fmt.Sprintf("outbox table %s is new, and has an earlier outbox table as a partition", t),
		Risk:   "the events of that partition would be sent again",
		Remedy: "in its outbox entry set snapshot: none; the status then shows when events may have been missed",
	}
}

// recreated reports whether another table was the outbox of that name before. The member outlasts the progress, which
// is discarded while the new table waits to be published.
func (p *Planner) recreated(oid uint32, name string) bool {
	switch m := p.Checkpoint.Members[name]; {
	case m.Outbox && m.OID != oid:
		return true
	case !m.Outbox && !m.WasOutbox && tablestate.WasStreamed(m): // the name was that of an ordinary table
		return false
	}
	for known, progress := range p.Checkpoint.Tables {
		if known != oid && progress.Table == name {
			return true
		}
	}
	return false
}

// marksShowDelivery reports whether, by configuration, an outbox table's marks show which events were sent.
func (p *Planner) marksShowDelivery(t snapshot.Table) bool {
	if p.Existing { // streamed rows of a table that is set aside are delivered without a mark
		return false
	}
	entry := p.Selection.Entry(t.OID, t.String())
	return p.Selection.Wanted(t) && p.onlyPending(entry) && p.After.Of(entry) != connector.AfterKeep
}

// canRecover reports whether events that the stream missed can be read from an outbox table.
func (p *Planner) canRecover(ctx context.Context, t snapshot.Table) (bool, error) {
	if !p.marksShowDelivery(t) {
		return false, nil
	}
	b, err := p.backlog(ctx, t)
	if err != nil && !checkpoint.IsRefusal(err) {
		return false, err
	}
	return err == nil && b.Order.Columns != nil && b.Pending != "", nil
}
