package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/internal/base/connect"
)

const (
	// planted is how many rows are removed, added or altered in the topic.
	planted = 100
	// updatesPerTick is the size of the transactions beside an audit.
	updatesPerTick = 10
	// repairTimeout is twice the time in which the audit must repair ten million rows.
	repairTimeout = 2 * time.Hour
)

// audit damages the topic of a large table that is being updated, turns the audit on, and waits for the repairs.
func (b *bench) audit(ctx context.Context) error {
	l := newBacklog(10 * b.rows)
	if err := b.db.reset(ctx); err != nil {
		return err
	}
	if err := b.fillTable(ctx, l); err != nil {
		return err
	}
	return b.withSnapshot(ctx, b.relay(), l.rows, func(j *job, _ usage, _ values) error {
		j.settings["source.tables"] = []string{"public.orders", "public." + ticksTable}
		// The application updates even ids, and the damage is in odd ones.
		p := &probe{topic: j.name + ".public." + ticksTable, insert: fmt.Sprintf(`
WITH updated AS (UPDATE orders SET amount = amount + 1 WHERE id = ANY (ARRAY(
  SELECT 2 + 2 * (($1::int8 * %[1]d + i) * 7919 %% %[2]d) FROM generate_series(1, %[1]d) i)))
INSERT INTO ticks VALUES ($1)`, updatesPerTick, l.rows/2)}
		if err := b.kafka.createTopics(ctx, defaultPartitions, p.topic); err != nil {
			return err
		}
		return b.relay().run(ctx, j, func(ctx context.Context, pid int) error {
			return b.withProbe(ctx, p, func(ctx context.Context) error { return b.measureAudit(ctx, j, p, pid, l.rows) })
		})
	})
}

func (b *bench) measureAudit(ctx context.Context, j *job, p *probe, pid, rows int) error {
	setAudit := func(on bool) error {
		j.settings["audit"] = settings{"enabled": on, "repair": on, "budget": b.budget, "interval": "0"}
		if _, err := j.writeConfig(); err != nil {
			return err
		}
		return syscall.Kill(pid, syscall.SIGHUP)
	}
	measure := func(variant string, f func() error) error {
		cpu, began, addCores := cpuOf(pid), time.Now(), watchCores()
		v, err := p.during(ctx, f)
		if err != nil {
			return err
		}
		wall := time.Since(began).Seconds()
		v[seconds], v[ownCores], v[peakMiB] = wall, (cpuOf(pid)-cpu).Seconds()/wall, float64(peakOf(pid))/(1<<20)
		b.record(variant, "walrelay", addCores(v))
		return nil
	}
	wrong, ends, err := b.kafka.damage(ctx, j.topic(), rows)
	if err != nil {
		return err
	}
	if err := measure(fmt.Sprintf("until %d of %d rows are repaired", planted, rows), func() error {
		if err := setAudit(true); err != nil {
			return err
		}
		return b.kafka.waitForRepairs(ctx, ends, wrong)
	}); err != nil {
		return err
	}
	// A machine's speed changes within the time of a repair. So the cost to the stream is measured in turns.
	for turn := range 2 * b.runs {
		variant, on := "stream alone", turn%2 == 1
		if on {
			variant = "beside the audit"
		}
		if err := errors.Join(setAudit(on), connect.Sleep(ctx, b.window/5)); err != nil { // a reload starts a session
			return err
		}
		if err := measure(variant, func() error { return connect.Sleep(ctx, b.window) }); err != nil {
			return err
		}
	}
	return nil
}

// damage removes, adds and alters rows in a topic of orders. It returns their keys, and the offsets after them.
func (k *broker) damage(ctx context.Context, topic string, rows int) (map[string]bool, kadm.ListedOffsets, error) {
	keys := map[string]bool{}
	var ends kadm.ListedOffsets
	err := k.withClient(func(client *kgo.Client) (err error) {
		for len(keys) < planted {
			fetches := client.PollFetches(ctx)
			if err := fetches.Err(); err != nil {
				return err
			}
			for r := range fetches.RecordsAll() {
				if id, _ := strconv.Atoi(string(bytes.Trim(r.Key, `{"id:}`))); id%2 == 1 && len(keys) < planted {
					forged := forge(r, len(keys), rows)
					keys[string(forged.Key)] = true
					err = errors.Join(err, client.ProduceSync(ctx, forged).FirstErr())
				}
			}
		}
		if err == nil {
			ends, err = kadm.NewClient(client).ListEndOffsets(ctx, topic)
		}
		return err
	}, kgo.ConsumeTopics(topic), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	return keys, ends, err
}

// forge returns the nth wrong record, made from a right one.
func forge(r *kgo.Record, n, rows int) *kgo.Record {
	forged := &kgo.Record{Topic: r.Topic, Partition: r.Partition, Key: r.Key, Headers: r.Headers}
	switch n % 3 {
	case 1:
		forged.Key, forged.Value = fmt.Appendf(nil, `{"id":%d}`, rows+n), r.Value
	case 2:
		forged.Value = bytes.Replace(r.Value, []byte("Berlin"), []byte("Bern"), 1)
	}
	return forged
}

// waitForRepairs waits for one repair of each wrong key, and fails at any other.
func (k *broker) waitForRepairs(ctx context.Context, from kadm.ListedOffsets, wrong map[string]bool) error {
	ctx, cancel := context.WithTimeout(ctx, repairTimeout)
	defer cancel()
	isRepair := func(h kgo.RecordHeader) bool { return h.Key == "repair" }
	return k.withClient(func(client *kgo.Client) error {
		for len(wrong) > 0 {
			fetches := client.PollFetches(ctx)
			if err := fetches.Err(); err != nil {
				return fmt.Errorf("wait for %d more repairs: %w", len(wrong), err)
			}
			for r := range fetches.RecordsAll() {
				if r.Value == nil || !slices.ContainsFunc(r.Headers, isRepair) {
					continue
				}
				if !wrong[string(r.Key)] {
					return fmt.Errorf("the audit has repaired %s, which was right", r.Key)
				}
				delete(wrong, string(r.Key))
			}
		}
		return nil
	}, kgo.ConsumePartitions(from.KOffsets()))
}
