package pastwal

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/replication"
)

func TestTwoReadersHandTheirPositionOn(t *testing.T) {
	const rows = 300
	t.Setenv(CatchUpTestEnv, fmt.Sprint(pageBoundary))
	pg := harness.Postgres(t, harness.Dedicated())
	pg.Exec(`CREATE ROLE reader LOGIN REPLICATION PASSWORD 'p'; ALTER ROLE reader SET temp_file_limit = '1MB';
CREATE TABLE t (v text); CREATE TABLE unpublished (LIKE t); CREATE PUBLICATION p FOR TABLE t`)
	from, err := checkpoint.ParseLSN(pg.Value(`SELECT lsn FROM pg_create_logical_replication_slot('s', 'pgoutput')`))
	must(t, err)
	// Some ranges in the middle have no change, and so do the last ones.
	pg.Exec(fmt.Sprintf(`DO $$ BEGIN SET synchronous_commit = on; FOR i IN 1..%d LOOP
INSERT INTO t VALUES (repeat('x', 1000) || ' ' || i); COMMIT;
IF i %% 150 = 0 THEN INSERT INTO unpublished SELECT repeat('x', 1000) FROM generate_series(1, 200); END IF;
END LOOP; END $$`, rows))
	server, err := replication.NewConnector(pg.DSN(), "test")(t.Context())
	must(t, err)
	defer server.Close(t.Context())
	source := Source{Server: server, Slot: "s", Publications: []string{"p"}, Config: func() (*pgconn.Config, error) {
		cfg, err := replication.WalsenderConfig(pg.DSN(), "test")
		if err == nil {
			cfg.User, cfg.Password = "reader", "p"
		}
		return cfg, err
	}}
	for _, step := range []struct{ sql, log string }{
		{`ALTER ROLE reader CONNECTION LIMIT 1`, `"readers":1`},
		{`ALTER ROLE reader CONNECTION LIMIT 2`, `"readers":2`},
		{`INSERT INTO t VALUES (repeat('x', 8 << 20))`, "temp_file_limit"}, // only the last range fails
	} {
		pg.Exec(`SET synchronous_commit = on; ` + step.sql)
		var log strings.Builder
		got := 0
		err := NewCatchUp(2, zerolog.New(&log)).pass(t.Context(), source, from, func(_ checkpoint.LSN, msg []byte) error {
			if len(msg) == 0 || msg[0] != 'I' {
				return nil
			}
			if got++; !strings.HasSuffix(string(msg), fmt.Sprint(" ", got)) {
				return fmt.Errorf("row %d ends with %q", got, msg[len(msg)-5:])
			}
			return nil
		})
		if !errors.Is(err, ErrPassEnded) || got != rows || !strings.Contains(log.String(), step.log) {
			t.Errorf("%s: %d rows, error %v, log %s", step.sql, got, err, log.String())
		}
		pg.WaitValue("0", `SELECT count(*) FROM pg_stat_activity WHERE usename = 'reader'`)
		pg.WaitValue("1", `SELECT count(*) FROM pg_replication_slots`)
	}
}
