package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/walrelay/walrelay/internal/dev/pgsetup"
)

// reader is a subject that can read one backlog again and again.
type reader struct {
	name string
	read func() (usage, error)
}

// compare writes a scenario's backlog once, and lets all subjects read it in turns.
func (b *bench) compare(ctx context.Context, s scenario) error {
	if err := b.kafka.deleteTopics(ctx); err != nil {
		return err
	}
	readers, err := b.prepareReaders(ctx, s)
	if err != nil {
		return err
	}
	if err := b.warmUp(ctx, readers[1:]); err != nil {
		return err
	}
	for run := range b.runs {
		used, err := b.readInTurn(ctx, run, readers)
		if err != nil {
			return err
		}
		floor := used[readers[0].name]
		b.record(s.name, readers[0].name, floor.per(s.want.changes))
		for _, r := range readers[1:] {
			b.record(s.name, r.name, used[r.name].against(floor, s.want.changes))
		}
	}
	return nil
}

// warmUp has the connectors deliver the first backlog of a run for three minutes, or three times -window. Until then,
// the compilers of the JVMs take much of a core.
func (b *bench) warmUp(ctx context.Context, connectors []reader) error {
	for began := time.Now(); !b.warm; b.warm = time.Since(began) >= 3*b.window {
		b.logf("warming up the JVMs")
		if _, err := b.readInTurn(ctx, 0, connectors); err != nil {
			return err
		}
	}
	return nil
}

// prepareReaders sets the subjects up, and then writes the backlog. The first reader is the floor.
func (b *bench) prepareReaders(ctx context.Context, s scenario) ([]reader, error) {
	installed, err := b.install(ctx, s, b.subjects(s))
	if err != nil {
		return nil, err
	}
	var end string
	readers := []reader{{"pg_recvlogical", func() (usage, error) { return b.readFloor(ctx, end) }}}
	for _, in := range installed {
		rewind, err := b.keepPosition(ctx, in)
		if err != nil {
			return nil, err
		}
		readers = append(readers, reader{in.name, func() (usage, error) {
			u, err := b.deliver(ctx, in, s.want)
			return u, errors.Join(err, rewind())
		}})
	}
	if s.allSubjects && b.peer != nil {
		prefix := b.newName()
		if err := b.kafka.cloneTopics(ctx, installed[0].prefix, prefix); err != nil {
			return nil, err
		}
		readers = append(readers, reader{peerName, func() (usage, error) { return b.peerBacklog(ctx, prefix, s.want) }})
	}
	b.logf("writing %d changes", s.want.changes)
	if err := errors.Join(b.db.exec(ctx, `CHECKPOINT`, createSlot(backlogSlot)), s.write(ctx)); err != nil {
		return nil, err
	}
	// The end of the last commit. Nothing after it is needed to stop pg_recvlogical.
	err = b.db.conn.QueryRow(ctx, `SELECT pg_current_wal_flush_lsn()::text`).Scan(&end)
	return readers, errors.Join(err, b.db.exec(ctx, `CHECKPOINT`))
}

func (b *bench) readInTurn(ctx context.Context, run int, readers []reader) (map[string]usage, error) {
	if err := b.collectGarbage(ctx); err != nil {
		return nil, err
	}
	used := map[string]usage{}
	for _, r := range inTurn(run, readers) {
		err := b.kafka.settle(ctx)
		if err == nil {
			used[r.name], err = r.read()
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", r.name, err)
		}
	}
	return used, nil
}

// inTurn lets another subject begin in each run.
func inTurn[T any](run int, subjects []T) []T {
	first := run % len(subjects)
	return slices.Concat(subjects[first:], subjects[:first])
}

// readFloor lets pg_recvlogical read the backlog and discard it.
func (b *bench) readFloor(ctx context.Context, end string) (usage, error) {
	program, err := pgsetup.ClientTool("pg_recvlogical")
	if err = errors.Join(err, b.db.exec(ctx, copySlot(backlogSlot, "floor"))); err != nil {
		return usage{}, err
	}
	u, err := b.runTimed(ctx, program, "--start", "--slot", "floor", "--dbname", b.relayDSN(), "--file", os.DevNull,
		"--option", "proto_version=1", "--option", "publication_names=bench", "--endpos", end, "--no-loop")
	u.peakBytes = 0 // too small to tell from this program's own
	return u, errors.Join(err, b.db.dropSlots(ctx, "floor"))
}

// deliver times a connector, and checks what it has added to its topics.
func (b *bench) deliver(ctx context.Context, in installation, want tally) (usage, error) {
	before, err := b.kafka.ends(ctx, tableTopics(in.prefix))
	if err != nil {
		return usage{}, err
	}
	u, err := b.runUntilCaughtUp(ctx, in)
	if err != nil {
		return u, err
	}
	return u, b.kafka.checkAdded(ctx, tableTopics(in.prefix), before, want)
}
