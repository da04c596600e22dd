package main

import (
	"context"
	"errors"
	"fmt"
)

func (b *bench) start(ctx context.Context) error      { return b.startWith(ctx, b.rows/1000) }
func (b *bench) largeStart(ctx context.Context) error { return b.startWith(ctx, b.rows/100) }

// startWith times a restart that delivers one row. Each table's topic has a record.
func (b *bench) startWith(ctx context.Context, tables int) error {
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
	return nil
}

func (b *bench) startScenario(tables int) scenario {
	return scenario{
		name: fmt.Sprint(tables, " topics"), write: b.sql(`UPDATE orders SET amount = amount + 1`), changes: 1,
		create: b.sql(`DROP TABLE ticks`, createOrders(tables), fmt.Sprintf(`CALL fill_each(%d, %d)`, b.seed, tables)),
	}
}

func (b *bench) restart(ctx context.Context, s scenario, in installation) error {
	if err := errors.Join(s.write(ctx), b.kafka.settle(ctx)); err != nil {
		return err
	}
	serverBefore := b.db.cpu()
	u, err := b.deliver(ctx, in, s.changes)
	if err == nil {
		b.record(s.name, in.name, values{
			seconds: u.wall.Seconds(), peakMiB: mebibytes(u.peakBytes), cpuSeconds: u.cpu.Seconds(),
			brokerCPU: u.brokerCPU.Seconds(), databaseCPU: (b.db.cpu() - serverBefore).Seconds(),
		})
	}
	return err
}

// deliver times a connector, and checks what it has added to its topics.
func (b *bench) deliver(ctx context.Context, in installation, changes int) (usage, error) {
	before, err := b.kafka.ends(ctx, tableTopics(in.prefix))
	if err != nil {
		return usage{}, err
	}
	u, err := b.runUntilCaughtUp(ctx, in)
	if err != nil {
		return u, err
	}
	return u, b.kafka.checkAdded(ctx, tableTopics(in.prefix), before, changes)
}
