package e2e

import (
	"encoding/json"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/dev/cdctest"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

var jobSeeds = flag.String("job-seeds", "1-2", "the range of seeds for the random large transactions")

// Each job is one transaction that crosses the thresholds of the server's decoder. The connector is restarted while
// it is open, and killed inside each kind of its steps.
func TestLargeTransactionsArriveAsCommitted(t *testing.T) {
	t.Parallel()
	runLargeJobs(t, map[string]string{
		"no abort after a spill":  "default-memory toast savepoint toast-80MB decoded rollback",
		"a plain job is streamed": "streamed rows copy toast upsert",
	})
}

//test:extended
func TestLargeTransactionsArriveAsCommittedWithRareAndRandomSteps(t *testing.T) {
	t.Parallel()
	jobs := map[string]string{
		"no abort after a restart":  "savepoint message rows rows decoded restart rows decoded rollback",
		"DDL during a rollback":     "stop savepoint unpublished ddl unpublished rollback",
		"messages between rows":     "rows subtransactions",
		"the publication changes":   "whole join leave copy truncate upsert",
		"a filter changes (on 15+)": "whole filter rows",
	}
	var first, last uint64
	if _, err := fmt.Sscanf(*jobSeeds, "%d-%d", &first, &last); err != nil {
		t.Fatalf("-job-seeds: %v", err)
	}
	for seed := first; seed <= last; seed++ {
		jobs[fmt.Sprint("seed ", seed)] = drawJob(rand.New(rand.NewPCG(seed, 41)))
	}
	runLargeJobs(t, jobs)
}

func runLargeJobs(t *testing.T, jobs map[string]string) {
	harness.EachMajor(t, func(t *testing.T, major int) {
		for name, steps := range jobs {
			if major < 15 {
				steps = strings.ReplaceAll(steps, "filter", "")
			}
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				t.Log(steps)
				runLargeJob(newScenario(t, harness.Major(major)), strings.Fields(steps))
			})
		}
	})
}

func drawJob(r *rand.Rand) string {
	repeatable := strings.Fields(`rows fewer-rows unpublished toast upsert copy message subtransactions truncate ddl
savepoint savepoint savepoint release rollback rollback`)
	once := strings.Fields("join leave filter decoded decoded restart restart")
	steps, depth := []string{[]string{"", "", "", "whole"}[r.IntN(4)]}, 0
	for len(steps) < 12 {
		step := repeatable[r.IntN(len(repeatable))]
		switch {
		case r.IntN(4) == 0 && len(once) > 0:
			at := r.IntN(len(once))
			step = once[at]
			once = slices.Delete(once, at, at+1)
		case step == "savepoint":
			depth++
		case step == "release" || step == "rollback":
			if depth == 0 {
				continue
			}
			depth--
		}
		steps = append(steps, step)
	}
	return strings.Join(steps, " ")
}

// runLargeJob runs the steps of largeJob.step, and these: restart and stop act on the connector, whole turns
// streaming off, default-memory keeps the server's limit, and streamed expects that streaming is not given up.
func runLargeJob(c *scenario, steps []string) {
	// The first kill comes after the few batches before the commit, and before the end of the job's last rows.
	const batch, firstKill = 100, 20
	c.pg.Exec(largeJobSchema)
	if !slices.Contains(steps, "default-memory") {
		c.setDatabase("logical_decoding_work_mem", "256kB")
	}
	c.set(yamlMap{
		"source": yamlMap{"publication": "job", "publication-mode": "existing", "messages": []string{barrierPrefix, "job"}},
		"topics": yamlMap{"partitions": 1}, "batch": yamlMap{"max-records": batch, "max-bytes": "64MiB"},
	})
	if slices.Contains(steps, "whole") {
		c.set(yamlMap{"source": yamlMap{"spool-limit": 0}})
	}
	c.startWithKillAt(firstKill)
	j := &largeJob{c: c, conn: c.session()}
	j.insert("before", "wide", "repeat('x', 4000)", 1) // the walsender caches the table
	c.waitDelivered()
	c.exec(j.conn, "BEGIN")
	for _, step := range steps {
		switch step {
		case "whole", "default-memory", "streamed":
		case "stop":
			c.stop()
		case "restart":
			c.stop()
			c.startWithKillAt(firstKill)
		default:
			j.step(step)
		}
	}
	j.insert("last", "plain", "'x'", batch*firstKill)
	j.commit()
	if slices.Contains(steps, "stop") {
		c.startWithKillAt(firstKill)
	}
	c.waitKilled()
	if slices.Contains(steps, "streamed") {
		c.pg.WaitValue("t", "SELECT stream_txns > 0 FROM pg_stat_replication_slots WHERE slot_name = $1", "walrelay_"+c.name)
		if log := c.proc.Stderr(); strings.Contains(log, "large-transaction") {
			c.t.Errorf("a plain job was read again:\n%s", log)
		}
	}
	j.cutEverywhere()
	c.set(yamlMap{"batch": yamlMap{"max-records": 10000}}).start()
	c.waitDelivered()
	j.compare()
}

// cutEverywhere lets each instance deliver one batch, which ends at the next place to cut. The protocol alternates.
func (j *largeJob) cutEverywhere() {
	c := j.c
	delivered := len(j.delivered())
	for i, at := range j.cuts(delivered) {
		if p := c.checkpoint().Position; p.Cut.IsZero() || p.CutAt.IsZero() {
			c.t.Fatalf("after %d of %d changes, the position is %+v", delivered, len(j.journal), p)
		}
		c.waitSlotReleased()
		c.set(yamlMap{"source": yamlMap{"spool-limit": []string{"1GiB", "0"}[i%2]}, "batch": yamlMap{"max-records": at - delivered}})
		c.startWithKillAt(2)
		c.waitKilled()
		delivered = at
	}
}

// delivered returns the records of the journal's topics, each topic in its order.
func (j *largeJob) delivered() (entries []jobEntry) {
	c, seen := j.c, map[string]bool{}
	for _, topic := range []string{"plain", "wide", "altered", "emptied1", "emptied2", "message"} {
		name, last := c.name+".public."+topic, ""
		if topic == "message" {
			name = c.name + ".message"
		}
		for _, r := range c.kafka.Committed(c.t, name) {
			position := ""
			for _, h := range r.Headers {
				if h.Key == "position" {
					position = string(h.Value)
				}
			}
			if position <= last || seen[position] {
				c.t.Fatalf("%s: position %s follows %s, or is repeated", topic, position, last)
			}
			last, seen[position] = position, true
			if text := j.describe(r.Value); text != "" {
				entries = append(entries, jobEntry{topic: topic, text: text})
			}
		}
	}
	return entries
}

// describe returns a record's text for the journal, or "" for a barrier.
func (j *largeJob) describe(value []byte) string {
	var v struct {
		Op    string
		After struct {
			ID int
		}
	}
	env, err := cdctest.ParseEnvelope(value)
	if err == nil {
		err = json.Unmarshal(value, &v)
	}
	switch {
	case err != nil:
		j.c.t.Fatalf("%s: %v", value, err)
	case env.Message != nil && env.Message.Prefix == barrierPrefix:
		return ""
	case env.Message != nil:
		return "m " + string(env.Message.Content)
	case v.Op == "t":
		return "t"
	}
	return fmt.Sprintf("%s %d%s", v.Op, v.After.ID, strings.Repeat(" set", strings.Count(string(value), `"set"`)))
}

// compare checks the journal against the tables, and the topics against the journal.
func (j *largeJob) compare() {
	texts := func(entries []jobEntry) map[string][]string {
		byTopic := map[string][]string{}
		for _, e := range entries {
			byTopic[e.topic] = append(byTopic[e.topic], e.text)
		}
		return byTopic
	}
	want, got := texts(j.journal), texts(j.delivered())
	for _, table := range []string{"plain", "wide"} {
		inserts := slices.DeleteFunc(slices.Clone(want[table]), func(text string) bool { return text[0] != 'c' })
		if rows := j.c.pg.Value("SELECT string_agg('c ' || id, ',' ORDER BY id) FROM " + table); rows != strings.Join(inserts, ",") {
			j.c.t.Fatalf("the journal of %s differs from the table", table)
		}
	}
	for _, topic := range []string{"plain", "wide", "altered", "emptied1", "emptied2", "message"} {
		w, g, same := want[topic], got[topic], 0
		for same < min(len(w), len(g)) && w[same] == g[same] {
			same++
		}
		if same < max(len(w), len(g)) {
			j.c.t.Errorf("%s has %d records, want %d; from record %d on it has %q, want %q",
				topic, len(g), len(w), same, g[same:min(same+3, len(g))], w[same:min(same+3, len(w))])
		}
	}
}
