// Command consumer shows how to apply each outbox event once. It writes the event id, the aggregate's last
// sequence number and the effect in one database transaction. The effect here is a balance per aggregate. See
// README.md.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"strconv"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	defer stop()
	if err := run(ctx, os.Getenv("DSN"), os.Getenv("BROKERS"), os.Getenv("TOPIC"), os.Getenv("GROUP")); err != nil {
		fmt.Fprintf(os.Stderr, "consumer: %v\n", err)
		os.Exit(1)
	}
}

const schema = `
CREATE TABLE IF NOT EXISTS processed_events (
  event_id text PRIMARY KEY, processed_at timestamptz NOT NULL DEFAULT now());
CREATE TABLE IF NOT EXISTS aggregates (
  aggregate_id text PRIMARY KEY, last_seq bigint NOT NULL, balance bigint NOT NULL)`

func run(ctx context.Context, dsn, brokers, topic, group string) error {
	db, err := pgx.Connect(ctx, dsn)
	if err != nil {
		return err
	}
	defer db.Close(context.WithoutCancel(ctx))
	if _, err := db.Exec(ctx, schema); err != nil {
		return fmt.Errorf("create tables: %w", err)
	}
	client, err := kgo.NewClient(
		kgo.SeedBrokers(brokers), kgo.ConsumerGroup(group), kgo.ConsumeTopics(topic),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), // without it, events of aborted transactions are seen too
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
		kgo.DisableAutoCommit(), // an offset is committed after the effect, never before
		kgo.SessionTimeout(6*time.Second),
	)
	if err != nil {
		return err
	}
	defer client.Close()
	for {
		fetches := client.PollFetches(ctx)
		if ctx.Err() != nil {
			return nil
		}
		if err := fetches.Err(); err != nil {
			return fmt.Errorf("read %s: %w", topic, err)
		}
		for _, r := range fetches.Records() {
			e, err := parse(r)
			if err != nil {
				return fmt.Errorf("partition %d, offset %d: %w", r.Partition, r.Offset, err)
			}
			if err := process(ctx, db, e); err != nil {
				return fmt.Errorf("apply event %s: %w", e.id, err)
			}
		}
		// After a kill before this line the records are read again, and processed_events filters them out.
		if err := client.CommitUncommittedOffsets(ctx); err != nil {
			return fmt.Errorf("commit offsets: %w", err)
		}
	}
}

// event holds the fields of a record that apply needs.
type event struct {
	id, aggregate string
	seq, amount   int64
}

func parse(r *kgo.Record) (event, error) {
	e := event{aggregate: string(r.Key)} // the header aggregate_id overrides this
	for _, h := range r.Headers {
		switch h.Key {
		case "id":
			e.id = string(h.Value)
		case "aggregate_id":
			e.aggregate = string(h.Value)
		case "aggregate_seq":
			var err error
			if e.seq, err = strconv.ParseInt(string(h.Value), 10, 64); err != nil {
				return e, fmt.Errorf("header aggregate_seq: %w", err)
			}
		}
	}
	var payload struct {
		Amount int64 `json:"amount_cents"`
	}
	if err := json.Unmarshal(r.Value, &payload); err != nil {
		return e, fmt.Errorf("payload: %w", err)
	}
	e.amount = payload.Amount
	if e.id == "" || e.seq == 0 {
		return e, errors.New("headers id and aggregate_seq are required")
	}
	return e, nil
}

// process handles e in one database transaction, and prints the outcome after the commit.
func process(ctx context.Context, db *pgx.Conn, e event) error {
	var outcome string
	if err := pgx.BeginFunc(ctx, db, func(tx pgx.Tx) (err error) {
		outcome, err = apply(ctx, tx, e)
		return err
	}); err != nil {
		return err
	}
	fmt.Printf("%s event %d of %s\n", outcome, e.seq, e.aggregate)
	return nil
}

// apply applies e in tx, unless it was applied before. Only the id decides that. An event that an operator has repaired
// follows higher sequence numbers, and discarding it would lose its amount.
func apply(ctx context.Context, tx pgx.Tx, e event) (outcome string, err error) {
	// The row lock blocks a second consumer of the aggregate during a rebalance.
	var last int64
	if err := tx.QueryRow(ctx, `INSERT INTO aggregates VALUES ($1, 0, 0)
ON CONFLICT (aggregate_id) DO UPDATE SET last_seq = aggregates.last_seq RETURNING last_seq`,
		e.aggregate).Scan(&last); err != nil {
		return "", err
	}
	first, err := tx.Exec(ctx, `INSERT INTO processed_events (event_id) VALUES ($1) ON CONFLICT DO NOTHING`, e.id)
	if err != nil || first.RowsAffected() == 0 {
		return "skipped", err // a repeat: already applied
	}
	_, err = tx.Exec(ctx, `UPDATE aggregates SET last_seq = $2, balance = balance + $3 WHERE aggregate_id = $1`,
		e.aggregate, max(last, e.seq), e.amount)
	if e.seq <= last { // a sum is the same in any order; an effect that overwrites state must not be applied here
		return "applied late", err
	}
	return "applied", err
}
