package relay

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
)

// errTopicDenied ends a session whose batch Kafka has rejected for a missing ACL. The next survey finds the table.
var errTopicDenied = errors.New("not authorized to write to a topic")

// errTopicUnblocked ends a session that has left a topic alone. The next one refills the topic if it was deleted.
var errTopicUnblocked = errors.New("an unusable topic is back, or its table is no longer captured")

// refreshSurvey decides which tables are captured, now that this instance holds the slot. It may have stood by for
// weeks since its first survey. It returns survey.ErrHeld if the stream must wait for a table.
func (s *session) refreshSurvey(ctx context.Context) error {
	if s.facts.Checkpoint.Position.LSN != s.status.committedLSN() { // another instance has delivered
		s.tables.SetAside.ForgetFailed()
	}
	current, err := s.planIsCurrent(ctx)
	if err == nil && !current {
		err = s.planTables(ctx)
	}
	return cmp.Or(err, s.held)
}

// planIsCurrent reports whether the start's first plan is recent and the publications already match it. A second
// survey can then be left to the monitor. With thousands of tables, a survey takes seconds.
func (s *session) planIsCurrent(ctx context.Context) (bool, error) {
	if s.created {
		return true, nil
	}
	cp := &s.facts.Checkpoint
	recent := time.Since(s.plannedAt) < s.o.Intervals.Catalog &&
		s.plannedFrom == cp.Position && s.plannedPoll == cp.LastPoll.LSN
	if !recent || !s.facts.Managed {
		return recent, nil
	}
	plan := s.plan
	plan.InsertPending = !s.subscribed.has(plan.InsertPublication)
	inSync, err := replication.InSync(ctx, s.pollConn(), s.facts.Database, plan)
	if checkpoint.IsRefusal(err) {
		return false, nil // the new plan decides
	}
	s.inSync = inSync
	return inSync, err
}

// capturedPlan returns the plan without the tables that are published although they are set aside.
func (s *session) capturedPlan() replication.Plan {
	p, aside := s.plan, s.tables.SetAside.OIDs()
	isAside := func(t replication.Table) bool { return aside[t.OID] }
	p.All, p.Insert = slices.DeleteFunc(slices.Clone(p.All), isAside), slices.DeleteFunc(slices.Clone(p.Insert), isAside)
	return p
}

// topicCheck returns the function for survey.Input.CheckTopics. It asks for the right to write only from
// errTopicDenied until no topic lacks it, because some services that are compatible with Kafka misreport that right.
func (s *session) topicCheck() func(context.Context, []string) map[string]error {
	topics, denied := s.topics(), s.writeDenied
	var unwritable map[string]error // stays in effect while Kafka does not answer
	return func(ctx context.Context, names []string) map[string]error {
		refusals := topics.check(ctx, names)
		if !denied.Load() {
			return refusals
		}
		ctx, cancel := context.WithTimeout(ctx, checkTimeout)
		defer cancel()
		if found, err := topics.catalog.Unwritable(ctx, names); err != nil {
			topics.log.Debug().Err(err).Msg("cannot check the ACLs of topics")
		} else {
			unwritable = found
			denied.Store(len(found) > 0)
		}
		maps.Copy(refusals, unwritable)
		return refusals
	}
}
