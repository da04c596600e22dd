// Command bench measures walrelay beside a baseline, the floor, and optionally beside Debezium.
//
// It starts its own PostgreSQL and Kafka. The subjects of a case take turns, so a slowdown of the machine affects them
// all. It prints the results and saves them as JSON and Markdown; plot.py draws the JSON. README.md describes the workloads.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/walrelay/walrelay/internal/command/demo/pgserver"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, os.Args[1:], os.Stdout, os.Stderr)
	stop()
	if err != nil && !errors.Is(err, flag.ErrHelp) {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

type workload struct {
	name    string
	measure func(*bench, context.Context) error
}

// published are the workloads of docs/performance.md, which run by default.
const published = "mixed,pgbench,one-table,latency,row-bytes,lookups,snapshot,marks,recover,partitions,start"

// workloads lists everything that can be measured. Those with many topics are last, because they leave the broker busy.
func workloads() []workload {
	return []workload{
		{"mixed", (*bench).mixed}, {"pgbench", (*bench).pgbench}, {"one-table", (*bench).oneTable},
		{"latency", (*bench).latency}, {"row-bytes", (*bench).rowBytes}, {"lookups", (*bench).lookups},
		{"snapshot", (*bench).snapshot}, {"marks", (*bench).marks},
		{"memory", (*bench).memory}, {"bulk", (*bench).bulk}, {"long-checkpoint", (*bench).longCheckpoint},
		{"sweep", (*bench).reread}, {"audit", (*bench).audit}, {"repairs", (*bench).repairs},
		{"recover", (*bench).recovery}, {"find", (*bench).find}, {"outbox-replay", (*bench).outboxReplay},
		{"shards", (*bench).shardFleet}, {"setup", (*bench).setup}, {"mark-cost", (*bench).markCost},
		{"partitions", (*bench).partitions}, {"start", (*bench).start}, {"large-start", (*bench).largeStart},
		{"commands", (*bench).commands},
	}
}

// options are the flags.
type options struct {
	only, vary             []string
	rows, runs, rate, seed int
	sideRuns               int
	window, latencyWindow  time.Duration
	warmUpTime             time.Duration
	binary, baseline, out  string
	embedded, debezium     bool
	keep                   bool
	release, budget, wrap  string
	postgres, tables       int
	shards, shardRate      int
	sizes                  []int
	shardWindow            time.Duration
}

func parse(args []string, stderr io.Writer) (o options, err error) {
	var names []string
	for _, w := range workloads() {
		names = append(names, w.name)
	}
	flags := flag.NewFlagSet("bench", flag.ContinueOnError)
	flags.SetOutput(stderr)
	only := flags.String("only", published, "workloads to run, out of "+strings.Join(names, ", "))
	flags.IntVar(&o.rows, "rows", 1_000_000, "rows of a backlog; the other sizes are multiples of it")
	flags.Func("sizes", "`rows,rows` of the table in the workloads repairs, recover and outbox-replay", o.addSizes)
	flags.Func("vary", "`dimensions` of the workload commands (default all)", o.addDimensions)
	flags.IntVar(&o.runs, "runs", 5, "runs of each subject; at most 3 in the minor workloads")
	flags.IntVar(&o.sideRuns, "side-runs", 1, "runs of the subjects and cases that only add context; at most -runs")
	flags.IntVar(&o.rate, "rate", 100, "transactions per second while latency is measured")
	flags.IntVar(&o.seed, "seed", 1, "determines the content of the rows")
	flags.DurationVar(&o.window, "window", time.Minute, "duration of a measurement in audit, and of the stall in memory")
	flags.DurationVar(&o.latencyWindow, "latency-window", 15*time.Second, "duration of a measurement in latency")
	flags.DurationVar(&o.warmUpTime, "warm-up", 3*time.Minute, "least time for warming up the JVMs")
	flags.IntVar(&o.tables, "tables", 300, "tables of the workloads mixed, latency and partitions")
	flags.IntVar(&o.shards, "shards", 32, "databases and connectors of the workload shards")
	flags.IntVar(&o.shardRate, "shard-rate", 10, "transactions per second in each of them")
	flags.DurationVar(&o.shardWindow, "shard-window", time.Minute, "duration of their load, without and with kills")
	flags.StringVar(&o.budget, "budget", "5%", "audit.budget in the workload audit")
	flags.IntVar(&o.postgres, "pg", pgserver.DefaultMajor, "major version of PostgreSQL")
	flags.StringVar(&o.wrap, "wrap", "", "run the readers of a backlog under this command, such as a profiler")
	flags.StringVar(&o.binary, "binary", "", "the walrelay to measure; by default one is built")
	flags.StringVar(&o.baseline, "baseline", "", "another walrelay, to compare its throughput and latency")
	flags.StringVar(&o.out, "out", "bin/bench", "directory for results.json and results.md")
	flags.BoolVar(&o.keep, "keep", false, "keep today's results of the other workloads, to continue a run")
	flags.BoolVar(&o.embedded, "embedded", false, "use the embedded Kafka, which needs neither Java nor Maven")
	flags.BoolVar(&o.debezium, "debezium", false, "add Debezium to the workloads mixed, pgbench, one-table and latency")
	flags.StringVar(&o.release, "release", harness.LastRelease, "`commit` to add to the main workloads; may be empty")
	if err := flags.Parse(args); err != nil {
		return o, err
	}
	o.only = strings.Split(*only, ",")
	for _, name := range o.only {
		if !slices.Contains(names, name) {
			return o, fmt.Errorf("-only: no workload %q; choose from %s", name, strings.Join(names, ", "))
		}
	}
	switch {
	case flags.NArg() > 0:
		return o, fmt.Errorf("unexpected argument %q; select workloads with -only", flags.Arg(0))
	case o.rows < 1000 || o.runs < 1 || o.rate < 1 || o.window <= 0:
		return o, errors.New("-rows must be at least 1000; -runs, -rate and -window must be positive")
	case o.sideRuns < 1 || o.latencyWindow <= 0:
		return o, errors.New("-side-runs and -latency-window must be positive")
	case o.shards < 1 || o.shardRate < 1 || o.shardWindow <= 0:
		return o, errors.New("-shards, -shard-rate and -shard-window must be positive")
	case o.tables <= documentTables:
		return o, fmt.Errorf("-tables must be above %d", documentTables)
	case o.embedded && o.debezium:
		return o, errors.New("-debezium needs real Kafka; remove -embedded")
	}
	return o, nil
}

func (o *options) addSizes(list string) error {
	for text := range strings.SplitSeq(list, ",") {
		rows, err := strconv.Atoi(text)
		if err != nil || rows < 1000 {
			return errors.New("want numbers of at least 1000, such as 500000,5000000")
		}
		o.sizes = append(o.sizes, rows)
	}
	return nil
}

// minorRuns is the number of runs in workloads that show a trend rather than a headline figure.
func (o options) minorRuns() int { return min(o.runs, 3) }

// bench is one run of this program.
type bench struct {
	options
	dir      string
	db       *database
	kafka    *broker
	registry string      // its URL
	peers    []*debezium // none without -debezium
	released string      // the binary of -release
	warm     bool        // a backlog has warmed up the JVMs
	perf     bool        // perf can count instructions on this machine
	progress io.Writer

	report   report
	workload string // the current one
	names    int    // of connectors, given out so far
	cleanups []func() error
	failures []error
}

func run(ctx context.Context, args []string, stdout, stderr io.Writer) (err error) {
	if slices.Equal(args, []string{kafkaMode}) {
		return serveKafka(ctx, stdout)
	}
	o, err := parse(args, stderr)
	if err != nil {
		return err
	}
	b := &bench{options: o, progress: stderr}
	defer func() {
		for _, cleanup := range slices.Backward(b.cleanups) {
			err = errors.Join(err, cleanup())
		}
	}()
	if err := b.setUp(ctx); err != nil {
		return err
	}
	if b.report, err = b.newReport(ctx, args); err == nil && o.keep {
		err = b.report.keep(o.out, o.only)
	}
	if err != nil {
		return err
	}
	for _, w := range workloads() {
		if !slices.Contains(o.only, w.name) {
			continue
		}
		b.workload = w.name
		if err := b.kafka.deleteTopics(ctx); err != nil {
			return err
		}
		if err := w.measure(b, ctx); err != nil {
			b.fail("workload "+w.name, err)
		}
		// Saved each time, so that an interrupted run keeps its results.
		if err := errors.Join(b.report.save(o.out), ctx.Err()); err != nil {
			return err
		}
	}
	_, err = io.WriteString(stdout, b.report.markdown())
	b.logf("saved results.json and results.md in %s", o.out)
	return errors.Join(append(b.failures, err)...)
}

// fail notes an error for the end of the run. A run is long, and its other figures are still valid.
func (b *bench) fail(what string, err error) {
	b.logf("FAILED: %s: %v", what, err)
	b.report.Failed = append(b.report.Failed, what)
	b.failures = append(b.failures, fmt.Errorf("%s: %w", what, err))
}

func (b *bench) setUp(ctx context.Context) (err error) {
	if b.dir, err = os.MkdirTemp("", "bench-"); err != nil {
		return err
	}
	b.cleanups = append(b.cleanups, func() error { return os.RemoveAll(b.dir) })
	// PostgreSQL may run as another user, who must traverse the directory.
	if err := errors.Join(os.Chmod(b.dir, 0o711), os.MkdirAll(b.out, 0o755), b.build(ctx)); err != nil {
		return err
	}
	if b.release != "" {
		if b.released, err = harness.BuildRelease(b.release); err != nil {
			return fmt.Errorf("build release %s: %w; -release= runs without it", b.release, err)
		}
	}
	b.perf = canCountInstructions(ctx)
	if b.db, err = startDatabase(ctx, filepath.Join(b.dir, "pg"), b.options); err != nil {
		return fmt.Errorf("start PostgreSQL: %w", err)
	}
	b.cleanups = append(b.cleanups, b.db.close)
	if b.kafka, err = startBroker(ctx, b.embedded); err != nil {
		return fmt.Errorf("start Kafka: %w", err)
	}
	b.cleanups = append(b.cleanups, b.kafka.close)
	b.startRegistry()
	if b.debezium {
		if err := b.startPeers(ctx); err != nil {
			return fmt.Errorf("start Debezium: %w", err)
		}
	}
	return nil
}

// build builds walrelay as it is released, unless -binary names one.
func (b *bench) build(ctx context.Context) error {
	if b.binary != "" {
		return nil
	}
	b.binary = filepath.Join(b.dir, "walrelay")
	b.logf("building walrelay")
	cmd := exec.CommandContext(ctx, "go", "build", "-trimpath", "-tags=grpcnotrace", "-o", b.binary,
		"github.com/walrelay/walrelay/cmd/walrelay")
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("build walrelay: %w: %s", err, out)
	}
	return nil
}

// record adds one run's values to the current workload.
func (b *bench) record(variant, subject string, v values) {
	b.logf("%s, %s, %s: %s", b.workload, variant, subject, v)
	b.report.add(b.workload, variant, subject, v)
}

func (b *bench) logf(format string, args ...any) {
	fmt.Fprintln(b.progress, time.Now().Format(time.TimeOnly), fmt.Sprintf(format, args...))
}
