package capture

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/connector/gapstate"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router/lookup"
	"github.com/walrelay/walrelay/snapshot"
)

// The outcomes of walrelay_signals_total.
const (
	signalAccepted = "accepted"
	signalRejected = "rejected"
)

// signalTable turns the rows of source.signal-table into requests.
type signalTable struct {
	SignalQueue
	name    string // empty for none
	planner *Planner
	resumed checkpoint.Position
	count   *prometheus.CounterVec
	log     zerolog.Logger
}

// isSignal reports whether c is a row of the signal table that no earlier session has passed.
func (st *signalTable) isSignal(c *replication.Change) bool {
	if st.name == "" || c.Op != replication.OpCreate {
		return false
	}
	schema, table, _ := strings.Cut(st.name, ".")
	return st.planner.Selection.Matches(snapshot.Table{OID: c.Relation.OID, Schema: c.Relation.Schema, Name: c.Relation.Name},
		func(s, t string) bool { return s == schema && t == table }) &&
		!st.resumed.HasTransaction(c.Txn.CommitLSN) && c.Seq >= st.resumed.Skip(c.Txn.CommitLSN)
}

// handleSignal queues the requests of a signal. What is wrong with the signal is only reported. After an error, the
// next session receives the signal again.
func (st *signalTable) handleSignal(ctx context.Context, c *replication.Change, now time.Time) error {
	s, problem := ParseSignal(c)
	log := st.log.With().Str("signal", s.ID).Str("type", s.Type).Logger()
	var requests []checkpoint.Request
	switch {
	case problem != nil:
	case s.IsWatermark():
		return nil
	case s.Type == SignalLog:
		log.Info().Str("text", s.Message).Msg("log signal")
	default:
		reads, problems, err := st.planner.resolveSignal(ctx, s, c.Txn.XID)
		if err != nil {
			return fmt.Errorf("check signal %q: %w", s.ID, err)
		}
		requests, problem = s.Requests(reads, now)
		problem = errors.Join(append(problems, problem)...)
	}
	st.Add(c.Txn.CommitLSN, c.Seq, requests)
	for _, r := range requests {
		log.Info().Str("request", r.ID).Strs("tables", r.Tables).Msg("signal accepted")
	}
	outcome := signalAccepted
	if problem != nil {
		outcome = signalRejected
		log.Error().Err(problem).Int("requests", len(requests)).
			Msg("signal is rejected in whole or in part; correct it and insert a new row")
		st.planner.State.Incidents.Report(gapstate.Incident{
			ID: "signal-rejected", Table: st.name,
			Text:   fmt.Sprintf("signal %.100q was rejected in whole or in part: %.500s", s.ID, problem.Error()),
			Remedy: "correct it, and insert a new row",
		})
	}
	st.count.WithLabelValues(outcome).Inc()
	return nil
}

// resolveSignal returns the tables that a signal can be applied to, and why it cannot be applied to others. The
// signal's own transaction, xid, may have created them.
func (p *Planner) resolveSignal(
	ctx context.Context, s Signal, xid checkpoint.XID,
) (reads []SignalRead, problems []error, err error) {
	if !s.NamesTables() {
		return nil, nil, nil
	}
	ctx, cancel := queryContext(ctx)
	defer cancel()
	if _, err := lookup.AwaitVisible(ctx, p.catalog(p.Conn).Visible, xid, lookup.DDLTimeout); err != nil {
		return nil, nil, err
	}
	tables, err := p.signalTargets(ctx)
	if err != nil {
		return nil, nil, err
	}
	named, problems := s.Resolve(tables, p.Selection.Matches)
	switch {
	case s.Type != SignalExecute:
		return named, problems, nil
	case p.Standby && p.Selection.PrimaryDSN == "":
		return nil, []error{errors.New("source.dsn is a standby; set source.primary-dsn")}, nil
	}
	refused, err := p.catalog(p.Conn).Access(ctx, snapshot.OIDs(tablesOf(named)))
	if err != nil {
		return nil, nil, err
	}
	for _, r := range named {
		problem := refused[r.OID]
		if problem == nil && r.Condition != "" {
			ctx, cancel := queryContext(ctx) // for each table, because there may be thousands
			why, err := p.catalog(p.Conn).CheckCondition(ctx, r.Table, r.Condition)
			cancel()
			if err != nil {
				return nil, nil, err
			}
			if why != "" {
				problem = fmt.Errorf("the filter is not a valid condition on %s: %s", r.Table, why)
			}
		}
		if problem != nil {
			problems = append(problems, problem)
		} else {
			reads = append(reads, r)
		}
	}
	return reads, problems, nil
}

func tablesOf(reads []SignalRead) (tables []snapshot.Table) {
	for _, r := range reads {
		tables = append(tables, r.Table)
	}
	return tables
}

// signalTargets lists the captured tables as they are now, because a signal often follows CREATE TABLE or ALTER
// PUBLICATION at once. It includes those that the next catalog poll adds to a managed publication.
func (p *Planner) signalTargets(ctx context.Context) ([]snapshot.Table, error) {
	// A published table that is set aside may return with the next poll. Its request waits for that.
	published := *p.Selection
	published.SetAside = func() map[uint32]bool { return nil }
	tables, err := p.catalog(p.Conn).Names(ctx, &published)
	if err != nil || p.Existing {
		return tables, err
	}
	all, err := replication.Tables(ctx, p.Conn)
	skip := map[uint32]bool{}
	maps.Copy(skip, p.Selection.SetAside())
	for _, t := range tables {
		skip[t.OID] = true
	}
	for _, t := range all {
		if !skip[t.OID] && p.Selection.Selects(t.OID, t.Schema, t.Name) && !glob.Any(p.Selection.Outboxes, t.String()) {
			tables = append(tables, snapshot.Table{OID: t.OID, Schema: t.Schema, Name: t.Name})
		}
	}
	return tables, err
}
