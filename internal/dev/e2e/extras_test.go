package e2e

import (
	"strconv"
	"strings"
	"testing"
)

func TestVersionsAndContextSurviveKillsInACutTransactionAndAReplay(t *testing.T) {
	t.Parallel()
	c := newScenario(t).set(yamlMap{
		"source": yamlMap{"context-prefix": "ctx"}, "format": yamlMap{"version": true},
		"batch": yamlMap{"max-records": 10}, "topics": yamlMap{"partitions": 1},
	})
	c.pg.Exec("CREATE TABLE t (id int PRIMARY KEY)")
	c.start()
	c.stop()
	from := c.walEnd()
	c.pg.Exec(`BEGIN; SELECT pg_logical_emit_message(true, 'ctx', '{"user":"u-1"}');
		SAVEPOINT s; SELECT pg_logical_emit_message(true, 'ctx', '{"user":"rolled back"}'); ROLLBACK TO s;
		INSERT INTO t SELECT generate_series(1, 200); COMMIT`)
	c.pg.Exec("DELETE FROM t WHERE id = 200")
	for cut := false; !cut; {
		c.startWithKillAt(4)
		c.waitKilled()
		cut = !c.waitCheckpoint(0).Position.Cut.IsZero()
	}
	c.catchUp()
	c.mustReplay("--from-lsn", from.String(), "--topic-prefix", c.name+".again", "--table", "public.t")

	log := c.log()
	live, again := inTopic(log, c.name+".public.t"), inTopic(log, ".again.public.t")
	if len(live) != 202 || len(again) != len(live) {
		t.Fatalf("%d records, and %d replayed; want 202", len(live), len(again))
	}
	var last, lastAgain int64
	for i, r := range live {
		want := "u-1"
		if i >= 200 {
			want = ""
		}
		version, _ := strconv.ParseInt(r.Headers["version"], 10, 64)
		replayed, _ := strconv.ParseInt(again[i].Headers["version"], 10, 64)
		if r.Headers["context.user"] != want || again[i].Headers["context.user"] != want ||
			version <= last || replayed <= lastAgain || replayed > version {
			t.Fatalf("record %d has %v after version %d; replayed, %v after %d", i, r.Headers, last, again[i].Headers, lastAgain)
		}
		last, lastAgain = version, replayed
	}
}

// The server sends both rows 2 and 3 before the message that precedes them in the WAL.
func TestARowBesideASavepointHasItsOwnContext(t *testing.T) {
	t.Parallel()
	c := newScenario(t).set(yamlMap{"source": yamlMap{"context-prefix": "ctx"}, "topics": yamlMap{"partitions": 1}})
	c.pg.Exec("CREATE TABLE t (id int PRIMARY KEY)")
	c.start()
	c.stop()
	from := c.walEnd()
	c.pg.Exec(`BEGIN; SELECT pg_logical_emit_message(true, 'ctx', '{"user":"a"}');
		SAVEPOINT s; INSERT INTO t VALUES (1); RELEASE s;
		SELECT pg_logical_emit_message(true, 'ctx', '{"user":"b"}'); SAVEPOINT s; INSERT INTO t VALUES (2); COMMIT`)
	c.pg.Exec(`BEGIN; SAVEPOINT s; SELECT pg_logical_emit_message(true, 'ctx', '{"user":"c"}'); RELEASE s;
		INSERT INTO t VALUES (3); COMMIT`)
	c.catchUp()
	c.mustReplay("--from-lsn", from.String(), "--topic-prefix", c.name+".again")
	log := c.log()
	for _, topic := range []string{c.name + ".public.t", ".again.public.t"} {
		var users string
		for _, r := range inTopic(log, topic) {
			users += r.Headers["context.user"] + ";"
		}
		if users != "a;b;c;" {
			t.Errorf("the users in %s are %s", topic, users)
		}
	}
}

func TestTrimmedRowsAreNeitherDifferentNorEqual(t *testing.T) {
	t.Parallel()
	c := newScenario(t).set(yamlMap{
		"snapshot": yamlMap{"mode": "initial"}, "topics": yamlMap{"partitions": 1},
	})
	c.pg.Exec(`CREATE TABLE t (id int PRIMARY KEY, v int, body text);
		INSERT INTO t VALUES (1, 0, repeat('x', 2000000)), (2, 0, 'small')`)
	c.catchUp()
	c.pg.Exec("UPDATE t SET body = repeat('y', 2000000) WHERE id = 2; UPDATE t SET v = 1")
	c.catchUp()
	var trimmed string
	for _, r := range inTopic(c.log(), ".public.t") {
		trimmed += r.Headers["trimmed"]
	}
	want := strings.Repeat(`["body"]`, 4) // the last update looks both values up
	if code, out, stderr := c.command("verify"); trimmed != want || code != 4 ||
		!strings.Contains(out, "2 rows have trimmed values") {
		t.Errorf("headers %s; verify ended with exit code %d:\n%s%s", trimmed, code, out, stderr)
	}
}

func TestTheAuditDoesNotRepairTrimmedRows(t *testing.T) {
	t.Parallel()
	b := newSnapshotFixture(t, `CREATE TABLE t (tenant int, id int, v int, body text, PRIMARY KEY (tenant, id));
		ALTER TABLE t REPLICA IDENTITY FULL; INSERT INTO t VALUES (7, 1, 0, repeat('x', 2000000)), (7, 2, 0, 'small')`)
	b.set("format", map[string]any{"types": "debezium", "oversize": "trim", "version": true})
	b.set("topics.overrides", map[string]any{"public.t": map[string]any{"partition-by": []string{"tenant"}}})
	b.set("audit", map[string]any{"enabled": true, "repair": true, "budget": "50%", "interval": "0"})
	p := b.stream()
	b.pg.Exec("UPDATE t SET body = repeat('y', 2000000) WHERE id = 2; UPDATE t SET v = 1")
	if s := b.waitEqual(p, "public.t"); !strings.Contains(s.Incomplete, "without a value") {
		t.Errorf("the audit says: %s", s.Summary)
	}
	b.expectRepairs(b.topic("t"))
}
