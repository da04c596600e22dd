package outbox

import (
	"encoding/json"
	"fmt"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

// Each table has the statistics of a normal day, with one row in flight, and then the backlog of an outage. Its other
// indexes look as good as the key's.
func TestARowIsFoundThroughItsKeyWhateverTheStatisticsSay(t *testing.T) {
	const byTime = ` PARTITION BY RANGE (created_at);
CREATE TABLE past PARTITION OF outbox FOR VALUES FROM (MINVALUE) TO ('2020-01-01');
CREATE TABLE present PARTITION OF outbox FOR VALUES FROM ('2020-01-01') TO (MAXVALUE)`
	byHash := func(column string) string {
		sql := " PARTITION BY HASH (" + column + ")"
		for i := range 16 {
			sql += fmt.Sprintf("; CREATE TABLE part%d PARTITION OF outbox FOR VALUES WITH (MODULUS 16, REMAINDER %[1]d)", i)
		}
		return sql
	}
	for name, tt := range map[string]struct{ key, partitions string }{
		"an id":                    {"id", ""},
		"a tenant and an id":       {"tenant, id", ""},
		"a tenant and a uuid":      {"tenant, event_id", ""},
		"an id and a time":         {"id, created_at", byTime},
		"a time and an id":         {"created_at, id", byTime},
		"an account and a time":    {"account, created_at", byTime},
		"three columns":            {"tenant, created_at, id", byTime},
		"partitions by the tenant": {"tenant, id", byHash("tenant")},
		"partitions by the id":     {"tenant, id", byHash("id")},
	} {
		t.Run(name, func(t *testing.T) {
			s := newStand(t, `CREATE TABLE outbox (id bigserial, event_id uuid DEFAULT gen_random_uuid(),
  account int GENERATED ALWAYS AS IDENTITY, tenant int DEFAULT floor(random() * 3), created_at timestamptz DEFAULT now(),
  published_at timestamptz, PRIMARY KEY (`+tt.key+`))`+tt.partitions+`;
CREATE INDEX ON outbox (created_at); CREATE INDEX ON outbox (tenant, created_at); CREATE INDEX ON outbox (published_at, id);
CREATE INDEX ON outbox (created_at) WHERE published_at IS NULL;
INSERT INTO outbox SELECT FROM generate_series(1, 1000); DELETE FROM outbox WHERE id < 1000`)
			s.Exec("VACUUM ANALYZE outbox")
			s.Exec("INSERT INTO outbox SELECT FROM generate_series(1, 8000)")
			for _, after := range []string{connector.AfterMark, connector.AfterDelete} {
				for _, plans := range []string{"force_custom_plan", "force_generic_plan"} {
					var j Job
					j.Reset(s.target(byPublishedAt(s, after)))
					s.add(&j, "id > 8900")
					// A row takes about 4 buffers to find, and 15 more to mark with five indexes.
					if changed, read, buffers := s.measure(&j, plans); changed != 100 || read > 250 || buffers > 3000 {
						t.Errorf("%s with %s: %d rows changed, %d rows and %d buffers read; want 100, at most 250 and 3000",
							after, plans, changed, read, buffers)
					}
				}
			}
		})
	}
}

// measure runs a job's statement with the marker's settings, and rolls it back.
func (s *stand) measure(j *Job, plans string) (changed, read, buffers int) {
	s.t.Helper()
	for i := range j.Len() {
		j.SetDone(i)
	}
	ctx, conn := s.t.Context(), s.connect()
	defer func() { _ = conn.Close(ctx) }()
	_, err := conn.Exec(ctx, "BEGIN; SET jit = off; SET plan_cache_mode = "+plans+"; "+j.Target.plannerSettings()+
		"; PREPARE work AS "+j.Target.placeSQL)
	if err != nil {
		s.t.Fatal(err)
	}
	arguments := ""
	for _, array := range j.parameters() {
		arguments += ", '" + string(array) + "'"
	}
	var text []byte
	explain := "EXPLAIN (ANALYZE, BUFFERS, FORMAT JSON) EXECUTE work(" + arguments[2:] + ")"
	if err := conn.QueryRow(ctx, explain, pgx.QueryExecModeSimpleProtocol).Scan(&text); err != nil {
		s.t.Fatal(err)
	}
	var explained []struct {
		Plan struct {
			Hit  int `json:"Shared Hit Blocks"`
			Read int `json:"Shared Read Blocks"`
		}
	}
	if err := json.Unmarshal(text, &explained); err != nil {
		s.t.Fatal(err)
	}
	err = conn.QueryRow(ctx, `SELECT sum(n_tup_del + n_tup_upd), sum(seq_tup_read + idx_tup_fetch)
  FROM pg_stat_xact_user_tables`).Scan(&changed, &read)
	if _, rollbackErr := conn.Exec(ctx, "ROLLBACK"); err != nil || rollbackErr != nil {
		s.t.Fatal(err, rollbackErr)
	}
	return changed, read, explained[0].Plan.Hit + explained[0].Plan.Read
}

// The row has another ctid once the application commits.
func TestARowThatIsUpdatedDuringItsMarkIsMarked(t *testing.T) {
	for _, after := range []string{connector.AfterMark, connector.AfterDelete} {
		t.Run(after, func(t *testing.T) {
			s := newStand(t, schema)
			var j Job
			j.Reset(s.target(byPublishedAt(s, after)))
			j.LockWait = harness.DefaultTimeout
			s.add(&j, "true")
			s.do(&Job{Target: j.Target}) // it has no rows, and connects
			app := s.connect()
			if _, err := app.Exec(t.Context(), "BEGIN; UPDATE outbox SET n = 1 WHERE id = 5"); err != nil {
				t.Fatal(err)
			}
			s.Do(&j)
			s.WaitValue("t", "SELECT count(*) > 0 FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'")
			if _, err := app.Exec(t.Context(), "COMMIT"); err != nil {
				t.Fatal(err)
			}
			s.must(<-s.Done())
			if got := s.Value("SELECT count(*) FROM outbox WHERE published_at IS NULL"); got != "0" || j.foundNone {
				t.Errorf("%s rows are pending, and none was found: %t", got, j.foundNone)
			}
		})
	}
}
