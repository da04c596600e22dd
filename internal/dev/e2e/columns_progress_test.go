package e2e

import "testing"

func TestAMaskInAnotherTableDoesNotRestartASnapshot(t *testing.T) {
	t.Parallel()
	const rows = 300
	c := newScenario(t).set(yamlMap{
		"source": yamlMap{
			"publication-mode": "existing", "publication": "own",
			"columns": yamlMap{"public.users": yamlMap{"mask": yamlMap{"code": "sha256"}}},
		},
		"snapshot": yamlMap{"mode": "initial", "chunk-rows": 5, "max-rate": 5},
	})
	c.pg.Exec(`CREATE TABLE users (id int PRIMARY KEY, code text); CREATE TABLE items (code int PRIMARY KEY);
		CREATE PUBLICATION own FOR TABLE users, items`)
	c.pg.Exec("INSERT INTO items SELECT generate_series(1, $1::int)", rows)
	topic := c.name + ".public.items"
	c.startUnsettled(readIsInterrupted)
	c.kafka.WaitCommitted(t, topic, 1)
	c.stop()
	if n := len(c.kafka.Committed(t, topic)); n == rows {
		t.Fatal("the snapshot was not interrupted")
	}
	c.set(yamlMap{"snapshot": yamlMap{"max-rate": 0}})
	c.catchUp()
	if n := len(c.kafka.Committed(t, topic)); n != rows {
		t.Errorf("%d records for %d rows", n, rows)
	}
}
