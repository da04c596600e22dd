package e2e

import "testing"

// No poll sees these tables before their rewrite, and no snapshot corrects their topics.
//
//test:extended
func TestARewriteBeforeTheFirstPollIsReportedWithoutSnapshots(t *testing.T) {
	t.Parallel()
	c := newScenario(t).set(yamlMap{
		"source":   yamlMap{"publication-mode": "existing", "publication": "own"},
		"snapshot": yamlMap{"mode": "never"},
	})
	c.pg.Exec("CREATE TABLE t (id int PRIMARY KEY)")
	c.pg.Exec("CREATE PUBLICATION own FOR ALL TABLES WITH (publish_via_partition_root)")
	c.catchUp()
	for _, transaction := range []string{
		"CREATE TABLE stale (id int PRIMARY KEY, v text); INSERT INTO stale VALUES (1, 'a')",
		"ALTER TABLE stale ALTER v TYPE text USING v || 'x'",

		"CREATE TABLE tree (id int PRIMARY KEY, v text) PARTITION BY LIST (id); CREATE TABLE leaf PARTITION OF tree DEFAULT",
		"INSERT INTO tree VALUES (1, 'a')",
		"ALTER TABLE tree ALTER v TYPE text USING v || 'x'",

		"CREATE TABLE filled_later (id int PRIMARY KEY, v text)",
		"ALTER TABLE filled_later ALTER v TYPE text USING v || 'x'",
		"INSERT INTO filled_later VALUES (1, 'a')",

		"CREATE TABLE vacuumed (id int PRIMARY KEY); INSERT INTO vacuumed VALUES (1)",
		"TRUNCATE vacuumed; INSERT INTO vacuumed VALUES (2)",
		"VACUUM FULL vacuumed",

		"CREATE TABLE widened (id int PRIMARY KEY)",
		"VACUUM FULL widened",
		"INSERT INTO widened VALUES (1)",
		"ALTER TABLE widened ADD v text",
	} {
		c.pg.Exec(transaction)
	}
	c.catchUp()
	members := c.checkpoint().Members
	for table, stale := range map[string]bool{
		"stale": true, "tree": true, "filled_later": false, "vacuumed": false, "widened": false,
	} {
		if marks := members["public."+table].Marks; (len(marks) > 0) != stale {
			t.Errorf("%s has the marks %v", table, marks)
		}
	}
	c.expectOutput("snapshot --replace --table public.stale --table public.tree", 0)
	c.catchUp()
	c.expectOutput("verify", 0)
}
