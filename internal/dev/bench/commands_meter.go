package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// step is what one command has cost.
type step struct {
	name      string
	values    values
	costliest string // statements, one per line
}

func (s step) cpu() float64 { return s.values[cpuSeconds] + s.values[databaseCPU] }

// statementsSQL returns the number of statements since the last reset, and the costliest ones. It leaves out those of
// the benchmark itself.
const statementsSQL = `
WITH ran AS (SELECT calls, total_exec_time + total_plan_time AS ms, query FROM meter.pg_stat_statements
              WHERE userid <> current_user::regrole)
SELECT (SELECT coalesce(sum(calls), 0) FROM ran),
       coalesce(string_agg(format(E'%8s calls %8s ms  %s\n', calls, round(ms),
         left(regexp_replace(query, '\s+', ' ', 'g'), 200)), '' ORDER BY ms DESC), '')
  FROM ((SELECT * FROM ran ORDER BY ms DESC LIMIT 5) UNION (SELECT * FROM ran ORDER BY calls DESC LIMIT 5)) top`

// measure adds a step with what f has used, and what PostgreSQL and the running connector have used meanwhile.
func (t *tour) measure(ctx context.Context, name string, f func() (usage, error)) error {
	if err := errors.Join(t.kafka.settle(ctx), t.db.exec(ctx, `SELECT meter.pg_stat_statements_reset()`)); err != nil {
		return err
	}
	serverBefore, connectorBefore, began := t.db.cpu(), cpuOf(t.connector), time.Now()
	u, err := f()
	if err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	s := step{name: name, values: values{
		seconds: time.Since(began).Seconds(), cpuSeconds: (u.cpu + cpuOf(t.connector) - connectorBefore).Seconds(),
		databaseCPU: (t.db.cpu() - serverBefore).Seconds(), peakMiB: mebibytes(u.peakBytes),
	}}
	var count float64
	if err := t.db.conn.QueryRow(ctx, statementsSQL).Scan(&count, &s.costliest); err != nil {
		return fmt.Errorf("count the statements: %w", err)
	}
	s.values[statementCount] = count
	t.logf("%s, %s: %s", t.name, name, s.values)
	t.steps = append(t.steps, s)
	return nil
}

// cpu returns the time of all the server's processes, also of those that have exited. It is 0 without /proc.
func (db *database) cpu() time.Duration {
	pid, _, _ := strings.Cut(readText(filepath.Join(db.server.DataDir(), "postmaster.pid")), "\n")
	children := func() []string { return strings.Fields(readText("/proc/" + pid + "/task/" + pid + "/children")) }
	for {
		before := children()
		sum := cpuIn("/proc/"+pid) + timesIn("/proc/"+pid, exitedChildrenTimes)
		for _, child := range before {
			sum += cpuIn("/proc/" + child)
		}
		if slices.Equal(before, children()) { // otherwise the time of one that has exited may be missing
			return sum
		}
	}
}

// readText returns "" for a file that cannot be read.
func readText(path string) string {
	text, err := os.ReadFile(path)
	if err != nil {
		return ""
	}
	return string(text)
}
