package polling

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/connector/gapstate"
	"github.com/walrelay/walrelay/internal/connector/topicwatch"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/router/outbox"
)

const (
	// defaultWatchInterval is that of a connector that streams.
	defaultWatchInterval = 5 * time.Second
	// memoryTimeout limits a read or write of the topicMemory. After a failure, the next tick tries again.
	memoryTimeout = 5 * time.Second
	// checkpointFact is the key of the fact with the ID of the checkpoint topic that the topicMemory was written to.
	checkpointFact = "checkpoint"
)

// topicWatch connects the watch of a session's topics with the topicMemory. It belongs to one goroutine at a time.
type topicWatch struct {
	*topicwatch.Watch
	p       *Poller
	catalog *kafka.Topics
	store   *kafka.Store // nil if the memory ends with the process
	next    int64        // the first offset of the checkpoint topic that is not read yet
}

// startWatch compares all topics with the memory, before the session publishes anything.
func (s *session) startWatch(ctx context.Context) (w *topicWatch, err error) {
	w = &topicWatch{p: s.p, catalog: s.catalog, store: s.store}
	roles, memory := s.topicRoles(), s.p.topics
	if w.store != nil {
		if err := w.recall(ctx, s.tables); err != nil {
			if err := s.doWithoutStore(err); err != nil {
				return nil, err
			}
			w.store = nil
		}
	}
	if w.store == nil {
		roles.Checkpoint = ""
	}
	memory.begin(s.catalog)
	memory.collect(s.catalog)
	w.Watch, err = topicwatch.Start(ctx, topicwatch.Options{
		Catalog: s.catalog, Roles: roles, Incidents: &memory.inbox, Events: s.events, Logger: s.log,
	}, memory.checkpoint())
	if saveErr := w.save(ctx); kafka.TopicDenied(saveErr) {
		w.store = nil
		w.show()
		err = cmp.Or(err, s.doWithoutStore(saveErr))
	}
	return w, err
}

func (s *session) topicRoles() topicwatch.Roles {
	o, tables := &s.p.o, s.tables
	return topicwatch.Roles{
		Router: o.Router, Spec: o.Topics, Checkpoint: o.Checkpoint.Topic,
		Captured: func() map[string]int64 { return nil },
		Resend:   func(entries []outbox.Options) (string, string) { return resendAdvice(tablesOf(entries, tables)) },
	}
}

// recall reads the stored memory. It reports a checkpoint topic that is not the one that the memory was written to.
func (w *topicWatch) recall(ctx context.Context, tables []*table) error {
	name, memory := w.p.o.Checkpoint.Topic, w.p.topics
	exists, err := w.store.Exists(ctx)
	if err == nil && !exists { // no table has needed a mapping yet
		err = w.store.EnsureTopic(ctx)
	}
	if err != nil {
		return err
	}
	items, next, err := w.store.ReadWatched(ctx, 0)
	if err != nil {
		return err
	}
	if err := memory.apply(items); err != nil {
		return err
	}
	w.next = next
	id := w.store.TopicID()
	i := gapstate.Incident{Fact: gapstate.Fact{Key: checkpointFact, Value: id}}
	switch isOther := kafka.Recreated(memory.state.Facts[checkpointFact], id); {
	case isOther && items[factItem+checkpointFact] != nil:
		// The watch adopts the other topics, whose IDs are all new.
		i.ID, i.Text = "kafka-loss-not-checked", "checkpoint topic "+name+" is a copy, as on a mirror, so the topics "+
			"may lack events whose rows count as published: the last ones before the move, or all of a new topic"
		i.Remedy, i.Command = resendAdvice(tables)
		memory.inbox.Report(i)
		return nil
	case isOther:
		i.ID, i.Table, i.Text = "topic-deleted", name, "checkpoint topic "+name+" was deleted, and walrelay has stored "+
			"the outbox mappings again; no event was lost or repeated"
		i.Remedy = "keep that topic: without it, a restart after a migration can change the topic or key of events"
		memory.queueAll()
	}
	memory.inbox.Report(i)
	memory.inbox.Report(gapstate.Incident{Fact: gapstate.ClusterFact(id)}) // so the watch adopts nothing
	return nil
}

// run watches until ctx ends. It returns an error if the session must end.
func (w *topicWatch) run(ctx context.Context) error {
	return w.Run(ctx, cmp.Or(w.p.o.WatchInterval, defaultWatchInterval), func() {
		err := errors.Join(w.read(ctx), w.save(ctx))
		if memory := w.p.topics; memory.changed {
			memory.changed = false
			err = errors.Join(err, w.Load(memory.checkpoint()))
		}
		if err != nil {
			w.p.o.Logger.Debug().Err(err).Msg("cannot share what is known about the topics")
		}
	})
}

// finish saves what the session has found. A run that has caught up may have been too short for a tick, and a missing
// topic counts only at the second comparison.
func (w *topicWatch) finish(ctx context.Context, caughtUp bool) {
	var outdated error
	if caughtUp {
		outdated = w.CompareAll(ctx)
	}
	if err := errors.Join(outdated, w.save(context.WithoutCancel(ctx))); err != nil {
		w.p.o.Logger.Debug().Err(err).Msg("the watch of the topics has ended")
	}
}

// read learns what other instances and walrelay dismiss have stored.
func (w *topicWatch) read(ctx context.Context) error {
	if w.store == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, memoryTimeout)
	defer cancel()
	items, next, err := w.store.ReadWatched(ctx, w.next)
	if err != nil {
		return err
	}
	w.next = next
	return w.p.topics.apply(items)
}

// save shows and stores what is new.
func (w *topicWatch) save(ctx context.Context) (err error) {
	memory := w.p.topics
	memory.collect(w.catalog)
	defer w.show() // afterwards, so that walrelay dismiss finds what the status has
	if w.store == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, memoryTimeout)
	defer cancel()
	if err = w.store.WriteWatched(ctx, memory.unsent); err == nil {
		clear(memory.unsent)
	}
	return err
}

// show puts the incidents into the status.
func (w *topicWatch) show() {
	var list []problem.Problem
	for _, i := range w.p.topics.state.Incidents {
		p := i.Problem()
		if w.store == nil { // walrelay dismiss cannot reach this process
			steps := []string{i.Remedy, "then restart walrelay, which ends this warning"}
			if i.Command != "" {
				steps[0] += ": " + problem.Run(i.Command)
			}
			p.Remedy, p.Message.Steps = problem.Sentence(steps...), problem.Steps(steps...)
		}
		list = append(list, p)
	}
	w.p.mu.Lock()
	defer w.p.mu.Unlock()
	w.p.incidents = list
}

func tablesOf(entries []outbox.Options, all []*table) []*table {
	var names []string
	for _, entry := range entries {
		names = append(names, entry.Schema+"."+entry.Table)
	}
	return slices.DeleteFunc(slices.Clone(all), func(t *table) bool { return !glob.Any(names, t.name()) })
}

// resendAdvice says how to send events of these tables again. Polling has no WAL, so only a row can give its event.
func resendAdvice(tables []*table) (remedy, command string) {
	if !slices.ContainsFunc(tables, func(t *table) bool { return !t.Delete }) {
		return "if consumers have missed events, insert their rows again from a backup, because they were deleted", ""
	}
	remedy = "if consumers have missed events, clear the marks of their rows; each such row is sent again, " +
		"even if a consumer has its event"
	if mark := tables[0].mark; len(tables) == 1 && mark.Values == nil { // any other mark has no one pending value
		command = fmt.Sprintf("UPDATE %s SET %s = NULL WHERE CONDITION", mark.PrintableSQL(), quoting.SQLName(mark.Mark))
	}
	return remedy, command
}
