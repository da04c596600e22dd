package main

import (
	"context"
	"errors"
	"fmt"
	"maps"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// fewRows is how many rows an operation changes or removes, whatever the size of the table.
const fewRows = 100

// ledgerSQL takes the number of rows, fewRows and the seed.
const ledgerSQL = `
CREATE TYPE ledger_kind AS ENUM ('used', 'unused');
CREATE TABLE ledger (LIKE orders INCLUDING INDEXES, kind ledger_kind, a int, b int, c int) PARTITION BY RANGE (id);
CREATE TABLE ledger_dropped PARTITION OF ledger FOR VALUES FROM (0) TO (%[2]d);
CREATE TABLE ledger_detached PARTITION OF ledger FOR VALUES FROM (%[2]d) TO (2 * %[2]d);
CREATE TABLE ledger_rest PARTITION OF ledger FOR VALUES FROM (2 * %[2]d) TO (%[1]d / 10 * 9);
CREATE TABLE ledger_repacked PARTITION OF ledger FOR VALUES FROM (%[1]d / 10 * 9) TO (%[1]d);
INSERT INTO ledger SELECT *, 'used', 1, 2, 3 FROM order_rows(0, %[1]d - 1, 1, %[3]d, 0)`

// operation is something that a DBA does to the table.
type operation struct {
	name, sql string
	changed   int  // rows that must be sent
	aged      bool // retention has removed the older nine tenths of the topic
}

// operations run in this order on one table and topic. Those that leave the topic incomplete come last.
func operations(rows int) []operation {
	return []operation{
		{name: "first snapshot", sql: `VACUUM ANALYZE ledger`, changed: rows},
		{name: "only a start", sql: `SELECT`},
		{name: "int to bigint", sql: `ALTER TABLE ledger ALTER a TYPE bigint`},
		{name: "rename an unused enum label", sql: `ALTER TYPE ledger_kind RENAME VALUE 'unused' TO 'renamed'`},
		{name: "a rewrite changes few rows", changed: fewRows,
			sql: fmt.Sprintf(`ALTER TABLE ledger ALTER a TYPE bigint USING a + (id >= %d)::int`, rows-fewRows)},
		{name: "repack a partition", sql: `VACUUM FULL ledger_repacked`},
		{name: "drop a partition", sql: `DROP TABLE ledger_dropped`, changed: fewRows},
		{name: "detach a partition", sql: `ALTER TABLE ledger DETACH PARTITION ledger_detached`, changed: fewRows},
		{name: "add a nullable column", sql: `ALTER TABLE ledger ADD coupon text`},
		{name: "int to bigint after that", sql: `ALTER TABLE ledger ALTER b TYPE bigint`},
		{name: "int to bigint after retention", sql: `ALTER TABLE ledger ALTER c TYPE bigint`, aged: true},
	}
}

// repairs measures what walrelay does by itself after each operation.
func (b *bench) repairs(ctx context.Context) error {
	sizes := b.sizes
	if sizes == nil {
		sizes = []int{b.rows / 2, 5 * b.rows}
	}
	for _, rows := range sizes {
		for _, r := range b.relays() {
			b.logf("writing %d rows", rows)
			if err := b.db.reset(ctx, fmt.Sprintf(ledgerSQL, rows, fewRows, b.seed)); err != nil {
				return err
			}
			if err := b.withJob(ctx, "ledger", func(j *job) error { return b.operate(ctx, j, r, rows) }); err != nil {
				return err
			}
		}
	}
	return nil
}

func (b *bench) operate(ctx context.Context, j *job, r relay, rows int) error {
	maps.Copy(j.settings, settings{
		"snapshot.mode": "initial", "source.publication": j.name, "source.publication-mode": "managed",
		"source.tables": []string{"public.ledger*"}, "source.dropped-partitions": settings{"public.ledger": "delete"},
		"snapshot.reread-limit": 0, "audit.enabled": false, "replay.retain-wal": 0,
		"topics.config": settings{"cleanup.policy": "delete"},
	})
	var counted kadm.ListedOffsets
	for _, op := range operations(rows) {
		if op.aged {
			if err := b.kafka.expire(ctx, counted); err != nil {
				return err
			}
		}
		if err := b.db.exec(ctx, op.sql, `CHECKPOINT`); err != nil {
			return err
		}
		v, err := b.catchUpMetered(ctx, j, r)
		if err != nil {
			return fmt.Errorf("%s: %w", op.name, err)
		}
		var sent int
		if sent, counted, err = b.kafka.rowsSince(ctx, j.topic(), counted); err != nil {
			return err
		}
		v[rowsChanged], v[rowsSent] = float64(op.changed), float64(sent)
		b.record(fmt.Sprintf("%d rows: %s", rows, op.name), r.name, v)
		if sent < op.changed {
			return fmt.Errorf("%s: %d rows were sent, but %d have changed", op.name, sent, op.changed)
		}
	}
	return nil
}

// expire deletes the older nine tenths of each partition.
func (k *broker) expire(ctx context.Context, ends kadm.ListedOffsets) error {
	var before kadm.Offsets
	ends.Each(func(o kadm.ListedOffset) { before.AddOffset(o.Topic, o.Partition, o.Offset*9/10, -1) })
	return k.withClient(func(client *kgo.Client) error {
		deleted, err := kadm.NewClient(client).DeleteRecords(ctx, before)
		return errors.Join(err, deleted.Error())
	})
}
