package relay

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/capture"
	"github.com/walrelay/walrelay/internal/capture/audit"
	"github.com/walrelay/walrelay/internal/verify"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
)

// This file connects the real comparisons to the simulated servers: the audit, that of a table in doubt, and verify.

func (s *sim) verifyOptions(ctx context.Context) verify.Options {
	o := verify.Options{Logger: s.logger()}
	o.Router = s.routerOptions()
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

// equal is for capture.Options.Compare.
func (s *sim) equal(ctx context.Context, table string) (bool, error) {
	if err := s.await(ctx); err != nil {
		return false, err
	}
	equal, err := s.verifyOptions(ctx).Equal(ctx, table)
	if ctx.Err() == nil {
		s.logf("%s, in doubt, is equal: %t, %v", table, equal, err)
	}
	return equal, err
}

func (s *sim) auditOptions(state *capture.State) audit.Options {
	return audit.Options{
		Enabled: s.with["audit"] && !s.auditOff, Repair: true, RepairLimit: 100, Budget: 1, Interval: time.Second,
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
		slices.SortFunc(r.Gone, func(a, b replication.Repair) int {
			return cmp.Or(bytes.Compare(a.Key, b.Key), cmp.Compare(a.Partition, b.Partition))
		})
		s.logf("the audit of %s finds %v %s", tasks[i].Table, r.Differences, r.Problem)
	}
	return results, err
}

// verify runs walrelay verify to its end, while the connector works.
func (s *sim) verify(tables ...string) (report *verify.Report) {
	var err error
	done := false
	s.running.Go(func() {
		defer func() { s.failOnPanic(recover()) }()
		ctx := context.WithValue(s.ctx, orderKey{}, orderJobs)
		o := s.verifyOptions(ctx)
		o.Tables = tables
		report, err = verify.Run(ctx, o)
		done = true
	})
	for s.pass(time.Millisecond); !done; {
		s.step()
	}
	s.must(err)
	return report
}
