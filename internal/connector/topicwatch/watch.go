// Package topicwatch notices what others do to the topics of a connector, whether it streams or polls.
package topicwatch

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/connect"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/connector/gapstate"
	"github.com/walrelay/walrelay/internal/kafka"
)

const (
	// topicsPerTick fill one request, together with the checkpoint topic. So the cost does not grow with the topics.
	topicsPerTick = 499
	// policyTicks is the least number of ticks between two rounds that read cleanup.policy: a minute by default.
	policyTicks = 12
	// checkTimeout limits CompareAll. A start must not wait for the watch.
	checkTimeout = 5 * time.Second
)

// Options has the parts of a session that a Watch uses.
type Options struct {
	Catalog   *kafka.Topics
	Roles     Roles
	Incidents *gapstate.Inbox // the caller stores them
	Events    *kafka.EventTopics
	Logger    zerolog.Logger
}

// Watch notices what others do to the topics of a connector, also to those that get no records. It asks Kafka
// about them in turn.
//
// What the session has cached about a topic never changes. So the watch ends the session if that is outdated, and the
// next start creates and refills topics, or refuses. Whatever no start repairs becomes an incident.
type Watch struct {
	catalog   *kafka.Topics
	roles     Roles
	incidents *gapstate.Inbox
	events    *kafka.EventTopics
	log       zerolog.Logger

	// state is a copy that has everything reported so far.
	state gapstate.State
	// lasting has the topics that no start refills: all but those of tables.
	lasting map[string]bool
	// adopting means that these topics were never watched, as after an upgrade or a move. Changes so far are no news.
	adopting bool
	seen     map[string]kafka.Sighting // the last one of each topic that has existed
	missed   map[string]bool           // the last response has lacked the topic
}

// Load replaces what w knows with the topics and the gapstate.State of cp. Call it again, between two ticks,
// if other instances store them too.
func (w *Watch) Load(cp checkpoint.Checkpoint) error {
	state, err := gapstate.Of(cp)
	if err != nil {
		return err
	}
	state.Add(w.incidents.Pending()...)
	w.state = state
	for _, name := range w.roles.common() {
		if _, ok := w.catalog.Added(name); ok {
			w.lasting[name] = true
		}
	}
	// The checkpoint also has former topics of tables, which an operator may well delete.
	for _, name := range gapstate.EventTopics(cp, w.roles.Router) {
		if w.roles.hasEvents(name, state.Topics[name] != "") {
			w.lasting[name] = true
		}
	}
	for _, name := range w.catalog.Names() {
		added, _ := w.catalog.Added(name)
		if !w.lasting[name] && cp.Partitions[name] > 0 {
			w.seen[name] = kafka.Sighting{Name: name, ID: added.ID}
		}
	}
	return nil
}

// names returns all topics but the checkpoint topic.
func (w *Watch) names() []string {
	names := slices.Compact(slices.Sorted(slices.Values(slices.AppendSeq(w.catalog.Names(), maps.Keys(w.lasting)))))
	return slices.DeleteFunc(names, func(name string) bool { return name == w.roles.Checkpoint })
}

// Start compares all topics before the session's first delivery, so that a short run stores what it finds.
func Start(ctx context.Context, o Options, cp checkpoint.Checkpoint) (*Watch, error) {
	w := &Watch{
		catalog: o.Catalog, roles: o.Roles, incidents: o.Incidents, events: o.Events, log: o.Logger,
		lasting: map[string]bool{o.Roles.Checkpoint: true}, adopting: true,
		seen: map[string]kafka.Sighting{}, missed: map[string]bool{},
	}
	if err := w.Load(cp); err != nil {
		return nil, err
	}
	err := w.CompareAll(ctx)
	w.roles.Members = map[string]checkpoint.Member{} // the loop owns the checkpoint's from now on
	for table, m := range cp.Members {
		if checkpoint.HasNoKey(m) {
			w.roles.Members[table] = m
		}
	}
	return w, err
}

// CompareAll compares all topics at once. It returns an error if the session must end.
func (w *Watch) CompareAll(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	return w.compare(ctx, w.names())
}

// Run watches until ctx ends. It returns an error if the session must end. afterTick has the incidents stored.
func (w *Watch) Run(ctx context.Context, interval time.Duration, afterTick func()) error {
	var rest []string // of this round
	readsPolicies, policiesDue := false, 0
	for tick := 0; connect.Sleep(ctx, interval) == nil; tick++ {
		if len(rest) == 0 {
			rest, readsPolicies = w.names(), tick >= policiesDue
			if readsPolicies {
				policiesDue = tick + policyTicks
			}
		}
		n := min(len(rest), topicsPerTick)
		if w.adopting { // the start has had no answer
			n = len(rest)
		}
		err := w.compare(ctx, rest[:n])
		if err == nil && readsPolicies {
			err = w.comparePolicies(ctx, rest[:n])
		}
		if err != nil {
			return err
		}
		rest = rest[n:]
		afterTick()
	}
	return nil
}

// compare asks Kafka about the checkpoint topic and names. It returns an error if the session must end.
func (w *Watch) compare(ctx context.Context, names []string) (outdated error) {
	list, err := w.catalog.Sight(ctx, w.roles.withCheckpoint(names))
	var own kafka.Sighting // stays empty without a checkpoint topic
	if i := slices.IndexFunc(list, func(s kafka.Sighting) bool { return s.Name == w.roles.Checkpoint }); i >= 0 {
		own = list[i]
	}
	if err != nil || own.Name != w.roles.Checkpoint {
		w.log.Debug().Err(err).Msg("cannot check the topics")
		return nil
	}
	if own.Name != "" {
		// Without the checkpoint topic this may be another cluster, whose other topics are for the next start to judge.
		gone := w.isGone(own, w.seen[own.Name].ID)
		if gone {
			return connector.OnKafka(fmt.Errorf("checkpoint topic %s was deleted", own.Name))
		}
		if own.Missing() {
			return nil
		}
	}
	cluster := gapstate.ClusterFact(own.ID)
	w.adopting = w.adopting && !w.state.Knows(cluster)
	for _, now := range list {
		outdated = cmp.Or(outdated, w.compareTopic(ctx, now))
	}
	w.adopting = false
	w.report(gapstate.Incident{Fact: cluster})
	w.noteCompaction(ctx, names)
	return outdated
}

// isGone reports whether the topic with an ID was deleted. One response without it may come from a stale broker, so the
// first is only recorded.
func (w *Watch) isGone(now kafka.Sighting, id string) bool {
	if !now.Missing() {
		return kafka.Recreated(id, now.ID)
	}
	before := w.missed[now.Name]
	w.missed[now.Name] = true
	return before
}

func (w *Watch) compareTopic(ctx context.Context, now kafka.Sighting) (outdated error) {
	name := now.Name
	added, cached := w.catalog.Added(name)
	was := cmp.Or(w.seen[name], kafka.Sighting{ID: cmp.Or(w.state.LastID(name), added.ID)})
	if name == w.roles.Checkpoint {
		was.ID = now.ID // compare has judged that
	}
	gone := w.isGone(now, was.ID)
	w.reportID(now, gone)
	if !now.Missing() {
		if now.Partitions > was.Partitions || gone {
			w.reportGrowth(ctx, now)
		}
		if !gone {
			now.Partitions = max(now.Partitions, was.Partitions) // another broker may be behind
		}
		w.seen[name] = now
		delete(w.missed, name)
	}
	switch {
	case kafka.Recreated(added.ID, now.ID):
		return connector.OnKafka(fmt.Errorf("topic %s was deleted and created again", name))
	case slices.Contains(w.roles.common(), name): // a start that may not create it is refused, so wait for a record
	case cached && gone && now.Missing():
		return connector.OnKafka(fmt.Errorf("topic %s was deleted", name))
	}
	return nil
}

// reportID stores the ID of a topic that no start refills, and reports its deletion.
func (w *Watch) reportID(now kafka.Sighting, gone bool) {
	lasts := w.lasting[now.Name]
	isOther := gone || now.Missing()
	isNews := gone && !w.state.Expects(now)
	storesID := lasts || w.state.Expects(now) // or a topic that was once missing would never be news again
	switch {
	case lasts && isOther && w.adopting:
		w.report(gapstate.Incident{Fact: gapstate.AdoptedFact(now)})
	case isNews && lasts, isNews && w.roles.table(now.Name) == "":
		w.report(w.roles.Deleted(now, lasts))
	case storesID && !now.Missing() && w.state.LastID(now.Name) != now.ID:
		w.report(gapstate.Incident{Fact: gapstate.IDFact(now)})
	}
}

// reportGrowth reports the partitions that get no keys.
func (w *Watch) reportGrowth(ctx context.Context, now kafka.Sighting) {
	if now.Name == w.roles.Checkpoint {
		if now.Partitions > 1 && w.adopting {
			w.report(gapstate.Incident{Fact: gapstate.CountFact(now)})
		} else if now.Partitions > 1 {
			w.report(checkpointGrown(now))
		}
		return
	}
	inUse := w.catalog.KeyPartitions(now.Name)
	usesAll := inUse == 0 || inUse >= now.Partitions
	if usesAll || w.state.Knows(gapstate.KeptCountFact(now, inUse)) || !w.roles.mayMoveKeys(now.Name) {
		return
	}
	// The first record of an empty topic brings all its partitions into use, perhaps during this call.
	hasRecords, err := w.catalog.HasHadRecords(ctx, now.Name, now.Partitions)
	mayHaveRecords := hasRecords || err != nil
	if mayHaveRecords && inUse == w.catalog.KeyPartitions(now.Name) {
		w.report(w.roles.grown(now, inUse))
	}
}

// report has an incident stored, unless its fact is known.
func (w *Watch) report(i gapstate.Incident) {
	if !w.state.Add(i) {
		return
	}
	if i.ID != "" {
		w.log.Warn().Str("id", string(i.ID)).Str("about", i.Table).Str("change", i.Text).Msg("a topic has changed")
	}
	w.incidents.Report(i)
}

// comparePolicies returns an error if the session must end, because a cached topic has another cleanup.policy. The next
// one warns about that topic, or repairs it. The watch itself warns about the topics that a start does not judge.
func (w *Watch) comparePolicies(ctx context.Context, names []string) error {
	policies, changed, err := w.catalog.Policies(ctx, w.roles.withCheckpoint(names))
	if err != nil {
		w.log.Debug().Err(err).Msg("cannot check the cleanup.policy of topics")
	}
	for name, policy := range policies {
		w.events.SetExpiring(name, !policy.KeepsKeys() && w.roles.needsCompaction(name))
	}
	own, known := policies[w.roles.Checkpoint]
	if wouldBeRefused := known && !own.KeepsKeys(); changed == "" || wouldBeRefused {
		return nil
	}
	return connector.OnKafka(fmt.Errorf("the cleanup.policy of topic %s has changed", changed))
}
