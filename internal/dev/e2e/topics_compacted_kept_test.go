package e2e

import "testing"

//test:extended
func TestCompactingATopicDeletesNoKeptRow(t *testing.T) {
	t.Parallel()
	keep := yamlMap{"dropped-partitions": yamlMap{"public.t": "keep"}}
	existing := yamlMap{"publication-mode": "existing", "publication": "p", "tables": []string{"public.t"}}
	for name, way := range map[string]struct {
		source yamlMap
		sql    string
		asks   bool
	}{
		"kept partition":     {keep, "DROP TABLE t1", false},
		"dropped partition":  {yamlMap{}, "DROP TABLE t1", false},
		"unpublished delete": {existing, "DELETE FROM t1", false},
		"old truncate":       {keep, "TRUNCATE t; INSERT INTO t VALUES (1), (2); DROP TABLE t1", true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newOldRecords(t, `CREATE TABLE t (id int PRIMARY KEY) PARTITION BY LIST (id);
				CREATE TABLE t1 PARTITION OF t FOR VALUES IN (1); CREATE TABLE t2 PARTITION OF t DEFAULT;
				INSERT INTO t VALUES (1), (2), (3);
				CREATE PUBLICATION p FOR TABLE t WITH (publish = 'insert, update', publish_via_partition_root)`)
			c.set(yamlMap{"source": way.source}).disableCompaction()
			c.catchUp()
			c.pg.Exec(way.sql)
			c.catchUp()
			c.alterTopic(c.name+".public.t", "cleanup.policy", "compact")
			c.catchUp()
			c.waitFilled("public.t")
			c.expectRecordsWith("public.t", `"op":"d"`, 0)
			expectSays(c, "status", "wait for approval", way.asks)
			if way.asks {
				c.expectOutput("snapshot --table t --approve", 0)
				c.catchUp()
				c.expectOutput("verify", 0)
				expectSays(c, "status", "wait for approval", false)
			}
		})
	}
}

//test:extended
func TestATableWithoutSnapshotsMovesToSet2ByApproval(t *testing.T) {
	t.Parallel()
	c := newAgedTopics(t, (*scenario).catchUp)
	c.set(yamlMap{"snapshot": yamlMap{"mode": "never"}}).compactAgedTopics()
	c.catchUp()
	expectSays(c, "status", "--replace", false)
	expectSays(c, "status", "--approve", true)
	c.expectRecordsWith("public.emptied", `"op":"r"`, 3)
	c.expectOutput("snapshot --table aged --table emptied --approve", 0)
	c.catchUp()
	c.expectRecordsWith("public.aged", `"op":"r"`, 3)
	c.expectOutput("verify", 0)
}

//test:extended
func TestATopicThatWasCompactedInSet1GetsItsLargeValues(t *testing.T) {
	t.Parallel()
	c := newOldRecords(t, "CREATE TABLE t (id int PRIMARY KEY, v int, body text);"+
		"INSERT INTO t SELECT generate_series(1, 9), 0, "+largeNote)
	c.set(yamlMap{"topics": yamlMap{"config": yamlMap{"cleanup.policy": "compact"}}})
	withSet1 := catchUpWith(release0110)
	withSet1(c)
	c.pg.Exec("UPDATE t SET v = 1 WHERE id = 1")
	withSet1(c)
	c.catchUp()
	c.expectOutput("verify", 0)
	c.expectRecordsWith("public.t", `"op":"r"`, 10)
	c.catchUpWithoutWork()
}

//test:extended
func TestARepairOfLargeValuesDeletesNoKeptRow(t *testing.T) {
	t.Parallel()
	c := newOldRecords(t, `CREATE TABLE t (id int PRIMARY KEY, v int, body text) PARTITION BY LIST (id);
		CREATE TABLE t1 PARTITION OF t FOR VALUES IN (1); CREATE TABLE t2 PARTITION OF t DEFAULT;
		INSERT INTO t SELECT generate_series(1, 9), 0, `+largeNote)
	c.set(yamlMap{"topics": yamlMap{"config": yamlMap{"cleanup.policy": "compact"}}})
	withSet1 := catchUpWith(release0110)
	withSet1(c)
	c.pg.Exec("DROP TABLE t1; UPDATE t SET v = 1")
	withSet1(c)
	c.catchUp()
	c.expectRecordsWith("public.t", `"op":"r"`, 17)
	c.expectRecordsWith("public.t", `"op":"d"`, 0)
}
