package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/internal/relay"
)

// The limits leave room for a busy machine. One allocation or wake-up for each row exceeds them.
const (
	maxAllocationsPerRow   = 0.9
	maxSyscallsPer1000Rows = 250
	costRows               = 100_000
)

func TestARowCostsNoAllocationAndNoSystemCall(t *testing.T) {
	t.Setenv(relay.SpeedupEnv, "1")                // faster polls would add to the counts
	sockets, err := os.MkdirTemp("/tmp", "socket") // a socket needs a short path
	if err == nil {
		t.Cleanup(func() { os.RemoveAll(sockets) })
		err = os.Chmod(sockets, 0o777) // PostgreSQL may run as another user
	}
	if err != nil {
		t.Fatal(err)
	}
	pg := harness.Postgres(t, harness.Dedicated(), harness.Setting("ssl", "on"), harness.Setting("unix_socket_directories", sockets))
	for network, dsn := range map[string]string{
		"tcp": pg.DSN(), "unix": pg.DSN() + "&host=" + sockets,
		"tls": strings.Replace(pg.DSN(), "sslmode=disable", "sslmode=require", 1),
	} {
		t.Run(network, func(t *testing.T) {
			b, table := newFixtureOn(t, pg, harness.Kafka(t)), network
			b.disableAudit()
			pg.Exec(`CREATE TABLE ` + table + ` (id int PRIMARY KEY, at timestamptz DEFAULT now(),
				amount numeric DEFAULT 12.5, payload jsonb DEFAULT '{"city": "Berlin", "items": [1, 2, 3]}')`)
			b.set("source.dsn", dsn)
			b.set("source.tables", []string{"public." + table})
			p := b.stream()
			pg.WaitValue(network, `SELECT max(CASE WHEN ssl THEN 'tls' WHEN client_port = -1 THEN 'unix' ELSE 'tcp' END)
				FROM pg_stat_replication JOIN pg_stat_ssl USING (pid)`)

			const mallocs = "go_memstats_mallocs_total"
			allocations, syscalls := p.Admin().Metrics()[mallocs], countSyscalls(t, p.PID())
			pg.Exec(fmt.Sprintf(`INSERT INTO %s SELECT generate_series(1, %d)`, table, costRows))
			b.kafka.WaitCommitted(t, b.topic(table), costRows)
			syscalls = (countSyscalls(t, p.PID()) - syscalls) * 1000 / costRows
			allocations = (p.Admin().Metrics()[mallocs] - allocations) / costRows

			t.Logf("%.2f allocations per row, %d system calls per 1000 rows", allocations, syscalls)
			if allocations <= 0 || allocations > maxAllocationsPerRow || syscalls <= 0 || syscalls > maxSyscallsPer1000Rows {
				t.Errorf("want more than 0, and at most %v and %d", maxAllocationsPerRow, maxSyscallsPer1000Rows)
			}
			b.stop(p)
			pg.WaitValue("0", `SELECT count(*) FROM pg_stat_replication`)
			b.wantIDs(table, idRange(1, costRows))
		})
	}
}

// countSyscalls adds up the calls of read(2) and write(2), and all other calls that blocked. Linux counts only those. A
// tracer would see all, but it slows the process so much that messages accumulate whatever the code does.
func countSyscalls(t *testing.T, pid int) (sum int) {
	t.Helper()
	files, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/status", pid))
	if err != nil {
		t.Fatal(err)
	}
	counter := regexp.MustCompile(`(?m)^(?:syscr|syscw|voluntary_ctxt_switches):\s*(\d+)`)
	for _, file := range append(files, fmt.Sprintf("/proc/%d/io", pid)) {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, match := range counter.FindAllSubmatch(text, -1) {
			n, _ := strconv.Atoi(string(match[1])) // only digits
			sum += n
		}
	}
	return sum
}
