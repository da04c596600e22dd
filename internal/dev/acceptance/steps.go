package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/config"
	"github.com/walrelay/walrelay/internal/dev/cdctest"
)

const (
	// longestRun is the most time between two kills.
	longestRun = 20 * time.Second
	// gapEvents is how many events are committed while no slot exists.
	gapEvents = 50
	// replayedCommits is few, so that the anchor slot still has them on a server that writes much WAL.
	replayedCommits = 100
)

func (t *trial) runWithKills(ctx context.Context) (text string, err error) {
	err = t.app.writeDuring(ctx, func(ctx context.Context) error {
		text, err = t.killFor(ctx, t.options.duration*2/3)
		return err
	})
	return text, err
}

// killFor starts both connectors, and kills them in turn, each at least once. Both run when it returns.
func (t *trial) killFor(ctx context.Context, d time.Duration) (string, error) {
	jobs, end := []string{events, tables}, time.Now().Add(d)
	for _, job := range jobs {
		if err := t.program.start(job); err != nil {
			return "", err
		}
	}
	kills := 0
	for ; kills < len(jobs) || time.Now().Before(end); kills++ {
		job := jobs[kills%len(jobs)]
		if err := t.awaitDelivery(ctx, job); err != nil {
			return "", err
		}
		if err := pause(ctx, rand.N(max(min(longestRun, d/4), time.Millisecond))); err != nil {
			return "", err
		}
		if err := t.program.requireRunning(); err != nil {
			return "", err
		}
		if err := errors.Join(t.program.stop(job, syscall.SIGKILL), t.program.start(job)); err != nil {
			return "", err
		}
		t.report.note(fmt.Sprintf("killed the connector for %s; %s to go in this step", job, max(time.Until(end), 0).Round(time.Second)))
	}
	return fmt.Sprintf("%d kills with SIGKILL while the application wrote", kills), nil
}

// awaitDelivery waits until a connector's slot moves, so that a kill strikes a connector that delivers.
func (t *trial) awaitDelivery(ctx context.Context, job string) error {
	var first []string
	return t.await(ctx, func(ctx context.Context) error {
		now, err := t.app.query(ctx, `SELECT confirmed_flush_lsn::text FROM pg_replication_slots
WHERE slot_name = $1 AND confirmed_flush_lsn IS NOT NULL`, t.id.slot(job))
		switch {
		case err != nil:
			return err
		case len(first) == 0:
			first = now
		case !slices.Equal(first, now):
			return nil
		}
		return fmt.Errorf("the connector for %s delivers nothing; a long transaction on the server can delay its slot", job)
	})
}

// verify runs while the application writes. It waits for a read or repair that is not finished, but not for a
// difference to go away.
func (t *trial) verify(ctx context.Context) (string, error) {
	return "every topic equals its table, while the application wrote", t.app.writeDuring(ctx, func(ctx context.Context) error {
		var result error
		err := t.await(ctx, func(ctx context.Context) error {
			if _, result = t.program.command(ctx, append([]string{"verify"}, t.program.both()...)...); exitedWith(result, codeRefused) {
				return result
			}
			return nil
		})
		if err != nil {
			return err
		}
		return result
	})
}

// compare waits until the topics have what the tables have. A doubled or leaked record never goes away.
func (t *trial) compare(ctx context.Context) (text string, err error) {
	err = t.await(ctx, func(ctx context.Context) error {
		want, err := t.app.read(ctx)
		if err != nil {
			return err
		}
		records, err := t.readTopics(ctx, t.id.prefix())
		if err != nil {
			return err
		}
		text = fmt.Sprintf("%d events once and in order; %d rows equal; no hidden value in %d records",
			len(want.events), len(want.rows["accounts"])+len(want.rows["entries"]), len(records))
		return judge(t.id, want, records, t.recovered)
	})
	return text, err
}

// readTopics returns the committed records of the tables and events under a prefix.
func (t *trial) readTopics(ctx context.Context, prefix string) ([]cdctest.Record, error) {
	log, err := cdctest.ReadSettled(ctx, regexp.QuoteMeta(prefix)+`(.*\.)?(account|accounts|entries)`, t.target.spec.Kafka.Opts()...)
	if err != nil {
		return nil, fmt.Errorf("read the topics: %w", err)
	}
	return log.Records, nil
}

// replay must follow compare, so that the live topics have all that the WAL has.
func (t *trial) replay(ctx context.Context) (string, error) {
	c, err := config.Load(t.program.file(events), func(name string) (string, bool) {
		if name == dsnVariable {
			return t.target.spec.DSN, true
		}
		return os.LookupEnv(name)
	})
	if err != nil {
		return "", err
	}
	if c.Replay.RetainWAL == 0 || c.Replay.RetainTime == 0 {
		return "", notPossible("init has turned replay off on this server")
	}
	enough, err := t.app.query(ctx, `SELECT (current_setting('max_replication_slots')::int - count(*) >= 2)::text
  FROM pg_replication_slots`)
	if err != nil {
		return "", fmt.Errorf("count the free slots: %w", err)
	}
	if enough[0] != "true" {
		return "", notPossible("a replay needs two free slots beside those of the connectors")
	}
	var counts []string
	for _, job := range []string{events, tables} {
		n, err := t.replayJob(ctx, job)
		if err != nil {
			return "", err
		}
		counts = append(counts, fmt.Sprintf("%d records of %s", n, job))
	}
	return strings.Join(counts, " and ") + " equal the originals", nil
}

func (t *trial) replayJob(ctx context.Context, job string) (n int, err error) {
	live, err := t.readTopics(ctx, t.id.topicPrefix(job)+".")
	if err != nil {
		return 0, err
	}
	from, err := recentCommit(live)
	if err != nil {
		return 0, err
	}
	prefix := t.id.prefix() + "replay-" + job
	if _, err := t.program.command(ctx,
		"replay", "-c", t.program.file(job), "--from-lsn", from.String(), "--topic-prefix", prefix); err != nil {
		return 0, err
	}
	replayed, err := t.readTopics(ctx, prefix+".")
	if err != nil {
		return 0, err
	}
	return judgeReplay(live, replayed, from)
}

// recentCommit returns a commit of the stream's second half. The anchor slot is younger than the first ones.
func recentCommit(records []cdctest.Record) (checkpoint.LSN, error) {
	var commits []checkpoint.LSN
	for _, r := range records {
		p, err := r.Position()
		if err != nil {
			return 0, fmt.Errorf("read %s: %w", r.Where(), err)
		}
		if !p.Snapshot {
			commits = append(commits, p.Commit)
		}
	}
	if commits == nil {
		return 0, errors.New("no record has come from the WAL")
	}
	slices.Sort(commits)
	commits = slices.Compact(commits)
	return commits[max(len(commits)-replayedCommits, len(commits)/2)], nil
}

// recoverSlots loses the trial's slots as a failover does, while the application writes.
func (t *trial) recoverSlots(ctx context.Context) (text string, err error) {
	t.recovered = true
	err = t.app.writeDuring(ctx, func(ctx context.Context) error {
		if err := t.awaitDelivery(ctx, events); err != nil {
			return err
		}
		if err := errors.Join(t.program.stop(events, syscall.SIGKILL), t.program.stop(tables, syscall.SIGKILL)); err != nil {
			return err
		}
		if err := t.await(ctx, t.dropSlots); err != nil {
			return err
		}
		if err := t.await(ctx, t.requireGap); err != nil {
			return err
		}
		if _, err := t.program.command(ctx, append([]string{"recover", "--yes"}, t.program.both()...)...); err != nil {
			return err
		}
		text, err = t.killFor(ctx, t.options.duration/3)
		return err
	})
	return "the slots were dropped and recovered; then " + text, err
}

func (t *trial) requireGap(ctx context.Context) error {
	pending, err := t.app.query(ctx, "SELECT id::text FROM @.trial_outbox WHERE published_at IS NULL")
	if err == nil && len(pending) < gapEvents {
		return fmt.Errorf("the application has written only %d events without a slot", len(pending))
	}
	return err
}
