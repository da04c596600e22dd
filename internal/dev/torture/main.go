// Command torture draws whole worlds from seeds, breaks them, and has an oracle judge the result.
//
// A world is a schema, a configuration, servers and a workload (plan.go). Its faults are in faults*.go, and the rules
// in package oracle. A world that fails leaves a case, which -case runs again. See README.md.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/walrelay/walrelay/internal/command/demo/pgserver"
)

// options are the flags.
type options struct {
	binary, kafka, only, without, tally, cases, replay  string
	seed                                                uint64
	worlds, parallel, faults, nodes, shrink, restricted int
	layouts, questions                                  int
	layout                                              string
	changes                                             []fault
	aurora, synchronous, changedRows                    bool
	majors, seeds                                       []int
	bound, duration                                     time.Duration
	quick, keepGoing, sum, outboxes, lostSlots          bool
}

func parseFlags(args []string) (o options, rest []string, err error) {
	f := flag.NewFlagSet("torture", flag.ContinueOnError)
	f.StringVar(&o.binary, "binary", "bin/walrelay", "the walrelay to test")
	f.Uint64Var(&o.seed, "seed", uint64(time.Now().Unix()%1e6)*1000, "seed of the first world; the others count up")
	f.Func("seeds", "the seeds of all worlds, separated by commas, instead of -seed and -worlds", func(list string) (err error) {
		o.seeds, err = numbers(list)
		o.worlds = len(o.seeds)
		return err
	})
	f.IntVar(&o.worlds, "worlds", 12, "number of worlds")
	f.DurationVar(&o.duration, "for", 0, "start no world after this time; 0 for no limit")
	f.IntVar(&o.parallel, "parallel", 6, "worlds at once")
	f.IntVar(&o.faults, "faults", 40, "faults drawn per world")
	f.StringVar(&o.kafka, "kafka", fakeKafka, "a version of Kafka, such as 3.9.1, or fake for kfake")
	f.IntVar(&o.nodes, "nodes", 1, "real brokers: 1 or 3")
	f.BoolVar(&o.aurora, "aurora", false, "let the servers refuse the functions that Aurora refuses")
	f.IntVar(&o.restricted, "restricted", 25, "percentage of worlds with the limits of rented servers")
	f.IntVar(&o.layouts, "layouts", 30, "percentage of worlds with one of the outbox layouts of -layout")
	f.StringVar(&o.layout, "layout", strings.Join(teamLayouts(), ","), "the layouts to draw from, separated by commas")
	f.IntVar(&o.questions, "questions", 8, "keys and events to look up at the end of a world; 0 never runs walrelay find")
	o.majors = pgserver.Majors()
	f.Func("pg", "major versions of PostgreSQL to draw from, such as 14,18 (default all)", func(list string) (err error) {
		o.majors, err = numbers(list)
		return err
	})
	f.StringVar(&o.only, "only", "", "draw only these kinds of fault, separated by commas")
	f.StringVar(&o.without, "without", "", "leave out these kinds of fault")
	f.BoolVar(&o.outboxes, "outboxes", false, "pass over the seeds whose worlds have no outbox")
	f.BoolVar(&o.lostSlots, "lost-slots", false, "lose the slot twice in each world; pass over the seeds that cannot")
	f.BoolVar(&o.synchronous, "synchronous", false,
		"give each world a synchronous standby that lags, fails and is promoted; pass over the seeds that cannot")
	f.BoolVar(&o.changedRows, "changed-rows", false,
		"fill payloads after their insert, and copy delivered rows; pass over the seeds that cannot")
	f.Func("kafka-changes", "changes of Kafka to add to each world that they fit: all, or names separated by commas",
		func(list string) (err error) {
			o.changes, err = kafkaChangesNamed(list)
			return err
		})
	f.BoolVar(&o.quick, "quick", false, "leave out the faults that take a minute to detect, and the checks of the audit")
	f.DurationVar(&o.bound, "bound", 150*time.Second, "time for any recovery; stretched on an overloaded machine")
	f.IntVar(&o.shrink, "shrink", 20, "runs to spend on shortening a failed world's faults")
	f.BoolVar(&o.keepGoing, "keep-going", false, "go on after a finding")
	f.StringVar(&o.tally, "tally", "", "append a line of JSON per world to this file")
	f.StringVar(&o.cases, "cases", "bin/torture-cases", "directory for failed worlds")
	f.StringVar(&o.replay, "case", "", "run this case.json, -worlds times")
	f.BoolVar(&o.sum, "sum", false, "print the counts of the tallies that are given as arguments")
	if err := f.Parse(args); err != nil {
		return o, nil, err
	}
	if o.synchronous && o.lostSlots {
		return o, nil, errors.New("-synchronous loses the slot in its own way; leave out -lost-slots")
	}
	for name := range strings.SplitSeq(o.layout, ",") {
		if !slices.Contains(teamLayouts(), name) {
			return o, nil, fmt.Errorf("there is no layout %q; choose from %s", name, strings.Join(teamLayouts(), ", "))
		}
	}
	return o, f.Args(), nil
}

func numbers(list string) (parsed []int, err error) {
	for text := range strings.SplitSeq(list, ",") {
		n, err := strconv.Atoi(text)
		if err != nil {
			return nil, err
		}
		parsed = append(parsed, n)
	}
	return parsed, nil
}

var errFindings = errors.New("not every world passed")

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := torture(ctx, os.Args[1:], os.Stdout)
	stop()
	switch {
	case errors.Is(err, errFindings):
		os.Exit(1)
	case err != nil:
		fmt.Fprintln(os.Stderr, "torture:", err)
		os.Exit(2)
	}
}

func torture(ctx context.Context, args []string, out io.Writer) (err error) {
	o, rest, err := parseFlags(args)
	if err != nil {
		return err
	}
	if o.sum {
		entries, err := readTallies(rest)
		summarize(out, entries)
		return err
	}
	c := &campaign{options: o, out: out, rig: &rig{ctx: ctx, bound: o.bound, quick: o.quick, questions: o.questions}}
	if c.rig.binary, err = exec.LookPath(o.binary); err != nil {
		return fmt.Errorf("%w; run make build, or name the program with -binary", err)
	}
	if o.replay != "" {
		text, err := os.ReadFile(o.replay)
		if err = errors.Join(err, json.Unmarshal(text, &c.replayed)); err != nil {
			return fmt.Errorf("read the case: %w", err)
		}
		c.kafka, c.nodes = c.replayed.Kafka, c.replayed.Nodes
	}
	if c.kafka != fakeKafka {
		cluster, err := startReal(ctx, c.kafka, c.nodes)
		if err != nil {
			return err
		}
		c.rig.cluster = &sharedCluster{brokers: cluster}
	}
	defer func() { err = errors.Join(err, c.rig.close()) }()
	return c.run(ctx)
}

func (r *rig) close() error {
	if r.cluster == nil {
		return r.templates.close()
	}
	return errors.Join(r.templates.close(), r.cluster.Close())
}

// campaign runs the worlds of one invocation.
type campaign struct {
	options
	rig      *rig
	replayed *spec
	out      io.Writer

	mu                     sync.Mutex // guards out and the following
	passed, failed, struck int
	err                    error
}

// chosenFaults applies -only, -without and -quick.
func (c *campaign) chosenFaults() ([]fault, error) {
	all := c.rig.faults()
	only, without := strings.Split(c.only, ","), strings.Split(c.without, ",")
	for _, name := range slices.Concat(only, without) {
		if name != "" && !slices.ContainsFunc(all, func(f fault) bool { return f.name == name }) {
			return nil, fmt.Errorf("there is no fault %q on these brokers; the names are in faults*.go", name)
		}
	}
	if c.aurora { // the earlier releases cannot start on such a server
		without = append(without, upgradeFault)
	}
	return slices.DeleteFunc(balanced(all), func(f fault) bool {
		return c.only != "" && !slices.Contains(only, f.name) || slices.Contains(without, f.name) || c.quick && f.slow
	}), nil
}

func (c *campaign) draw(seed uint64, faults []fault) spec {
	if c.replayed != nil {
		return *c.replayed
	}
	s := spec{Seed: seed, Postgres: pick(newDice(seed, 0), c.majors...), Kafka: c.kafka, Nodes: c.nodes}
	s.Restricted = newDice(seed, 20).chance(c.restricted)
	s.Aurora, s.ChangedRows = c.aurora, c.changedRows
	if d := newDice(seed, 25); d.chance(c.layouts) {
		s.Layout = pick(d, strings.Split(c.layout, ",")...)
	}
	if c.synchronous {
		s.Synchronous, faults = drawStandbyNames(newDice(seed, 40)), besideSyncStandby(faults)
	}
	p := drawPlan(s, "w")
	s.Actions = drawActions(p, seed, faults, c.faults)
	if c.lostSlots {
		s.Actions = withLostSlots(p, newDice(seed, 24), s.Actions)
	}
	if c.synchronous {
		s.Actions = withEach(p, newDice(seed, 41), synchronousFaults(), s.Actions)
	}
	s.Actions = withEach(p, newDice(seed, 28), c.changes, s.Actions)
	s.Actions = withEach(p, newDice(seed, 43), changedRowFaults(), s.Actions)
	s.Actions = withLayoutFaults(p, newDice(seed, 26), faults, s.Actions)
	return s
}

// drawFrom returns the first world from a seed on that the flags allow.
func (c *campaign) drawFrom(seed uint64, faults []fault) spec {
	for ; ; seed++ {
		if s := c.draw(seed, faults); c.replayed != nil || c.wants(drawPlan(s, "w")) {
			return s
		}
	}
}

func (c *campaign) wants(p *plan) bool {
	if c.outboxes && p.outbox == nil {
		return false
	}
	if c.changedRows && !fillsLate(p) {
		return false
	}
	if c.synchronous && !canHaveSyncStandby(p) {
		return false
	}
	if len(c.changes) > 0 && !slices.ContainsFunc(c.changes, func(f fault) bool { return f.fits(p) }) {
		return false
	}
	return !c.lostSlots || canLoseSlot(p)
}

func (c *campaign) run(ctx context.Context) error {
	faults, err := c.chosenFaults()
	if err != nil {
		return err
	}
	others, stopOthers := context.WithCancel(ctx)
	defer stopOthers()
	began, places := time.Now(), make(chan struct{}, max(1, c.parallel))
	var wg sync.WaitGroup
	seed := c.seed
	for i := range c.worlds {
		if places <- struct{}{}; others.Err() != nil || c.duration > 0 && time.Since(began) > c.duration {
			break
		}
		if i < len(c.seeds) {
			seed = uint64(c.seeds[i])
		}
		s := c.drawFrom(seed, faults)
		seed = s.Seed + 1
		wg.Go(func() {
			defer func() { <-places }()
			if o, judged := c.rig.run(others, s); judged && !c.record(s, o) {
				if !c.keepGoing {
					stopOthers()
				}
				c.shrinkCase(ctx, s, o)
			}
		})
	}
	wg.Wait()
	fmt.Fprintf(c.out, "%d worlds passed with %d faults, %d failed; %s, %.0f s of CPU\n",
		c.passed, c.struck, c.failed, time.Since(began).Round(time.Second), cpuTime().Seconds())
	if c.failed > 0 {
		return errors.Join(c.err, errFindings)
	}
	return errors.Join(c.err, ctx.Err())
}

// record reports whether the world passed.
func (c *campaign) record(s spec, o outcome) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.tally != "" {
		c.err = errors.Join(c.err, o.appendTo(c.tally))
	}
	fmt.Fprintf(c.out, "seed %d: PostgreSQL %d, Kafka %s x%d, ", s.Seed, s.Postgres, o.Kafka, o.Nodes)
	if s.Layout != "" {
		fmt.Fprintf(c.out, "layout %s, ", s.Layout)
	}
	if s.Synchronous != "" {
		fmt.Fprintf(c.out, "standbys '%s', ", s.Synchronous)
	}
	fmt.Fprintf(c.out, "%d of %d faults struck, %d s: ", o.faults(), len(s.Actions), o.Seconds)
	if o.finding == nil {
		c.passed, c.struck = c.passed+1, c.struck+o.faults()
		fmt.Fprintln(c.out, "ok")
		return true
	}
	c.failed++
	fmt.Fprintf(c.out, "FAILED\n%v\n", o.finding)
	c.leave(s, o)
	return false
}

// leave is called with mu held.
func (c *campaign) leave(s spec, o outcome) {
	file, err := leaveCase(c.cases, s, o)
	c.err = errors.Join(c.err, err)
	fmt.Fprintf(c.out, "seed %d: to run its %d faults again: -case %s\n", s.Seed, len(s.Actions), file)
}

// shrinkCase replaces a case with each shorter one that breaks the same rule.
func (c *campaign) shrinkCase(ctx context.Context, s spec, first outcome) {
	shrink(s.Actions, c.shrink, func(actions []action) bool {
		s.Actions = actions
		o, judged := c.rig.run(ctx, s)
		if !judged || o.Finding != first.Finding {
			return false
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		c.leave(s, o)
		return true
	})
}

// cpuTime includes the children that have ended. It lacks the sessions of a PostgreSQL that was killed.
func cpuTime() (total time.Duration) {
	for _, who := range []int{syscall.RUSAGE_SELF, syscall.RUSAGE_CHILDREN} {
		var usage syscall.Rusage
		if syscall.Getrusage(who, &usage) == nil {
			total += time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
		}
	}
	return total
}
