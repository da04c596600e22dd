package main

import (
	"context"
	"os/exec"
	"time"
)

// streamer delivers what is written while observe runs, to the broker at an address.
type streamer struct {
	name string
	run  func(ctx context.Context, broker string, observe streamObserver) error
}

type streamObserver func(context.Context, []running) error

// running is one connector of a streamer.
type running struct {
	pid         int
	prefix, job string
	admin       string // the address of walrelay's metrics; empty for a peer
	exactlyOnce bool
}

// relayStreamer runs connectors side by side, with changes to their files.
func (b *bench) relayStreamer(name string, changes settings, installed ...installation) streamer {
	return streamer{name, func(ctx context.Context, broker string, observe streamObserver) error {
		var startNext streamObserver
		startNext = func(ctx context.Context, started []running) error {
			if len(started) == len(installed) {
				return observe(ctx, started)
			}
			return b.stream(ctx, installed[len(started)], broker, changes, func(ctx context.Context, r running) error {
				return startNext(ctx, append(started, r))
			})
		}
		return startNext(ctx, nil)
	}}
}

// stream runs one connector for as long as observe takes.
func (b *bench) stream(
	ctx context.Context, in installation, broker string, changes settings, observe func(context.Context, running) error,
) error {
	// Another process delivers what was written for the other subjects, or that would determine the peak of memory.
	if _, err := b.runUntilCaughtUp(ctx, in); err != nil {
		return err
	}
	admin, err := freeAddress()
	if err != nil {
		return err
	}
	config := in.config + ".stream.yaml"
	if err := copyConfig(in.config, config, func(file settings) {
		settings{"admin.listen": admin, "kafka.brokers": []string{broker}}.applyTo(file)
		changes.applyTo(file)
	}); err != nil {
		return err
	}
	return runDaemon(ctx, exec.Command(in.binary, "run", "-c", config), func(ctx context.Context, pid int) error {
		if err := b.db.awaitStream(ctx, in.slot()); err != nil {
			return err
		}
		return observe(ctx, running{pid: pid, prefix: in.prefix, job: in.job, admin: admin, exactlyOnce: true})
	})
}

// peerStreamer runs Debezium with a peerTask.poll.
func (b *bench) peerStreamer(name string, d *debezium, prefix string, poll time.Duration) streamer {
	return streamer{name, func(ctx context.Context, broker string, observe streamObserver) error {
		task := peerTask{prefix: prefix, latency: true, broker: broker, poll: poll}
		return b.runPeer(ctx, d, task, func(ctx context.Context, pid int) error {
			return observe(ctx, []running{{pid: pid, prefix: prefix, exactlyOnce: d.exactlyOnce}})
		})
	}}
}

// delayed puts roundTrip between a streamer and the broker.
func (b *bench) delayed(s streamer) streamer {
	return streamer{s.name, func(ctx context.Context, _ string, observe streamObserver) error {
		return b.kafka.withProxy(roundTrip, func(proxy string) error { return s.run(ctx, proxy, observe) })
	}}
}
