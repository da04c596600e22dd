package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
)

// roundTrip is what the case of a distant broker adds to each request.
const roundTrip = 2 * time.Millisecond

// tablesDelay is the batch.max-delay of init --for tables.
const tablesDelay = 250 * time.Millisecond

// latency measures the mixed workload at a steady rate. Each build runs the two connectors that init advises.
func (b *bench) latency(ctx context.Context) error {
	relays := []relay{b.relay()} // one connector for both jobs
	for _, build := range b.withRelease() {
		for _, build.job = range []string{forEvents, forTables} {
			relays = append(relays, build)
		}
	}
	installed, err := b.install(ctx, b.mixedScenario(), relays)
	if err != nil {
		return err
	}
	single, onlyEvents := installed[0], installed[1]
	var contenders []streamer
	for pair := range slices.Chunk(installed[1:], 2) {
		contenders = append(contenders, b.relayStreamer(pair[0].name, nil, pair...))
	}
	peers, batching, err := b.peerStreamers(ctx, single.prefix)
	if err != nil {
		return err
	}
	var near, distant []*subject
	for _, s := range append(contenders, peers...) {
		near = append(near, b.steady(s, b.runs))
		if s.name != releaseName {
			distant = append(distant, b.steady(b.delayed(s), b.sideRuns))
		}
	}
	b.warmUp(ctx, near, b.warmUpTime/3)
	delayed := settings{"batch.max-delay": tablesDelay.String()}
	for _, s := range append(batching,
		b.relayStreamer("walrelay, only events", nil, onlyEvents),
		b.relayStreamer("walrelay, one connector", nil, single),
		b.relayStreamer(fmt.Sprint("walrelay, one connector, ", tablesDelay), delayed, single),
	) {
		near = append(near, b.steady(s, b.sideRuns))
	}
	if err := b.takeTurns(ctx, "mixed", near); err != nil {
		return err
	}
	return b.takeTurns(ctx, fmt.Sprint(roundTrip, " to the broker"), distant)
}

// peerStreamers returns a streamer for each peer, with topics like those of a connector. In batching, the peers that
// deliver exactly once may delay changes as long as the tables' connector does.
func (b *bench) peerStreamers(ctx context.Context, like string) (peers, batching []streamer, err error) {
	if len(b.peers) == 0 {
		return nil, nil, nil
	}
	prefix := b.newName()
	for _, d := range b.peers {
		peers = append(peers, b.peerStreamer(d.name, d, prefix, shortPoll))
		if d.exactlyOnce {
			batching = append(batching, b.peerStreamer(fmt.Sprint(d.name, ", ", tablesDelay), d, prefix, tablesDelay))
		}
	}
	return peers, batching, b.kafka.cloneTopics(ctx, like, prefix)
}

// steady makes a subject of a streamer.
func (b *bench) steady(s streamer, runs int) *subject {
	return &subject{name: s.name, runs: runs, measure: func(ctx context.Context) (v values, err error) {
		err = s.run(ctx, b.kafka.addr, func(ctx context.Context, connectors []running) (err error) {
			v, err = b.latencyOf(ctx, connectors)
			return err
		})
		return v, err
	}}
}

// latencyOf times each transaction's event, which the first connector delivers, and one of its rows, which the last
// delivers. Then it checks that all changes have arrived.
func (b *bench) latencyOf(ctx context.Context, connectors []running) (v values, err error) {
	before, endsErr := b.kafka.ends(ctx, "")
	earlier, countErr := b.mixedSoFar(ctx)
	// The first change of a table makes a new connector look up the table and its topic. That is no part of an
	// ordinary day, but it would determine the p99 of a short run.
	touched := b.tables - documentTables
	touchErr := b.db.exec(ctx, fmt.Sprintf(`CALL touch_each(%d, %d)`, b.seed, touched))
	if err := errors.Join(endsErr, countErr, touchErr); err != nil {
		return nil, err
	}
	for _, c := range connectors[1:] { // the probe waits only for the first
		if err := b.kafka.awaitAdded(ctx, tableTopics(c.prefix), before, touched); err != nil {
			return nil, err
		}
	}
	p := &probe{
		insert: `SELECT mixed_with_tick($1, ` + b.mixedArguments() + `)`, exactlyOnce: connectors[0].exactlyOnce,
		topic: eventTopic(connectors[0].prefix, mixedAggregate), from: before.KOffsets(),
	}
	if last := connectors[len(connectors)-1]; last.job != forEvents {
		p.also = &probe{topic: tableTopics(last.prefix) + ticksTable, from: p.from, exactlyOnce: last.exactlyOnce}
	}
	if err := b.withProbe(ctx, p, func(ctx context.Context) (err error) {
		v, err = b.withCost(ctx, connectors, func() (values, error) { return p.measure(ctx, b.latencyWindow) })
		return err
	}); err != nil {
		return nil, err
	}
	events := p.count()
	all := touched + events + mixedChanges(earlier+events) - mixedChanges(earlier) // each event has a tick
	byJob := map[string]int{"": all, forEvents: events, forTables: all - events}
	for _, c := range connectors {
		if err := b.kafka.awaitAdded(ctx, tableTopics(c.prefix), before, byJob[c.job]); err != nil {
			return nil, err
		}
	}
	return v, nil
}

// mixedSoFar returns the number of mixed transactions.
func (b *bench) mixedSoFar(ctx context.Context) (txns int, err error) {
	err = b.db.conn.QueryRow(ctx, `SELECT CASE WHEN is_called THEN last_value ELSE 0 END FROM transactions`).Scan(&txns)
	return txns, err
}
