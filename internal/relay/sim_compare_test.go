package relay

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/kafka/fold"
	"github.com/walrelay/walrelay/internal/tables/audit"
	"github.com/walrelay/walrelay/internal/tables/capture"
	"github.com/walrelay/walrelay/internal/tables/repair"
	"github.com/walrelay/walrelay/internal/tables/verify"
	"github.com/walrelay/walrelay/router"
)

// This file connects the real comparisons to the simulated servers: the audit, that of a table in doubt, and verify.

func (s *sim) verifyOptions(ctx context.Context) verify.Options {
	o := verify.Options{Logger: s.logger()}
	o.Router, o.DroppedPartitions = s.routerOptions(), s.options.droppedPartitions
	o.Format = verify.Format{Bare: o.Router.Unwrapped, Schemas: o.Router.Debezium != nil && o.Router.Debezium.Schemas}
	r, err := router.NewRouter(o.Router, s.kafka)
	s.must(err)
	order, _ := ctx.Value(orderKey{}).(int)
	catalog := simCatalog{simDatabase: s.db}
	o.Simulated = &verify.Servers{
		Database: catalog, Members: catalog, Tables: s.db.list(nil), Router: r,
		Topics: simReader{s}, TopicConfig: simReader{s}.config,
		// A comparison may read the topic beside the table, so their steps need different orders.
		NewReaders: func(context.Context) verify.Readers { return s.newReaders(-order) },
		Peek: func(ctx context.Context) (checkpoint.Checkpoint, bool, error) {
			if err := s.await(ctx); err != nil {
				return checkpoint.Checkpoint{}, false, err
			}
			cp := s.load()
			cp.Trees = nil // verify would look for attached partitions in SQL, and there are none
			return cp, true, nil
		},
	}
	return o
}

// compare is for capture.Options.Compare.
func (s *sim) compare(ctx context.Context, tasks []audit.Task, m *audit.Meter) ([]audit.Result, error) {
	if err := s.await(ctx); err != nil {
		return nil, err
	}
	session := s.simSession
	for _, task := range tasks {
		if !isDraft(task.Table.Name) {
			id := tableOf(s.db.tables, task.Table.String()).id
			s.swept[id], s.comparedSince[id] = 0, time.Now() // another repair begins
		}
	}
	results, err := s.verifyOptions(ctx).Audit(ctx, tasks, m)
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	if session != s.simSession {
		s.checked["comparisons that outlive a session"]++
	}
	for i := range results {
		r := &results[i]
		keys := r.Keys.Take(1)
		slices.SortFunc(keys, slices.Compare) // their order comes from a hash with a random seed
		for _, key := range keys {
			r.Keys = fold.AppendBytes(r.Keys, []byte(key[0]))
		}
		s.logf("the comparison of %s finds %v %v, %d unknown %s", tasks[i].Table, r.Differences, keys, r.Unchecked, r.Problem)
	}
	return results, err
}

// simProcess is what outlives a session, but not a kill.
type simProcess struct {
	background *repair.Background
	cancel     context.CancelFunc
	running    sync.WaitGroup
}

// orderComparisons is above the orders of all steps that end with their session.
const orderComparisons = 1 << 20

func (s *sim) newProcess() *simProcess {
	ctx, cancel := context.WithCancel(context.WithValue(context.Background(), orderKey{}, orderComparisons))
	p := &simProcess{cancel: cancel}
	p.background = &repair.Background{Go: func(work func(context.Context)) {
		p.running.Go(func() {
			defer func() { s.failOnPanic(recover()) }()
			work(ctx)
		})
	}}
	return p
}

// kill ends the process.
func (s *sim) kill() {
	s.endSession()
	s.process.cancel()
	s.process.running.Wait()
	if err := s.process.background.Close(); err != nil {
		s.fail("%v", err)
	}
	s.steps = nil
}

func (s *sim) auditOptions(state *capture.State) audit.Options {
	return audit.Options{
		Interval: time.Second, Period: s.options.audit.Period, Limit: s.options.audit.Limit,
		Enabled: s.options.audit.Enabled && !s.auditOff, Repair: true, RepairLimit: 100, Budget: 1,
		Compare: s.audit, Lagging: func() bool { return false }, Board: state.Audit, Logger: s.logger(),
	}
}

func (s *sim) audit(ctx context.Context, tasks []audit.Task, m *audit.Meter) ([]audit.Result, error) {
	if err := s.await(ctx); err != nil {
		return nil, err
	}
	results, err := s.verifyOptions(ctx).Audit(ctx, tasks, m)
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	for i, r := range results { // their order comes from a hash with a random seed
		slices.SortFunc(r.Rows, slices.Compare)
		if t := tasks[i]; t.Limit > 0 && t.Cost != nil && t.Cost.Records > t.Limit {
			s.checked["topics above the audit's limit"]++
		}
		s.logf("the audit of %s finds %v %s", tasks[i].Table, r.Differences, r.Problem)
	}
	return results, err
}

type peekFunc = func(context.Context) (checkpoint.Checkpoint, bool, error)

// withoutContents keeps verify from asking in SQL whether the connector has yet to see a change of columns.
func withoutContents(peek peekFunc) peekFunc {
	return func(ctx context.Context) (checkpoint.Checkpoint, bool, error) {
		cp, found, err := peek(ctx)
		cp.Members = maps.Clone(cp.Members)
		for name, m := range cp.Members {
			m.Content = ""
			cp.Members[name] = m
		}
		return cp, found, err
	}
}

// verify runs walrelay verify to its end, while the connector works.
func (s *sim) verify(tables ...string) (report *verify.Report) {
	var err error
	done := false
	s.running.Go(func() {
		defer func() { s.failOnPanic(recover()) }()
		ctx := context.WithValue(s.ctx, orderKey{}, orderJobs)
		o := s.verifyOptions(ctx)
		o.Tables, o.Simulated.Peek = tables, withoutContents(o.Simulated.Peek)
		report, err = verify.Run(ctx, o)
		done = true
	})
	for s.pass(time.Millisecond); !done; {
		s.step()
	}
	s.must(err)
	return report
}
