package verify

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/catalogsql"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/router/lineage"
	"github.com/walrelay/walrelay/snapshot"
)

// Probe applies the rules of a comparison to a single key or event. The caller reads the row, and finds its records.
type Probe struct {
	Conn       *replication.Conn
	Kafka      *connector.Kafka
	Router     *router.Router
	Lineage    *lineage.Tracker
	Checkpoint checkpoint.Checkpoint // when the Probe was opened
	Tables     []snapshot.Table      // the captured ones
	Close      func()

	v *run
}

// OpenProbe connects to both sides. It returns the refusals of Run.
func OpenProbe(ctx context.Context, o Options) (*Probe, error) {
	o.Memory, o.TempDir = DefaultMemory, os.TempDir()
	o.WaitingEvent = nil // the caller asks before it waits
	v := &run{o: o, began: time.Now(), slot: &slotWatch{onlyReports: true}}
	_, k, closeRun, err := v.open(ctx)
	if err != nil {
		return nil, err
	}
	cp, err := v.checkpoint(ctx)
	if err != nil {
		closeRun()
		return nil, err
	}
	return &Probe{
		Conn: v.conn, Kafka: k, Router: v.Router, Lineage: v.lineage, Checkpoint: cp, Tables: v.Tables, Close: closeRun, v: v,
	}, nil
}

// Omitted returns the indexes of the columns that a read need not fetch.
func (p *Probe) Omitted(rel *replication.Relation) []int {
	return p.v.columns.Omitted(rel, p.Lineage.Ancestors(rel.OID))
}

// Backlog is why changes may still be on their way to Kafka. The zero value means that none are.
type Backlog struct {
	Why     string
	Stopped bool // nobody holds the slot
}

const (
	walPageSize = 8192
	// idleFlushTimeout is how long an idle server may take to flush its WAL. The background writer causes that every
	// 15 s, and may sleep for 10 s.
	idleFlushTimeout = 30 * time.Second
)

// Await waits until all that has committed so far is in the topics, usually for at most twice Options.Timeout. A lost
// slot is a refusal.
func (p *Probe) Await(ctx context.Context) (Backlog, error) {
	lsn, err := p.v.Members.WALEnd(ctx)
	if err != nil {
		return Backlog{}, err
	}
	if _, err := p.v.running(ctx); err != nil {
		return Backlog{}, err
	}
	p.v.known = nil
	if backlog, err := p.awaitLSN(ctx, lsn); err != nil || backlog.Why == "" || backlog.Stopped {
		return backlog, err
	}
	return p.awaitFlushed(ctx, lsn)
}

// awaitFlushed waits for the part of the WAL before lsn that is flushed. An open transaction, or the pruning of a page,
// leaves WAL that an idle server does not flush soon, and the stream cannot pass it. It has no commit: after the first
// wait, even an asynchronous one is flushed.
//
// The server flushes the full pages of such WAL. They may end inside a record, which the stream cannot pass either.
// Nothing shows where that record begins, so the wait then lasts until the next flush.
func (p *Probe) awaitFlushed(ctx context.Context, lsn checkpoint.LSN) (Backlog, error) {
	deadline := time.Now().Add(idleFlushTimeout)
	for {
		flushed, err := flushedBefore(ctx, p.Conn, lsn)
		if err != nil {
			return Backlog{}, err
		}
		backlog, err := p.awaitLSN(ctx, flushed)
		mayEndInRecord := flushed < lsn && flushed%walPageSize == 0
		if err != nil || backlog.Why == "" || backlog.Stopped || !mayEndInRecord || time.Now().After(deadline) {
			return backlog, err
		}
		if err := p.v.pause(ctx); err != nil {
			return Backlog{}, err
		}
	}
}

// flushedBefore returns how far the WAL is flushed, but at most lsn.
func flushedBefore(ctx context.Context, conn *replication.Conn, lsn checkpoint.LSN) (checkpoint.LSN, error) {
	var flushed string
	err := postgres.QueryRow(ctx, conn, `SELECT (CASE WHEN pg_catalog.pg_is_in_recovery() THEN $1::text::pg_catalog.pg_lsn
  ELSE least($1::text::pg_catalog.pg_lsn, `+catalogsql.WALFlushed+`) END)::text`, lsn.String()).Scan(&flushed)
	if err != nil {
		return 0, fmt.Errorf("read how far the WAL is flushed: %w", err)
	}
	return checkpoint.ParseLSN(flushed)
}

func (p *Probe) awaitLSN(ctx context.Context, lsn checkpoint.LSN) (Backlog, error) {
	_, err := p.v.waitCaughtUp(ctx, lsn)
	if refusal, behind := errors.AsType[*checkpoint.Refusal](err); behind {
		return Backlog{Why: refusal.What, Stopped: errors.As(err, new(*stoppedError))}, nil
	}
	return Backlog{}, err
}
