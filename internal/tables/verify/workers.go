package verify

import (
	"context"
	"fmt"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/internal/kafka/fold"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
)

const (
	// workerMemory is the least memory that makes another worker worthwhile.
	workerMemory = 64 << 20
	// workerConnections counts a worker's connections: for the catalog, for rows, and briefly for the slot.
	workerConnections = 3
	// tableCost is the time that any table takes, expressed in rows. It weights the progress.
	tableCost = 5000
)

// Progress is the state of a run.
type Progress struct {
	Done, Tables int
	Part         float64 // of the work, from 0 to 1; estimated
}

// compareAll compares the tables with several workers, and returns their reports in the same order. v is the first
// worker. o has the options before v has bound them.
func (v *run) compareAll(
	ctx context.Context, o Options, db replication.Database, k *connector.Kafka, tables []snapshot.Table,
) ([]TableReport, error) {
	jobs := make([]*job, len(tables))
	for i, t := range tables {
		jobs[i] = newJob(t, len(tables) == 1)
	}
	groups, queue := v.groupByTopic(jobs)
	if err := v.markSettled(ctx, tables, jobs); err != nil {
		return nil, err
	}
	n, err := v.countWorkers(ctx, len(groups)+len(queue))
	if err != nil {
		return nil, err
	}
	workers := []*run{v}
	defer func() {
		for _, w := range workers[1:] {
			_ = w.conn.Close(context.WithoutCancel(ctx)) // best effort
		}
	}()
	for len(workers) < n {
		// Connections, routers and checkpoint stores are not safe for concurrent use.
		w := &run{o: o, began: v.began, slot: v.slot}
		w.Peek, w.TopicConfig = kafka.NewStore(k.Client, o.Checkpoint).Peek, v.TopicConfig
		if w.conn, err = o.ConnectPrimary(ctx); err != nil {
			return nil, err
		}
		workers = append(workers, w)
		if err := w.prepare(ctx, db, k); err != nil {
			return nil, err
		}
	}
	done := reportProgress(tables, o.OnProgress)
	g, gctx := errgroup.WithContext(ctx)
	for _, w := range workers {
		if n > 1 {
			w.o.Memory = o.Memory / int64(n)
			w.Topics = fold.NewReader(k.Client, w.o.Memory)
		}
		g.Go(func() error {
			for group := range groups {
				if err := w.workTogether(gctx, group, done); err != nil {
					return err
				}
			}
			return w.work(gctx, queue, done)
		})
	}
	if err := g.Wait(); err != nil {
		return nil, err
	}
	reports := make([]TableReport, len(jobs))
	for i, j := range jobs {
		reports[i] = j.total
	}
	return reports, nil
}

// countWorkers limits Options.Jobs by the memory, and to half of the connections that the role can still open.
func (v *run) countWorkers(ctx context.Context, tables int) (int, error) {
	n := min(v.o.Jobs, tables, int(v.o.Memory/workerMemory))
	if n <= 1 {
		return 1, nil
	}
	var free int
	err := postgres.QueryRow(ctx, v.conn, `
SELECT least(pg_catalog.current_setting('max_connections')::int - count(a.datid),
             nullif(r.rolconnlimit, -1) - count(*) FILTER (WHERE a.usesysid = r.oid),
             nullif(d.datconnlimit, -1) - count(*) FILTER (WHERE a.datid = d.oid))
  FROM pg_catalog.pg_stat_activity a, pg_catalog.pg_roles r, pg_catalog.pg_database d
 WHERE r.rolname = session_user AND d.datname = pg_catalog.current_database()
 GROUP BY r.rolconnlimit, d.datconnlimit`).Scan(&free)
	if err != nil {
		return 0, fmt.Errorf("count the free connections: %w", err)
	}
	return max(1, min(n, free/2/workerConnections)), nil
}

// reportProgress returns the function to call for each finished job. It is safe for concurrent use.
func reportProgress(tables []snapshot.Table, report func(Progress)) func(*job) {
	if report == nil {
		return func(*job) {}
	}
	cost := func(t snapshot.Table) int64 { return tableCost + max(t.Estimate, 0) }
	var total, finished int64
	for _, t := range tables {
		total += cost(t)
	}
	var mu sync.Mutex
	p := Progress{Tables: len(tables)}
	report(p)
	return func(j *job) {
		mu.Lock()
		defer mu.Unlock()
		finished += cost(j.table)
		p.Done, p.Part = p.Done+1, float64(finished)/float64(total)
		report(p)
	}
}
