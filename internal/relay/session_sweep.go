package relay

import (
	"context"

	"github.com/walrelay/walrelay/internal/kafka/fold"
	"github.com/walrelay/walrelay/internal/tables/capture"
	"github.com/walrelay/walrelay/internal/tables/sweep"
	"github.com/walrelay/walrelay/router/registry"
)

// newSweepWorkers returns the goroutines that read topics for sweeps. Their results go to the loop.
func newSweepWorkers(ctx context.Context, to inbox) *sweep.Workers {
	return sweep.NewWorkers(ctx, func(ctx context.Context, finish func()) {
		to.send(ctx, update{tables: capture.Update{Swept: finish}})
	})
}

func (s *session) sweepOptions(workers *sweep.Workers) sweep.Options {
	o := sweep.Options{
		Format: sweep.Format{Router: s.o.Router}, Run: workers.Run, Limits: sweep.DefaultLimits(), Logger: s.log,
	}
	o.Format.Router.Database, o.Topics = s.facts.Database.Name, fold.NewReader(s.admin, o.Limits.Memory)
	o.Format.Router.OthersWrite = s.othersWrite()
	o.Format.Producers, o.Format.KeyPartitions = s.store.Producers, s.catalog.KeyPartitions
	o.TopicIDs = s.catalog.CurrentIDs
	if client, ok := s.o.Router.Encoding.Registry.(*registry.Client); ok {
		o.Format.Decode = client.Decode
	}
	return o
}
