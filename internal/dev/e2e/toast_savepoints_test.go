package e2e

import (
	"context"
	"fmt"
	"sync"
	"testing"

	"github.com/walrelay/walrelay/internal/dev/harness"
)

func TestSteadyUpdatesInSavepointsGetTheirValuesAndLetAReadEnd(t *testing.T) {
	t.Parallel()
	const rows = 1000
	c := newScenario(t).set(yamlMap{
		"source": yamlMap{"toast-memory": 0}, "snapshot": yamlMap{"mode": "initial"},
		"admin": yamlMap{"listen": "127.0.0.1:0"},
	})
	c.pg.Exec(fmt.Sprintf(`CREATE TABLE t (id int PRIMARY KEY, n int, doc text);
		ALTER TABLE t ALTER doc SET STORAGE EXTERNAL;
		INSERT INTO t SELECT i, 0, repeat('x', 2100) FROM generate_series(1, %d) i`, rows))
	conn := c.session()
	c.exec(conn, "SET synchronous_commit = on")
	writing, stop := context.WithCancel(t.Context())
	var writer sync.WaitGroup
	defer writer.Wait()
	defer stop()
	writer.Go(func() {
		for n := 0; writing.Err() == nil; n++ {
			_, err := conn.Exec(t.Context(), fmt.Sprintf(`BEGIN; SELECT pg_sleep(0.005);
				SAVEPOINT s; UPDATE t SET n = n + 1 WHERE id = %d; RELEASE s; COMMIT`, 1+n%rows))
			if err != nil {
				t.Error(err)
				return
			}
		}
	})
	c.start()
	harness.WaitFor(t, "100 values from the table", longTimeout, func() (bool, error) {
		return c.metric("walrelay_toast_values_total", `outcome="table"`) >= 100, nil
	})
}
