package outbox

import "testing"

func TestADeleteSearchesOnlyTheKeyOfItsPartition(t *testing.T) {
	s := newStand(t, `CREATE TABLE outbox (id bigserial, event_id uuid DEFAULT gen_random_uuid(),
  created_at timestamptz DEFAULT now(), PRIMARY KEY (id, created_at)) PARTITION BY RANGE (created_at);
CREATE TABLE past PARTITION OF outbox FOR VALUES FROM (MINVALUE) TO ('2020-01-01');
CREATE TABLE present PARTITION OF outbox FOR VALUES FROM ('2020-01-01') TO (MAXVALUE);
CREATE INDEX ON outbox (created_at);
INSERT INTO outbox SELECT FROM generate_series(1, 3000); DELETE FROM outbox WHERE id < 3000`)
	s.Exec("VACUUM ANALYZE outbox") // the statistics of a normal day: one row in flight
	s.Exec("INSERT INTO outbox SELECT FROM generate_series(1, 8000)")
	table := byPublishedAt(s, Delete)
	table.Order.Primary = []string{"id", "created_at"}
	target, conn := s.target(table), s.connect()
	var ids, times, events []string
	err := s.connect().QueryRow(t.Context(), `SELECT array_agg(id::text), array_agg(created_at::text),
  array_agg(event_id::text) FROM outbox WHERE id > 10900`).Scan(&ids, &times, &events)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := conn.Exec(t.Context(), "BEGIN; "+target.plannerSettings()); err != nil {
		t.Fatal(err)
	}
	if _, err := conn.Exec(t.Context(), target.sql, ids, times, events); err != nil {
		t.Fatal(err)
	}
	var deleted, searches, read int
	err = conn.QueryRow(t.Context(), `SELECT sum(n_tup_del), sum(idx_scan), sum(seq_tup_read + idx_tup_fetch)
  FROM pg_stat_xact_user_tables`).Scan(&deleted, &searches, &read)
	if err != nil || deleted != 100 || searches > 110 || read > 110 {
		t.Errorf("%d deletes took %d searches, which read %d rows (%v); want about 100 of each", deleted, searches, read, err)
	}
}
