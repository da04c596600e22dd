package relay

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/connector/gapstate"
	"github.com/walrelay/walrelay/internal/tables/capture"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router/outbox"
)

// prepareRouting makes the publications and topics match the configuration, and creates the router.
func (s *session) prepareRouting(ctx context.Context) error {
	s.events = s.eventTopics()
	s.status.events.Store(s.events)
	// These come first. If the connector may use no topic at all, it is refused before it unpublishes its tables.
	if err := s.ensureCommonTopics(ctx); err != nil {
		return err
	}
	if err := s.refreshSurvey(ctx); err != nil {
		return err
	}
	if err := s.updatePublications(ctx); err != nil {
		return err
	}
	if err := s.createRouter(ctx); err != nil {
		return err
	}
	if err := s.mapOutboxes(ctx); err != nil {
		return err
	}
	names, err := s.claimTopics()
	if err != nil {
		return err
	}
	names = slices.DeleteFunc(names, func(topic string) bool { return s.blocked[topic] != nil })
	s.placements.TopicID = s.catalog.ID
	written, err := s.listPlanner().RefillTopics(ctx, s.topics(), s.o.Router, s.o.FormerTopic)
	if err != nil {
		return err
	}
	err = s.topics().ensure(ctx, append(names, written...)...)
	if checkpoint.IsRefusal(err) { // the survey did not foresee it
		s.log.Warn().Err(err).Msg("cannot prepare a topic; its table is set aside if its first record fails too")
		return nil
	}
	return err
}

// ensureCommonTopics looks up or creates the topics that belong to no table.
func (s *session) ensureCommonTopics(ctx context.Context) error {
	names := s.o.Router.Notices.Topics()
	if s.o.Router.DeadLetterTopic != "" {
		names = append(names, s.o.Router.DeadLetterTopic)
	}
	if len(s.o.MessagePrefixes) > 0 {
		names = append(names, s.o.Router.MessageTopic)
	}
	err := s.topics().ensure(ctx, names...)
	s.events.WarnIfCompacted(s.o.Router.DeadLetterTopic)
	s.events.WarnIfCompacted(s.o.Router.MessageTopic)
	return err
}

func (s *session) updatePublications(ctx context.Context) error {
	if !s.facts.Managed {
		return replication.Release(ctx, s.conn, s.o.Publications.Owner, s.facts.Publication)
	}
	if s.created || s.inSync {
		return s.handOverPublications(ctx)
	}
	s.plan.InsertPending = !s.subscribed.has(s.plan.InsertPublication)
	err := s.applyPlan(ctx)
	mustApply := s.o.UntilCaughtUp || len(s.plan.Rows) > 0 // without its row filter, a table would send excluded rows
	if checkpoint.IsRefusal(err) && !mustApply && s.facts.Claims.Manages(s.o.PublicationNames()...) {
		return nil // the position is not in doubt; the monitor reports the refusal and retries
	}
	if err != nil {
		return err
	}
	return s.handOverPublications(ctx)
}

func (s *session) handOverPublications(ctx context.Context) error {
	role := s.facts.Database.Role
	given, err := replication.HandOver(ctx, s.conn, role, s.o.ManagedNames(), s.facts.Checkpoint.Members)
	for _, name := range given {
		s.log.Info().Str("publication", name).Str("owner", role.Owner).
			Msg("publication transferred to the login's group")
	}
	return err
}

// applyPlan updates the managed publications. It leaves locked tables to the monitor, unless mustWaitFor them.
func (s *session) applyPlan(ctx context.Context) error {
	stored, err := gapstate.Of(s.facts.Checkpoint)
	if err != nil {
		return err
	}
	var logged []replication.PublishedTable
	for {
		c, err := syncPublications(ctx, s.pollConn(), s.plan, s.tables, s.log)
		if err == nil && stored.RowFilters == gapstate.HashFilters(s.o.Publications.Rows) { // otherwise the file asks for it
			reportReset(&s.tables.Incidents, c)
		}
		if !slices.Equal(logged, c.Locked) {
			logTables(s.log, c.Locked, "table "+logmsg.TableLocked)
			logged = c.Locked
		}
		if err != nil || !slices.ContainsFunc(c.Locked, s.mustWaitFor) {
			return err
		}
	}
}

// mustWaitFor reports whether a start waits for a locked table, because publishing it later would be too late.
func (s *session) mustWaitFor(t replication.PublishedTable) bool {
	switch {
	case s.o.UntilCaughtUp, s.o.Snapshot.Only: // the run may be over by then
		return true
	case s.plan.Rows[t.String()] != "": // it would stream with its previous row filter
		return !s.tables.SetAside.OIDs()[t.OID]
	}
	// On a first start: its rows are never read, or may be deleted by then.
	return !s.facts.SlotFound && (s.o.Snapshot.Never || glob.Any(s.o.Publications.Outbox, t.String()))
}

func (s *session) createRouter(ctx context.Context) error {
	in := s.routingInput()
	o := &in.Options
	o.TableTopic = s.countedTopic
	o.Bound, o.LastVersion = s.columns.BoundFrom(in.Checkpoint.Position.LSN), in.Checkpoint.RecordVersion
	o.Toast.OnValue = func(table, outcome string) { s.kafkaMetrics.Toast.WithLabelValues(table, outcome).Inc() }
	o.OnSequenceFault = s.reportSequenceFault
	o.OnOversize, o.OthersWrite = s.topics().recheckLimit(ctx), s.othersWrite()
	o.OnFailedEvent, o.HoldEvent = s.decideFailedEvent(ctx), s.o.HoldEvent(s.catalog, s.sender.Hold)
	stream := &connector.RouterStream{Source: s.stream, Slot: s.o.Slot, Logger: s.log}
	for _, a := range s.tables.SetAside.List() {
		stream.SetAside = append(stream.SetAside, a.Table)
	}
	r, err := connector.NewRouter(ctx, in, stream)
	s.router, s.keyLookup, s.outboxes, s.placements = r.Router, r.Keys, r.Outboxes, r.Placements
	maps.DeleteFunc(s.outboxes, s.surveyor.Unfinished().Has) // the router shares this map
	if checkpoint.IsRefusal(err) {                           // DDL may have changed a hidden column since the survey
		return cmp.Or(s.hiddenColumns().CheckNames(ctx), err)
	}
	return err
}

func (s *session) hiddenColumns() *capture.HiddenColumns {
	return &capture.HiddenColumns{
		Conn: s.conn, Lookup: s.lookup, Configured: s.o.Router.Columns, Columns: s.columns, Existing: s.o.Existing,
	}
}

// claimTopics reserves and returns the topics of the planned tables. Outbox tables have none of their own.
func (s *session) claimTopics() (names []string, err error) {
	p := s.capturedPlan()
	for _, t := range slices.Concat(p.All, p.Insert) {
		if glob.Any(s.o.Publications.Outbox, t.String()) {
			continue
		}
		if err := s.router.ClaimTopic(t.OID, t.Schema, t.Name, s.keys[t.OID]); err != nil {
			return nil, err
		}
		names = append(names, s.o.Router.TableTopic(t.Schema, t.Name))
	}
	return names, nil
}

// reportSequenceFault counts an out-of-sequence event, and logs the first of each aggregate.
func (s *session) reportSequenceFault(f *outbox.SequenceFault) {
	s.kafkaMetrics.Sequences.WithLabelValues(f.Table, f.Kind()).Inc()
	if !f.First {
		return
	}
	// A column version skips or repeats numbers by design, and the warning would return after each dismissal.
	const byDesign problem.ID = "irregular-aggregate-seq"
	if !s.o.Accept.Names(byDesign, f.Table) {
		incident := sequenceIncident(f)
		incident.Remedy += "; if the numbers are meant to be so, list " + string(byDesign) + " under accept, and reload"
		s.tables.Incidents.Report(incident)
	}
	s.log.Warn().Str("table", f.Table).Str("aggregate", f.Aggregate).Str("kind", f.Kind()).
		Int64("last", f.Last).Int64("seq", f.Seq).
		Msg("aggregate_seq is out of sequence; check how the application numbers events; " +
			"further faults of this aggregate are only counted")
}
