package e2e

import (
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"
)

// restoreChunk is how many spilled changes the server restores at a time. See replication/DESIGN.md for the others.
const restoreChunk = 4096

const largeJobSchema = `CREATE TABLE plain (id int PRIMARY KEY, v text); CREATE TABLE wide (LIKE plain INCLUDING ALL);
ALTER TABLE wide ALTER v SET STORAGE EXTERNAL; CREATE TABLE altered (LIKE plain INCLUDING ALL);
CREATE TABLE scratch (LIKE plain INCLUDING ALL); CREATE TABLE joining (LIKE plain INCLUDING ALL);
CREATE TABLE leaving (LIKE plain INCLUDING ALL); CREATE TABLE filtered (LIKE plain INCLUDING ALL);
CREATE TABLE emptied1 (LIKE plain INCLUDING ALL); CREATE TABLE emptied2 (LIKE plain INCLUDING ALL);
CREATE PUBLICATION job FOR TABLE plain, wide, altered, leaving, filtered, emptied1, emptied2`

// jobEntry is a change that the job has made and not rolled back.
type jobEntry struct {
	topic, text string
	kind        string // the step that made it
}

// largeJob runs one transaction step by step, and keeps a journal of what must arrive. The journal leaves out the
// tables whose publication changes meanwhile, because the server may send their rows or not.
type largeJob struct {
	c          *scenario
	conn       *pgx.Conn
	journal    []jobEntry
	savepoints []int // the journal's length at each
	nextID     int
	added      []string // columns of altered
}

// ids reserves n keys and returns the query that generates them as i.
func (j *largeJob) ids(n int) (first int, series string) {
	first, j.nextID = j.nextID+1, j.nextID+n
	return first, fmt.Sprintf("generate_series(%d, %d) i", first, j.nextID)
}

func (j *largeJob) note(kind, topic, format string, first, n int) {
	for id := first; id < first+n; id++ {
		j.journal = append(j.journal, jobEntry{topic, fmt.Sprintf(format, id), kind})
	}
}

func (j *largeJob) insert(kind, table, value string, n int) (first int) {
	first, series := j.ids(n)
	j.c.exec(j.conn, fmt.Sprintf("INSERT INTO %s SELECT i, %s FROM %s", table, value, series))
	if table == "plain" || table == "wide" {
		j.note(kind, table, "c %d", first, n)
	}
	return first
}

// publish changes the publication from another session. The later insert loads the change into the walsender's cache.
func (j *largeJob) publish(table string, alterations ...string) {
	j.insert("", table, "'x'", 50)
	for _, alteration := range alterations {
		j.c.pg.Exec("ALTER PUBLICATION job " + alteration)
	}
	first, _ := j.ids(1)
	j.c.pg.Exec(fmt.Sprintf("INSERT INTO %s VALUES (%d)", table, first))
	j.c.waitDelivered()
}

func (j *largeJob) step(kind string) {
	switch kind {
	case "rows":
		j.insert(kind, "plain", "'x'", restoreChunk+1)
	case "fewer-rows":
		j.insert(kind, "plain", "'x'", restoreChunk-1)
	case "unpublished":
		j.insert(kind, "scratch", "'x'", 3*restoreChunk)
	case "toast": // each row is four changes
		j.insert(kind, "wide", "repeat('x', 4000)", restoreChunk/2)
	case "toast-80MB":
		j.insert(kind, "wide", "repeat('x', 4000)", 20000)
	case "upsert":
		first := j.insert(kind, "plain", "'x'", 100)
		j.ids(restoreChunk)
		j.c.exec(j.conn, fmt.Sprintf(`INSERT INTO plain SELECT i, 'y' FROM generate_series(%d, %d) i
ON CONFLICT (id) DO UPDATE SET v = excluded.v`, first, j.nextID))
		j.note(kind, "plain", "u %d", first, 100)
		j.note(kind, "plain", "c %d", first+100, restoreChunk)
	case "copy":
		j.copy(kind, restoreChunk+1)
	case "message":
		first, _ := j.ids(1)
		j.c.exec(j.conn, fmt.Sprintf("SELECT pg_logical_emit_message(true, 'job', '%d')", first))
		j.note(kind, "message", "m %d", first, 1)
	case "subtransactions":
		j.subtransactions(kind, 400)
	case "truncate":
		j.c.exec(j.conn, "TRUNCATE emptied1, emptied2")
		j.journal = append(j.journal, jobEntry{"emptied1", "t", kind}, jobEntry{"emptied2", "t", kind})
	case "savepoint":
		j.c.exec(j.conn, "SAVEPOINT s")
		j.savepoints = append(j.savepoints, len(j.journal))
	case "release", "rollback":
		last := len(j.savepoints) - 1
		if kind == "rollback" {
			j.c.exec(j.conn, "ROLLBACK TO s")
			j.journal = j.journal[:j.savepoints[last]]
		}
		j.c.exec(j.conn, "RELEASE s")
		j.savepoints = j.savepoints[:last]
	case "ddl":
		j.added = append(j.added, fmt.Sprint("c", len(j.added)))
		j.c.pg.Exec("ALTER TABLE altered ADD " + j.added[len(j.added)-1] + " text")
	case "join":
		j.publish("joining", "ADD TABLE joining")
	case "leave":
		j.publish("leaving", "DROP TABLE leaving")
	case "filter":
		j.publish("filtered", "DROP TABLE filtered; ALTER PUBLICATION job ADD TABLE filtered WHERE (id % 2 = 0)")
	case "decoded": // the server has read the WAL so far
		j.c.waitDelivered()
	default:
		j.c.t.Fatalf("unknown step %q", kind)
	}
}

func (j *largeJob) copy(kind string, n int) {
	first, _ := j.ids(n)
	var data strings.Builder
	for id := first; id < first+n; id++ {
		fmt.Fprintf(&data, "%d\tx\n", id)
	}
	if _, err := j.conn.PgConn().CopyFrom(j.c.t.Context(), strings.NewReader(data.String()), "COPY plain FROM STDIN"); err != nil {
		j.c.t.Fatal(err)
	}
	j.note(kind, "plain", "c %d", first, n)
}

// subtransactions gives each row and each message its own, far beyond the 64 that a backend caches.
func (j *largeJob) subtransactions(kind string, n int) {
	first, _ := j.ids(n)
	j.c.exec(j.conn, fmt.Sprintf(`DO $$ BEGIN FOR i IN %d..%d LOOP
BEGIN INSERT INTO plain VALUES (i); EXCEPTION WHEN raise_exception THEN NULL; END;
BEGIN PERFORM pg_logical_emit_message(true, 'job', i::text); IF i %% 5 = 0 THEN RAISE 'no'; END IF;
EXCEPTION WHEN raise_exception THEN NULL; END;
END LOOP; END $$`, first, j.nextID))
	for id := first; id < first+n; id++ {
		j.note(kind, "plain", "c %d", id, 1)
		if id%5 != 0 {
			j.note(kind, "message", "m %d", id, 1)
		}
	}
}

// commit ends the job with a row that fills the columns that were added meanwhile.
func (j *largeJob) commit() {
	first, _ := j.ids(1)
	j.c.exec(j.conn, fmt.Sprintf("INSERT INTO altered VALUES (%d, 'x'%s); COMMIT", first, strings.Repeat(", 'set'", len(j.added))))
	j.note("commit", "altered", "c %d"+strings.Repeat(" set", len(j.added)), first, 1)
}

// cuts returns places to cut at, as numbers of entries after from: twice in the middle of each kind of step.
func (j *largeJob) cuts(from int) (at []int) {
	byKind := map[string][]int{}
	for i := from; i < len(j.journal)-1; i++ {
		byKind[j.journal[i].kind] = append(byKind[j.journal[i].kind], i+1)
	}
	for kind, places := range byKind {
		at = append(at, places[len(places)/2])
		if kind == "subtransactions" || kind == "copy" {
			at = append(at, places[len(places)/2]+1)
		}
	}
	slices.Sort(at)
	return slices.Compact(at)
}
