package e2e

import (
	"encoding/json"
	"regexp"
	"strings"
	"testing"
)

// PostgreSQL marks the old row by the root's replica identity and fills it by the partition's.
func TestPartitionsWithOtherReplicaIdentitiesThanTheirRoot(t *testing.T) {
	t.Parallel()
	b := newSnapshotFixture(t, `CREATE TABLE p (id int PRIMARY KEY, ext text NOT NULL, big text) PARTITION BY RANGE (id);
		ALTER TABLE p ALTER big SET STORAGE EXTERNAL;
		CREATE TABLE p1 PARTITION OF p FOR VALUES FROM (1) TO (100);
		CREATE TABLE p2 PARTITION OF p FOR VALUES FROM (100) TO (200);
		CREATE UNIQUE INDEX p2_ext ON p2 (ext);
		ALTER TABLE p2 REPLICA IDENTITY USING INDEX p2_ext;
		ALTER TABLE p REPLICA IDENTITY FULL;
		INSERT INTO p VALUES (1,'a',repeat('x',9000)), (2,'b','s'), (101,'c','s'), (102,'d','s')`)
	b.set("topics.partitions", 1)
	b.set("source.tables", []string{"public.p"}) // listed by name, so the first start is refused
	p := b.start()
	b.expectRefusal(p, "partition public.p2 is identified by ext", "key id")
	fix := regexp.MustCompile(`ALTER TABLE "public"\."p2" REPLICA IDENTITY DEFAULT`).FindString(p.Stderr())
	if fix == "" {
		t.Fatalf("no statement that fixes it in: %s", p.Stderr())
	}
	b.pg.Exec(fix)
	p = b.stream()
	b.waitTable(p, "public.p", allRows)
	for _, sql := range []string{
		"UPDATE p SET id = 3 WHERE id = 1",
		"DELETE FROM p WHERE id = 2",
		"ALTER TABLE p REPLICA IDENTITY DEFAULT",
		"DELETE FROM p WHERE id = 101",
		"UPDATE p SET ext = 'e' WHERE id = 102",
	} {
		b.pg.Exec(sql)
	}
	b.expectVerified(p)
	log := b.deliveredLog(p)
	b.expectTopicMatches(log, "", snapTable("p", "id:int4:key ext:text big:text:big"))
	var changes []string
	for _, r := range b.records(log, "p") {
		if r.Op == "r" {
			continue
		}
		var images struct{ Before, After json.RawMessage }
		if err := json.Unmarshal(r.Value, &images); err != nil {
			t.Fatal(err)
		}
		changes = append(changes, strings.Join([]string{r.Op, string(r.Key), string(images.Before), string(images.After)}, " "))
	}
	want := []string{
		`d {"id":1} {"id":1} null`,
		`c {"id":3} null {"id":3,"ext":"a","big":"` + strings.Repeat("x", 9000) + `"}`, // by lookup
		`d {"id":2} {"id":2} null`,
		`d {"id":101} {"id":101} null`,
		`u {"id":102} null {"id":102,"ext":"e","big":"s"}`,
	}
	if got := strings.Join(changes, "\n"); got != strings.Join(want, "\n") {
		t.Errorf("changes:\n%s\nwant:\n%s", got, strings.Join(want, "\n"))
	}
}
