package verify

import (
	"context"
	"iter"
	"maps"
	"slices"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/kafka/fold"
	"github.com/walrelay/walrelay/internal/outbox/absent"
	"github.com/walrelay/walrelay/replication"
)

// Tables that share their topics are compared together, so that one read of a topic serves them all.

// groupByTopic returns two closed queues: the groups of jobs that share their topics, and the other jobs.
func (v *run) groupByTopic(jobs []*job) (groups chan []*job, others chan *job) {
	byTopic, topics := map[string][]*job{}, make([]string, len(jobs))
	for i, j := range jobs {
		t := j.table
		topics[i] = v.o.Router.TableTopic(t.Schema, t.Name)
		if t.Outbox {
			if entry := v.Router.OutboxEntry(&replication.Relation{OID: t.OID, Schema: t.Schema, Name: t.Name}); entry != nil {
				topics[i] = string(absent.PatternOf(v.o.Router, entry, t.Schema, t.Name))
			}
		}
		byTopic[topics[i]] = append(byTopic[topics[i]], j)
	}
	groups, others = make(chan []*job, len(jobs)), make(chan *job, len(jobs))
	for i, j := range jobs {
		group := byTopic[topics[i]]
		if len(group) == 1 {
			others <- j
			continue
		}
		j.alone, j.first, j.next = false, group[0].first, group[0].first // they need the same hashes
		if j == group[0] {
			groups <- group
		}
	}
	close(groups)
	close(others)
	return groups, others
}

// workTogether is like work, for a group.
func (v *run) workTogether(ctx context.Context, waiting []*job, done func(*job)) error {
	defer v.closeReaders()
	for len(waiting) > 0 {
		batch := v.readTables(ctx, waiting[:v.batchSize(waiting)])
		behind := v.awaitBatch(ctx, batch)
		for _, j := range batch {
			j.step(ctx, func(context.Context) error { return behind })
		}
		v.readTogether(ctx, batch)
		for _, j := range batch {
			j.compare(ctx)
		}
		again, err := v.endPasses(ctx, batch, done)
		if err != nil {
			return err
		}
		waiting = slices.Concat(waiting[len(batch):], again)
	}
	return nil
}

// batchSize returns how many of the jobs can have a pass together. For the first pass, that is all of them. A later one
// spills whole records, and several jobs may need the same ones.
func (v *run) batchSize(jobs []*job) int {
	weight := 0
	for i, j := range jobs {
		if !j.next.digests {
			weight += j.weight
		}
		if weight > v.maxDeferred() && i > 0 {
			return i
		}
	}
	return len(jobs)
}

// nextWeight estimates how many records the next pass spills.
func (c *tablePass) nextWeight(next pass) int {
	if next.first() {
		return c.maxDeferred()
	}
	weight := len(next.only.keys) + c.common
	if c.searches { // an absent.Search takes a megabyte, however few events it has
		return max(weight, c.maxDeferred()/batchTables)
	}
	return weight
}

// readTables starts a pass for each job, and reads its table. The passes share the memory of one. Later passes report
// differences, so it ends their batch early if its first snapshot gets old.
func (v *run) readTables(ctx context.Context, jobs []*job) (batch []*job) {
	v.known = nil
	rows, records := fold.NewSpills(v.o.TempDir, v.o.Memory/8, len(jobs)), fold.NewSpills(v.o.TempDir, v.o.Memory/8, len(jobs))
	began := time.Now()
	for i, j := range jobs {
		c := v.beginPass(j)
		c.rows, c.records, c.companions = rows[i], records[i], len(jobs)
		j.step(ctx, c.prepare)
		j.step(ctx, func(ctx context.Context) error { return c.readTable(ctx, func() {}) })
		hasFailed, isOld := j.err != nil && !checkpoint.IsRefusal(j.err), !c.digests && time.Since(began) > batchTime
		if hasFailed || isOld {
			return jobs[:i+1]
		}
	}
	return jobs
}

// readTogether is readTopics for a batch. Each pass runs as a coroutine, up to its next readTopic. So all have waited
// for the connector, and have their dead letters, before the first topic is listed. Each pass asks for its topics in the
// order of their names, so none is read twice.
func (v *run) readTogether(ctx context.Context, batch []*job) {
	wanted, resume := map[string][]*topicRead{}, map[*tablePass]func() (*topicRead, bool){}
	advance := func(c *tablePass) {
		if read, more := resume[c](); more {
			wanted[read.topic] = append(wanted[read.topic], read)
		}
	}
	common := commonEvents{batch: batch, byForm: map[eventForm]*commonForm{}}
	for _, j := range batch {
		c := j.current
		resume[c], _ = iter.Pull(func(yield func(*topicRead) bool) { // the loop below runs it to its end
			c.await = func(read *topicRead) { yield(read) }
			j.step(ctx, c.readTopics)
		})
		advance(c)
	}
	for len(wanted) > 0 {
		topic := slices.Min(slices.Collect(maps.Keys(wanted)))
		reads := wanted[topic]
		delete(wanted, topic)
		v.serve(ctx, reads, &common)
		for _, read := range reads {
			advance(read.pass)
		}
	}
	common.distribute(ctx)
}
