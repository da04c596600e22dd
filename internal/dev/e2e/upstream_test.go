//go:build upstream

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walrelay/walrelay/internal/dev/harness"
)

// These faults of PostgreSQL are why transactions with savepoints are not streamed. A failure here is good news: name
// the release in replication/DESIGN.md.
func TestUpstreamStillHasItsStreamingFaults(t *testing.T) {
	t.Parallel()
	harness.EachMajor(t, func(t *testing.T, major int) {
		for _, script := range []string{"no-stream-abort.sh", "stale-snapshot.sh", "silent-job.sh"} {
			pg := harness.Postgres(t, harness.Major(major), harness.Dedicated())
			cfg, err := pgconn.ParseConfig(pg.DSN())
			if err != nil {
				t.Fatal(err)
			}
			cmd := exec.CommandContext(t.Context(), "../../../replication/testdata/upstream/"+script)
			cmd.Env = append(os.Environ(), "PGHOST="+cfg.Host, fmt.Sprint("PGPORT=", cfg.Port), "PGUSER="+cfg.User,
				"PGPASSWORD="+cfg.Password, "PGDATABASE="+cfg.Database)
			var stderr strings.Builder
			cmd.Stderr = &stderr
			if out, err := cmd.Output(); err != nil || !strings.HasSuffix(string(out), "\npresent\n") {
				t.Errorf("%s on %s: error %v\n%s%s", script, pg.Value("SHOW server_version"), err, out, stderr.String())
			}
		}
	})
}
