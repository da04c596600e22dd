package e2e

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/walrelay/walrelay/internal/dev/cdctest"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

// snapshotDuration is how long faults are injected, unless -duration is longer.
const snapshotDuration = 8 * time.Second

// startFilledRun makes tables with rows. The connector is started by the test.
func startFilledRun(t *testing.T, seed uint64, fill int, options ...harness.PGOption) *run {
	t.Helper()
	rng := rand.New(rand.NewPCG(seed, 0x736e6170))
	snapshot := fmt.Sprintf("snapshot: {chunk-rows: %d, readers: %d}", 20+rng.IntN(60), 1+rng.IntN(3))
	s := newProcessEnvironment(t, snapshot, append(options, harness.Setting("max_prepared_transactions", "20"))...)
	t.Log(snapshot)
	r := &run{t: t, env: s, workload: &cdctest.Workload{DSN: s.DSN(), Seed: seed, BigRows: 300, Fill: fill}}
	r.workload.Burst = workloadBurst
	if err := r.workload.Setup(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := shortenSenderTimeout(t.Context(), s.DSN()); err != nil {
		t.Fatal(err)
	}
	return r
}

// firstStart starts the connector for the first time, while the workload runs.
func (r *run) firstStart(ctx context.Context) error {
	if err := r.restart(ctx); err != nil {
		return err
	}
	r.workload.SlotSeen()
	return nil
}

// injectFaults injects faults until ctx is done.
func (r *run) injectFaults(ctx context.Context, seed uint64, faults []cdctest.Fault) error {
	n := &cdctest.Nemesis{Seed: seed, Faults: faults, MinGap: 100 * time.Millisecond, MaxGap: 1500 * time.Millisecond, Log: r.t.Logf}
	done, err := n.Run(ctx, 0)
	if err == nil && len(done) == 0 {
		return errors.New("the nemesis did nothing")
	}
	return err
}

// Tables of every kind are read under random writes, which begin before the slot exists. The connector and its
// connections fail at random. Each row must be sent once with its value at that time, and the topics must match the
// tables.
//
//test:real-kafka
//test:quick
func TestSnapshotsAreExactBesideRandomWritesThroughEveryFault(t *testing.T) {
	t.Parallel()
	seed := drawSeed(t)
	r := startFilledRun(t, seed, 600)
	s := r.env.(*processEnvironment)
	faults := slices.Concat(r.faults(), s.Faults(), s.snapshotFaults(r))
	truth := r.underLoad(func(ctx context.Context) error {
		if err := r.firstStart(ctx); err != nil {
			return err
		}
		ctx, cancel := context.WithTimeout(ctx, max(snapshotDuration, explicitDuration())) // excludes the start
		defer cancel()
		return r.injectFaults(ctx, seed, faults)
	})
	log := r.finish(truth)
	r.checkReads(log, truth)
	r.checkNoRedelivery(log)
}

// explicitDuration returns -duration if it was set, and otherwise 0.
func explicitDuration() (d time.Duration) {
	flag.Visit(func(f *flag.Flag) {
		if f.Name == "duration" {
			d = *durationFlag
		}
	})
	return d
}

// TestSnapshotsSurviveServersThatLoseCommits crashes the server while unflushed rows are read. The rows that a
// chunk saw are lost, and none of them may be in Kafka.
//
//test:extended
func TestSnapshotsSurviveServersThatLoseCommits(t *testing.T) {
	t.Parallel()
	seed := drawSeed(t)
	r := startFilledRun(t, seed, 400, harness.Dedicated(), harness.Setting("wal_writer_delay", "10s"))
	r.workload.Crashes = true
	s := r.env.(*processEnvironment)
	crash := cdctest.Fault{Name: "crash", Weight: 3, Do: func(ctx context.Context, _ *rand.Rand) (string, error) {
		if err := r.alive(); err != nil {
			return "", err
		}
		if err := s.pg.Server.Quit(); err != nil {
			return "", err
		}
		return "crashed the server", s.pg.Server.Restart(ctx, nil)
	}}
	kill := r.faults()[0]
	truth := r.underLoad(func(ctx context.Context) error {
		if err := r.firstStart(ctx); err != nil {
			return err
		}
		ctx, cancel := context.WithTimeout(ctx, max(2*snapshotDuration, explicitDuration()))
		defer cancel()
		return r.injectFaults(ctx, seed, []cdctest.Fault{crash, kill, s.requestSnapshot(r)})
	})
	log := r.finish(truth)
	r.checkReads(log, truth)
	r.checkNoRedelivery(log)
}

// snapshotFaults returns faults caused by the database, and requests for re-reads.
func (s *processEnvironment) snapshotFaults(r *run) []cdctest.Fault {
	return []cdctest.Fault{
		{Name: "terminate backends", Weight: 2, Do: func(context.Context, *rand.Rand) (string, error) {
			rows, err := s.pg.TryQuery(`SELECT count(pg_terminate_backend(pid)) FROM pg_stat_activity
				WHERE datname = current_database() AND application_name LIKE 'walrelay%'`)
			if err != nil {
				return "", err
			}
			return fmt.Sprintf("terminated %s backends", rows[0][0]), nil
		}},
		s.requestSnapshot(r),
	}
}

// requestSnapshot requests another snapshot of a table.
func (s *processEnvironment) requestSnapshot(r *run) cdctest.Fault {
	return cdctest.Fault{Name: "ask", Weight: 3, Do: func(ctx context.Context, rng *rand.Rand) (string, error) {
		tables := []string{"items", "notes", "lines", "docs", "ledger", "tokens", "parts", "accounts"}
		table := "public." + tables[rng.IntN(len(tables))]
		args := []string{"snapshot", "-c", s.config, "--table", table}
		if rng.IntN(3) == 0 {
			args = append(args, "--replace")
		}
		// Record the request first, because the connector may act on it at once.
		r.workload.Asked(table)
		ctx, cancel := context.WithTimeout(ctx, patience)
		defer cancel()
		for {
			out, err := exec.CommandContext(ctx, s.binary, args...).CombinedOutput()
			switch {
			case err == nil:
				return strings.Join(args[3:], " "), nil
			case ctx.Err() == nil && bytes.Contains(out, []byte("the connector has not run yet")): // no checkpoint yet
			default:
				return "", fmt.Errorf("%s: %w: %s", strings.Join(args, " "), err, out)
			}
		}
	}}
}

// checkReads checks that a snapshot actually took place.
func (r *run) checkReads(log *cdctest.Log, truth *cdctest.Truth) {
	r.t.Helper()
	reads := map[string]int{}
	events := 0
	for i := range log.Records {
		rec := &log.Records[i]
		position, err := rec.Position()
		switch {
		case err != nil || !position.Snapshot:
		case rec.Headers["id"] != "":
			events++
		default:
			reads[rec.Topic]++
		}
	}
	r.t.Logf("%d events of the backlog, rows read %v, asked for again %v", events, reads, truth.Passes)
	for _, table := range []string{"items", "notes", "lines", "docs", "ledger", "tokens", "parts", "heap", "accounts", "savings"} {
		if reads["shop.public."+table] == 0 {
			r.t.Errorf("no row of %s was read", table)
		}
	}
}
