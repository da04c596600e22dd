package relay

import (
	"context"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/tables/capture"
	"github.com/walrelay/walrelay/internal/tables/survey"
	"github.com/walrelay/walrelay/replication"
)

// catalogPoll is a catalog poll in progress. It either has a survey or repeats the previous poll.
type catalogPoll struct {
	surveyed *survey.Result
	repeated checkpoint.CatalogPoll
}

// beginCatalogPoll surveys the tables, unless nothing has changed. wal must have been read before the call.
func (m *monitor) beginCatalogPoll(
	ctx context.Context, conn *replication.Conn, wal replication.WAL,
) (p catalogPoll, err error) {
	due := func() bool { return m.poller.Due() || m.poller.Outdated() || m.tables.due(ctx) }
	horizon, skip, err := m.gate.Skip(ctx, conn, m.poller.Listed(), due)
	if skip {
		m.poller.Unchanged(horizon)
	}
	if err != nil || skip {
		return catalogPoll{repeated: checkpoint.CatalogPoll{LSN: wal.End, At: wal.Now, Horizon: horizon}}, err
	}
	p.surveyed, err = m.tables.survey(ctx, conn, m.status.committedLSN())
	return p, err
}

// finishCatalogPoll updates the publications and the warnings. surveyed is nil if the poll repeats the previous one.
func (m *monitor) finishCatalogPoll(ctx context.Context, conn *replication.Conn, surveyed *survey.Result) error {
	// This must follow the membership poll. A table that returned before it would look new, and get no repair.
	failed := surveyed != nil && m.tables.state.SetAside.HasFailed()
	if failed {
		wal, err := replication.ReadWAL(ctx, conn, m.slot)
		if err != nil {
			return err
		}
		m.tables.state.SetAside.RetryFailed(wal.End, m.status.committedLSN())
	}
	senders, err := m.sender.Problems(ctx, conn)
	if err != nil {
		return err
	}
	m.status.replace(&m.status.senders, senders)
	if surveyed == nil {
		return nil
	}
	p, warnings, err := m.tables.plan(ctx, surveyed)
	if err != nil {
		return err
	}
	var changes replication.Changes
	if m.tables.managed {
		changes, err = syncPublications(ctx, conn, p, m.tables.state, m.log)
	}
	m.status.setWarnings(append(warnings, lockWarnings(changes.Locked, surveyed)...))
	if err != nil {
		return err
	}
	reportReset(&m.tables.state.Incidents, changes)
	_, findings := problem.Texts(warnings)
	for _, a := range surveyed.SetAside {
		findings = append(findings, a.String())
	}
	m.gate.Finished(!failed && m.poller.Settled() && changes.IsZero() && len(changes.Locked) == 0, findings)
	return m.poller.TablesAdded(ctx, conn, changes)
}

// tableSync repeats the start's survey and publication plan while the stream runs.
type tableSync struct {
	surveyor   *survey.Surveyor
	input      survey.Input
	state      *capture.State
	outboxes   map[uint32]string // entries by OID
	after      connector.AfterPolicies
	subscribed subscription
	managed    bool
	startPlan  replication.Plan
	blocked    map[string]error // the session's

	identities       *survey.IdentitySetter
	identityWarnings []string // from the last survey
	last             *survey.Result

	series   *TableSeries
	existing map[string]bool // the names of all tables in last
}

func (t *tableSync) survey(
	ctx context.Context, conn *replication.Conn, committed checkpoint.LSN,
) (_ *survey.Result, err error) {
	// This comes first, so that a new table has its identity before it is published.
	if t.identityWarnings, err = t.identities.Apply(ctx, conn, identityBudget); err != nil {
		return nil, err
	}
	// A retired binding makes tables look like copies until the stream has passed it.
	t.input.Hidden.Retired = t.input.Hidden.BoundFrom(committed)[""]
	in := t.input
	in.Conn, in.Streaming = conn, true
	v, err := t.surveyor.Run(ctx, in)
	if err != nil {
		return nil, err
	}
	t.last = v
	if err := t.state.SetAside.SetSurveyed(v.SetAside); err != nil {
		return v, err
	}
	stillBlocked := t.state.SetAside.BlockedTopics()
	for topic := range t.blocked {
		if stillBlocked[topic] == nil {
			return v, errTopicUnblocked
		}
	}
	return v, t.surveyor.HoldForOutbox(v)
}

func (t *tableSync) plan(ctx context.Context, v *survey.Result) (replication.Plan, []problem.Problem, error) {
	if err := t.surveyor.VerifyOutboxNames(v, t.outboxes); err != nil {
		return replication.Plan{}, nil, err
	}
	p, warnings, err := t.surveyor.Plan(ctx, v)
	warnings = append(warnings, t.state.SetAside.BlockedWarnings()...)
	p.Known, p.InsertPending = t.startPlan.Known, !t.subscribed.has(p.InsertPublication)
	return p, append(warnings, problem.ID("identity-cannot-change").Warnings(t.identityWarnings...)...), err
}

// unmarkedOutboxes lists the outboxes whose rows the connector does not update.
func (t *tableSync) unmarkedOutboxes() (oids []uint32) {
	for oid, entry := range t.outboxes {
		if t.after.Of(entry) != connector.AfterMark {
			oids = append(oids, oid)
		}
	}
	return oids
}

// due reports whether a poll may differ from the last one although the catalog is unchanged.
func (t *tableSync) due(ctx context.Context) bool {
	return t.state.SetAside.HasFailed() || t.identities.Retries() || len(t.input.Hidden.Retired) > 0 ||
		t.surveyor.Due(ctx, t.last)
}
