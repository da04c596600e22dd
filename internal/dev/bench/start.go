package main

import (
	"context"
	"errors"
	"fmt"
)

// start times a restart that delivers one row, with a number of tables and with ten times as many. Each table's topic
// has a record.
func (b *bench) start(ctx context.Context) error {
	for _, tables := range []int{b.rows / 1000, b.rows / 100} {
		if err := b.kafka.deleteTopics(ctx); err != nil {
			return err
		}
		s := b.startScenario(tables)
		installed, err := b.install(ctx, s, []relay{b.relay()})
		if err != nil {
			return err
		}
		for run := range b.minorRuns() {
			for _, r := range inTurn(run, b.relays()) {
				in := installed[0]
				in.relay = r // the builds share the connector, because creating its topics takes long
				if err := b.restart(ctx, s, in); err != nil {
					return fmt.Errorf("%s: %w", r, err)
				}
			}
		}
	}
	return nil
}

func (b *bench) startScenario(tables int) scenario {
	return scenario{
		name: fmt.Sprint(tables, " topics"), write: b.sql(`UPDATE orders SET amount = amount + 1`), want: tally{changes: 1},
		create: b.sql(createOrders(tables), fmt.Sprintf(`CALL fill_each(%d, %d)`, b.seed, tables)),
	}
}

func (b *bench) restart(ctx context.Context, s scenario, in installation) error {
	if err := errors.Join(s.write(ctx), b.kafka.settle(ctx)); err != nil {
		return err
	}
	u, err := b.deliver(ctx, in, s.want)
	if err == nil {
		b.record(s.name, in.name, values{
			seconds: u.wall.Seconds(), peakMiB: mebibytes(u.peakBytes), cpuSeconds: u.cpu.Seconds(),
			brokerCPU: u.brokerCPU.Seconds(),
		})
	}
	return err
}
