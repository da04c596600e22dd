package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os/exec"
	"strings"
)

// gapChanges is how many rows change while there is no slot, whatever the size of the table.
const gapChanges = 10_000

const keptOutboxSQL = `CREATE TABLE kept (id bigint PRIMARY KEY, event_id uuid NOT NULL DEFAULT gen_random_uuid(),
  aggregate_id text NOT NULL, aggregate_seq bigint NOT NULL, event_type text NOT NULL DEFAULT 'paid', payload jsonb,
  created_at timestamptz NOT NULL DEFAULT now(), published_at timestamptz);`

// keptEvents returns the insert of events for 1,000 aggregates.
func keptEvents(first, last int) string {
	return fmt.Sprintf(`INSERT INTO kept (id, aggregate_id, aggregate_seq, payload) SELECT g, g %% 1000, g / 1000,
  jsonb_build_object('amount', g, 'note', repeat(md5(g::text), 3)) FROM generate_series(%d, %d) g`, first, last)
}

// recovery measures a recovery from a lost slot beside verify, for an outbox that keeps its rows and for a table.
func (b *bench) recovery(ctx context.Context) error {
	sizes := b.sizes
	if sizes == nil {
		sizes = []int{b.rows / 5, 2 * b.rows}
	}
	for _, rows := range sizes {
		changes := min(gapChanges, rows/10)
		for _, c := range []gapCase{
			{table: "kept", isOutbox: true, fill: keptOutboxSQL + keptEvents(1, rows), gap: keptEvents(rows+1, rows+changes)},
			{table: "ledger", fill: fmt.Sprintf(ledgerSQL, rows, fewRows, b.seed), gap: fmt.Sprintf(
				"DELETE FROM ledger WHERE id < %d; UPDATE ledger SET a = 0 WHERE id < %d", changes/10, changes)},
		} {
			b.logf("writing %d rows", rows)
			if err := b.db.reset(ctx, c.fill); err != nil {
				return err
			}
			err := b.withJob(ctx, c.table, func(j *job) error { return b.measureRecovery(ctx, j, c, rows, changes) })
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// gapCase is a table, and the changes that its stream misses.
type gapCase struct {
	table, fill, gap string
	isOutbox         bool
}

func (b *bench) measureRecovery(ctx context.Context, j *job, c gapCase, rows, changes int) error {
	maps.Copy(j.settings, settings{
		"snapshot.mode": "initial", "source.publication": j.name, "source.publication-mode": "managed",
		"audit.enabled": false,
	})
	name := fmt.Sprintf("a table of %d rows", rows)
	if c.isOutbox {
		name = fmt.Sprintf("an outbox of %d rows", rows)
		j.settings["outbox"] = []settings{{"table": "public.kept", "after": "keep", "topic": j.topic()}}
	}
	config, err := j.writeConfig()
	if err != nil {
		return err
	}
	// run returns the time of some commands in a row, and their highest memory.
	run := func(commands ...string) (values, error) {
		total := values{}
		for _, command := range commands {
			v, err := b.runSampled(ctx, exec.Command(b.binary, append(strings.Fields(command), "-c", config)...))
			if err != nil {
				return nil, fmt.Errorf("%s: %w", command, err)
			}
			b.logf("%s: %s", command, v)
			total[seconds], total[peakMiB] = total[seconds]+v[seconds], max(total[peakMiB], v[peakMiB])
		}
		return total, nil
	}
	const catchUp = "run --until-caught-up"
	if err := b.db.exec(ctx, "VACUUM ANALYZE "+c.table); err != nil {
		return err
	}
	if _, err := run(catchUp); err != nil {
		return err
	}
	_, counted, err := b.kafka.rowsSince(ctx, j.topic(), nil)
	if err = errors.Join(err, b.db.dropSlots(ctx, j.name+"%"), b.db.exec(ctx, c.gap, "CHECKPOINT")); err != nil {
		return err
	}
	recovered, err := run("recover --yes", catchUp)
	if err != nil {
		return err
	}
	sent, _, err := b.kafka.rowsSince(ctx, j.topic(), counted)
	if err != nil {
		return err
	}
	recovered[rowsChanged], recovered[rowsSent] = float64(changes), float64(sent)
	// verify waits for the connector, and fails unless the recovery was complete.
	connector, err := startDaemon(exec.Command(b.binary, "run", "-c", config))
	if err != nil {
		return err
	}
	verified, err := run("verify")
	if err == nil {
		recovered[timesVerify] = recovered[seconds] / verified[seconds]
		b.record(name, "recover, and run until caught up", recovered)
		b.record(name, "verify", verified)
	}
	return errors.Join(err, connector.stop())
}
